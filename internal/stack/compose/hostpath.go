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

// addHostPath converts a bind mount of source, an absolute path on the server, into an Incus disk device. If the argument adopt_folders has replaced
// the folder with a volume, it mounts that volume instead.
func (c *converter) addHostPath(m mount, source string) {
	if hasControlChar(source+m.Target) || !path.IsAbs(m.Target) || m.Target == "/" {
		c.reject(m.composeKey, "%q can't be mounted at %q", source, m.Target)
	}

	source = path.Clean(source)
	// Two lists describe the adopted folders. c.replacedFolders has those that really are volumes, which depends on what earlier applies have copied,
	// and decides what is mounted. c.adoptableFolders has those that would be volumes in a new stack. The digest in c.Keys, by which a plan detects
	// changes, uses the latter, because it must depend only on the configuration.
	if folder := containingFolder(source, c.adoptableFolders); folder != "" {
		c.Keys["adopt_folders"] = digest(c.Keys["adopt_folders"], folder)
	}
	if folder := containingFolder(source, c.replacedFolders); folder != "" {
		c.addAdopted(m, source, folder)
		return
	}
	c.addAdoptedBelow(m, source) // handles the subfolders of source that are volumes

	name := "host." + shortSlug(m.Target) + "." + digest(m.Target)[:4]
	options := cmp.Or(m.Bind, &types.ServiceVolumeBind{})
	device := map[string]string{"type": "disk", "source": source, "path": m.Target}
	c.App.Devices[name] = device
	switch {
	case m.ReadOnly:
		device["readonly"] = "true"
	case !isKernelPath(source):
		device["shift"] = "true" // map user IDs, or root in the container couldn't write
	}

	// Only the propagations (r)slave and (r)shared need a setting.
	if propagation := options.Propagation; propagation != "" && !strings.HasSuffix(propagation, "private") {
		// Never use rslave: Incus 7.0.2 would then mount recursively, which makes LXC fail.
		device["propagation"] = "slave"
		if strings.HasSuffix(propagation, "shared") {
			c.noteIgnored("the propagation "+propagation, "mounts of the server reach the service, but those of the service stay inside")
		}
		if m.ReadOnly {
			c.noteIgnored(":ro at "+m.Target, "with "+propagation+", it doesn't hold for what the server mounts there later")
		}
	}
	if options.Recursive != "" && options.Recursive != "enabled" && options.Recursive != "readonly" {
		c.noteIgnored("bind.recursive", "")
	}

	if isKernelPath(source) {
		return
	}
	c.notes.Add(ServerPathNote(source))
	// A rollout inspects the paths in HostPaths, and adapts their devices so that the container sees the same files as under Docker.
	switch {
	case source == "/": // not added to HostPaths, because the file systems of all instances are below it
	case bool(options.CreateHostPath) && SeemsFolder(source):
		c.App.HostPaths[name] = renderer.CreatedFolder
	default:
		c.App.HostPaths[name] = renderer.ExistingPath
	}
}

// ServerPathNote returns the warning that rollbacks don't restore a mounted path of the server.
func ServerPathNote(source string) app.Warning {
	return app.Warning{Title: NotRestored, Text: source + " is a path of the Incus server. Rollbacks don't restore it.", Kind: app.ShownOnce}
}

// isKernelPath reports whether an absolute path is in /dev, /proc or /sys.
func isKernelPath(source string) bool {
	top, _, _ := strings.Cut(source[1:], "/")
	return slices.Contains([]string{"dev", "proc", "sys"}, top)
}

// restoreTilde returns the source of a mount as it was written, if that began with ~. Otherwise it returns source unchanged. The provider turns a path
// with ~ into a volume. But in included and extended files, compose-go 2.16 expands ~ to the home folder of the machine that runs Terraform, and the
// result would be mistaken for a server path.
func (r *reader) restoreTilde(source string) string {
	home, err := os.UserHomeDir()
	if err != nil {
		return source
	}

	result := source
	for _, v := range r.scalars { // the YAML values as written in the files
		if len(v.keyPath) < 4 || v.keyPath[2] != "volumes" { // only look at services.NAME.volumes.N
			continue
		}
		written, _, _ := strings.Cut(r.substitute(v.text), ":")
		switch expanded := filepath.Join(home, strings.TrimPrefix(written, "~")); {
		case !strings.HasPrefix(written, "~"):
		case expanded == source:
			result = written
		case strings.HasPrefix(expanded, source+"/"), strings.HasPrefix(source, expanded+"/"):
			// Another mount with ~ is above or below this one. As two volumes, they would not share their files, so source stays a server
			// path, as in the earlier release 4a513180.
			return source
		}
	}
	return result
}

// addTimeZone mounts one of the server's time zone files. The mount is read-only, and optional because current distributions have no /etc/timezone.
func (c *converter) addTimeZone(m mount) {
	if hasControlChar(m.Source) {
		c.reject(m.composeKey, "%q can't be mounted at %q", m.Source, m.Target)
	}
	device := map[string]string{"type": "disk", "source": path.Clean(m.Source), "path": m.Target, "readonly": "true", "required": "false"}
	c.App.Devices["host."+path.Base(m.Target)] = device
}
