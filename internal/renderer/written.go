package renderer

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// WrittenPaths has the paths of mounts as the user wrote them, by the paths in the App. It is in no hash, and only a new instance needs it.
type WrittenPaths map[string]string

// Of returns how the user wrote a path.
func (w WrittenPaths) Of(at string) string { return cmp.Or(w[at], at) }

// OfDevice returns how the user wrote the path of one of the devices. A part of a folder follows that folder.
func (w WrittenPaths) OfDevice(devices map[string]map[string]string, name string) string {
	at := devices[name]["path"]
	whole := app.AsWritten(devices[devices[name][app.KeyPartOf]])["path"]
	if whole == "" {
		return w.Of(at)
	}
	return w.Of(whole) + strings.TrimPrefix(at, whole)
}

// Apply returns a spec whose files and launcher have the written paths. Unlike disks, they follow links by themselves.
func (w WrittenPaths) Apply(spec Spec) Spec {
	if len(w) == 0 {
		return spec
	}

	spec.Files = slices.Clone(spec.Files)
	for n, f := range spec.Files {
		if at, staged := strings.CutPrefix(f.Path, launcher.Staging); staged {
			spec.Files[n].Path = launcher.Staging + w.Of(at)
		} else if f.Volume == "" {
			spec.Files[n].Path = w.Of(f.Path)
		}
	}

	options := &spec.Container.Options
	options.Staged = w.all(options.Staged)
	options.Locked = w.all(options.Locked)
	return spec
}

func (w WrittenPaths) all(paths []string) (written []string) {
	for _, at := range paths {
		written = append(written, w.Of(at))
	}
	return written
}
