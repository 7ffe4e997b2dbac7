package compose

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func (c *converter) addHostPath(m mount, source string) {
	if hasControl(source+m.Target) || !path.IsAbs(m.Target) || m.Target == "/" {
		c.reject(m.key, "%q can't be mounted at %q", source, m.Target)
	}
	source = path.Clean(source)
	if folder := folderOf(source, c.adoptable); folder != "" { // the digest depends only on the configuration
		c.Keys["adopt_folders"] = digest(c.Keys["adopt_folders"], folder)
	}
	if folder := folderOf(source, c.adopted); folder != "" {
		c.addAdopted(m, source, folder)
		return
	}
	c.addAdoptedBelow(m, source)

	name := "host." + shortLabel(m.Target) + "." + digest(m.Target)[:4]
	options := cmp.Or(m.Bind, &types.ServiceVolumeBind{})
	device := map[string]string{"type": "disk", "source": source, "path": m.Target}
	c.App.Devices[name] = device
	switch {
	case m.ReadOnly:
		device["readonly"] = "true"
	case !ofKernel(source):
		device["shift"] = "true" // without it, root in the container couldn't write
	}
	if how := options.Propagation; how != "" && !strings.HasSuffix(how, "private") && c.reaches(OptionsLevel) {
		// With rslave, Incus 7.0.2 would mount recursively, and LXC would fail.
		device["propagation"] = "slave"
		if strings.HasSuffix(how, "shared") {
			c.ignore("the propagation "+how, "mounts of the server reach the service, but those of the service stay inside")
		}
		if m.ReadOnly {
			c.ignore(":ro at "+m.Target, "with "+how+", it doesn't hold for what the server mounts there later")
		}
	}
	if options.Recursive != "" && options.Recursive != "enabled" && options.Recursive != "readonly" {
		c.ignore("bind.recursive", "")
	}
	if ofKernel(source) {
		return
	}
	c.notes.Add(ServerPathNote(source))
	switch {
	case source == "/": // below it are the file systems of all instances
	case bool(options.CreateHostPath) && SeemsFolder(source):
		c.App.HostPaths[name] = renderer.CreatedFolder
	default:
		c.App.HostPaths[name] = renderer.ExistingPath
	}
}

// ServerPathNote returns the note about a mounted path of the server.
func ServerPathNote(source string) app.Warning {
	return app.Warning{Title: NotRestored, Text: source + " is a path of the Incus server. Rollbacks don't restore it.", Kind: app.Once}
}

func ofKernel(source string) bool {
	top, _, _ := strings.Cut(source[1:], "/")
	return slices.Contains([]string{"dev", "proc", "sys"}, top)
}

// withTilde undoes what compose-go 2.16 does in included and extended files: it puts the home folder of this machine in place of ~.
func (r *reader) withTilde(source string) string {
	home, err := os.UserHomeDir()
	if err != nil || !r.reaches(OptionsLevel) {
		return source
	}
	result := source
	for _, v := range r.values {
		if len(v.path) < 4 || v.path[2] != "volumes" {
			continue
		}
		written, _, _ := strings.Cut(r.substituted(v.text), ":")
		switch other := filepath.Join(home, strings.TrimPrefix(written, "~")); {
		case !strings.HasPrefix(written, "~"):
		case other == source:
			result = written
		case strings.HasPrefix(other, source+"/"), strings.HasPrefix(source, other+"/"):
			return source // nested folders can't be volumes, and 4a513180 runs them as paths of the server
		}
	}
	return result
}
