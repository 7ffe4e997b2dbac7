package renderer

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// The Spec of a stack's service uses canonical mount paths, in which /var/run is replaced with /run, because these paths are hashed. However, /var/run is
// not a symbolic link to /run in every image. This file keeps the paths as the user wrote them, so that a new instance can resolve them against the actual
// links in its image.

// WrittenPaths maps canonical mount paths to the paths as the user wrote them. It is not hashed, and is needed only to create an instance.
type WrittenPaths map[string]string

// Of returns a canonical path as the user wrote it.
func (w WrittenPaths) Of(at string) string { return cmp.Or(w[at], at) }

// OfDevice returns the path of the named device as the user wrote it. The provider may have added the device to mount a part of a configured folder (see
// app.KeyPartOf). The result is then based on the written path of that folder.
func (w WrittenPaths) OfDevice(devices map[string]map[string]string, name string) string {
	at := devices[name]["path"]
	parentPath := app.DeviceAsWritten(devices[devices[name][app.KeyPartOf]])["path"]
	if parentPath == "" {
		return w.Of(at)
	}
	return w.Of(parentPath) + strings.TrimPrefix(at, parentPath)
}

// Apply returns a copy of spec in which the files and the launcher's options use the written paths. Unlike disk devices, these follow the image's symbolic
// links by themselves.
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
	options.StagedFiles = w.ofEach(options.StagedFiles)
	options.ReadOnlyTmpfs = w.ofEach(options.ReadOnlyTmpfs)
	return spec
}

func (w WrittenPaths) ofEach(paths []string) (written []string) {
	for _, at := range paths {
		written = append(written, w.Of(at))
	}
	return written
}
