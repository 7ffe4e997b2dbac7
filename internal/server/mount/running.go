package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Incus is the part of Incus's API that the package uses.
type Incus interface {
	OpenInstanceFiles(ctx context.Context, instance string) (*incus.InstanceFiles, error)
}

// Hidden is a disk or file that the processes of a container don't see, or see only in part.
type Hidden struct {
	Problem  string
	Advice   string
	InMemory bool // data that is meant for a disk goes to a tmpfs, and is lost when the container stops
}

func (h Hidden) Error() string { return h.Problem + ". " + h.Advice }

// Find returns the disks and files that are hidden in a running container. It ignores the disks of profiles.
func Find(ctx context.Context, server Incus, i *inventory.Instance, files []renderer.File) ([]Hidden, error) {
	own := disks(i.OwnDevices)
	files = renderer.OnRootDisk(files) // the others are visible if their volume is
	if i.VM || (len(own) == 0 && len(files) == 0) {
		return nil, nil
	}
	inside, err := server.OpenInstanceFiles(ctx, i.Name)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	mounts, err := readTable(inside)
	if err != nil {
		return nil, err
	}
	var all []Hidden
	for _, d := range own {
		if mounts.at(d.path).point != d.path { // Incus follows links if it adds a disk to a running container
			d.path = inside.Resolve(d.path)
		}
		all = append(all, mounts.hides(d, i)...)
	}
	for _, f := range files {
		over := mounts.at(path.Join(inside.Resolve(path.Dir(f.Path)), path.Base(f.Path)))
		if over.point == "/" {
			continue
		}
		// A mount may show the same file, for example an overlay.
		content, err := inside.Read(f.Path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("could not read %s: %w", f.Path, err)
		}
		if err != nil || content != f.Content {
			all = append(all, Hidden{
				Problem: fmt.Sprintf("a mount of type %s at %s hides the file %s", over.kind, over.point, f.Path),
				Advice:  "Choose a path outside " + over.point,
			})
		}
	}
	return all, ctx.Err() // Resolve ignores errors
}

// hides returns the mounts that hide a disk of an instance, or a folder in it.
func (t table) hides(d disk, i *inventory.Instance) []Hidden {
	top := t.at(d.path)
	switch {
	case top.inMemory() && (top.point != d.path || d.volume):
		problem := fmt.Sprintf("a tmpfs at %s hides %s, so its data is only in memory", top.point, d)
		advice := "Choose a path outside " + top.point
		if i.IsContainerImage() && top.point != d.path && top.source == volumeSource && top.point != runPath {
			advice = volumeAdvice(top.point)
		}
		return []Hidden{{Problem: problem, Advice: advice, InMemory: !d.readOnly && (d.volume || top.point != runPath)}}
	case top.point == "/":
		return []Hidden{{Problem: fmt.Sprintf("%s is not mounted", d), Advice: "Check that the software doesn't unmount it"}}
	case top.point != d.path:
		return []Hidden{{Problem: fmt.Sprintf("a mount of type %s at %s hides %s", top.kind, top.point, d), Advice: "Choose a path outside " + top.point}}
	}
	var all []Hidden
	for _, e := range t.on(top) {
		if i.IsContainerImage() && e.inMemory() && e.source == volumeSource && t.at(e.point) == e && !declares(i, e.point) {
			problem := fmt.Sprintf("a tmpfs covers %s in %s, so the data in that folder is only in memory", e.point, d)
			all = append(all, Hidden{Problem: problem, Advice: volumeAdvice(e.point), InMemory: true})
		}
	}
	return all
}

// volumeSource is the source of the tmpfs that Incus 6.4 to 7.0.1, and 7.1 to 7.3, mount on each VOLUME of an image unless a disk has exactly
// that path. Software that mounts a tmpfs in its own data, such as Docker or the kubelet, uses other sources.
const volumeSource = "none"

// runPath gets a tmpfs if it is empty in the image. Disks below it hold sockets of the host, rather than data.
const runPath = "/run"

func volumeAdvice(point string) string {
	return fmt.Sprintf("Incus before 7.0.2, and 7.1 to 7.3, mounts a tmpfs on each VOLUME of an image. Add a volume with path = %q. "+
		"Alternatively, upgrade Incus and delete the image with `incus image delete`, so that it is downloaded again", point)
}

// declares reports whether the user has asked for a mount at a path, with a device or in raw.lxc.
func declares(i *inventory.Instance, point string) bool {
	for _, device := range i.Devices {
		if device["type"] == "disk" && pathOf(device) == point {
			return true
		}
	}
	for line := range strings.Lines(i.Config[renderer.SignalKey]) {
		key, value, _ := strings.Cut(line, "=")
		if fields := strings.Fields(value); strings.TrimSpace(key) == "lxc.mount.entry" && len(fields) > 1 && path.Join("/", fields[1]) == point {
			return true
		}
	}
	return false
}

// disk is a device that Incus mounts in a container.
type disk struct {
	name, path string
	volume     bool // a custom volume, rather than a folder or file of the host
	readOnly   bool
}

func (d disk) String() string {
	if d.volume {
		return fmt.Sprintf("volume %q at %s", d.name, d.path)
	}
	return fmt.Sprintf("device %q at %s", d.name, d.path)
}

// disks returns the disks that must be mounted, sorted by name. The root disk is not among them.
func disks(devices map[string]map[string]string) []disk {
	var all []disk
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		at := pathOf(device)
		optional := isFalse(device["required"]) || isFalse(device["attached"]) || (device["optional"] != "" && !isFalse(device["optional"]))
		if device["type"] == "disk" && at != "/" && !optional {
			all = append(all, disk{name: name, path: at, volume: device["pool"] != "", readOnly: app.IsTrue(device["readonly"])})
		}
	}
	return all
}

// pathOf returns where the software finds a disk.
func pathOf(device map[string]string) string {
	return launcher.FinalPath(path.Join("/", device["path"]))
}

func isFalse(value string) bool {
	return slices.Contains([]string{"false", "no", "off", "0"}, strings.ToLower(value))
}
