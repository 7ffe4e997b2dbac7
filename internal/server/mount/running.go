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

// This file finds hidden disks and files in a running container, by comparing its configuration with its mount table.

// Incus is the part of Incus's API that the package uses.
type Incus interface {
	OpenInstanceFiles(ctx context.Context, instance string) (*incus.InstanceFiles, error)
}

// Hidden describes a disk or file that the processes of a container cannot see, or can only see in part, because another mount covers it.
type Hidden struct {
	Problem  string
	Advice   string
	InMemory bool // data that is meant for a disk goes to a tmpfs, and is lost when the container stops
}

func (h Hidden) Error() string { return h.Problem + ". " + h.Advice }

// Find returns the disks and files that are hidden in a running container. It ignores the disks of profiles.
func Find(ctx context.Context, server Incus, i *inventory.Instance, files []renderer.File) ([]Hidden, error) {
	own := requiredDisks(i.OwnDevices)
	files = renderer.OnRootDisk(files) // a file on a volume is visible if the volume is
	if i.VM || (len(own) == 0 && len(files) == 0) {
		return nil, nil
	}

	container, err := server.OpenInstanceFiles(ctx, i.Name)
	if err != nil {
		return nil, err
	}
	defer container.Close()
	mounts, err := readTable(container)
	if err != nil {
		return nil, err
	}

	var all []Hidden
	for _, d := range own {
		if mounts.mountAt(d.path).mountPoint != d.path { // Incus follows symbolic links when it adds a disk to a running container
			d.path = container.Resolve(d.path)
		}
		all = append(all, mounts.checkDisk(d, i)...)
	}

	for _, f := range files {
		covering := mounts.mountAt(path.Join(container.Resolve(path.Dir(f.Path)), path.Base(f.Path)))
		if covering.mountPoint == "/" { // no mount covers the file
			continue
		}
		// The file is below a mount, but that mount may still show it, as an overlay does.
		content, err := container.Read(f.Path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("could not read %s: %w", f.Path, err)
		}
		if err != nil || content != f.Content {
			all = append(all, Hidden{
				Problem: fmt.Sprintf("a mount of type %s at %s hides the file %s", covering.fsType, covering.mountPoint, f.Path),
				Advice:  "Choose a path outside " + covering.mountPoint,
			})
		}
	}
	return all, ctx.Err() // Resolve ignores errors, including a canceled context
}

// checkDisk returns a problem for each mount that hides a disk of an instance, or a folder in that disk.
func (t table) checkDisk(d disk, i *inventory.Instance) []Hidden {
	covering := t.mountAt(d.path)
	switch {
	// A tmpfs is mounted above the disk, or in place of a volume. A tmpfs at the exact path of a host folder is no problem, because the host may keep
	// that folder in a tmpfs.
	case covering.isTmpfs() && (covering.mountPoint != d.path || d.isVolume):
		problem := fmt.Sprintf("a tmpfs at %s hides %s, so its data is only in memory", covering.mountPoint, d)
		advice := "Choose a path outside " + covering.mountPoint
		isImageVolume := i.IsContainerImage() && covering.mountPoint != d.path && covering.source == volumeSource && covering.mountPoint != runPath
		if isImageVolume {
			advice = volumeAdvice(covering.mountPoint)
		}
		losesData := !d.readOnly && (d.isVolume || covering.mountPoint != runPath)
		return []Hidden{{Problem: problem, Advice: advice, InMemory: losesData}}
	case covering.mountPoint == "/": // nothing is mounted at or above the path
		return []Hidden{{Problem: fmt.Sprintf("%s is not mounted", d), Advice: "Check that the software doesn't unmount it"}}
	case covering.mountPoint != d.path: // another file system is mounted above the disk
		problem := fmt.Sprintf("a mount of type %s at %s hides %s", covering.fsType, covering.mountPoint, d)
		return []Hidden{{Problem: problem, Advice: "Choose a path outside " + covering.mountPoint}}
	}

	// The disk itself is visible, but Incus may have mounted a tmpfs on a folder in it.
	var all []Hidden
	for _, e := range t.children(covering) {
		isImageVolume := i.IsContainerImage() && e.isTmpfs() && e.source == volumeSource
		if isImageVolume && t.isVisible(e) && !hasConfiguredMount(i, e.mountPoint) {
			problem := fmt.Sprintf("a tmpfs covers %s in %s, so the data in that folder is only in memory", e.mountPoint, d)
			all = append(all, Hidden{Problem: problem, Advice: volumeAdvice(e.mountPoint), InMemory: true})
		}
	}
	return all
}

// volumeSource is the mount source that identifies a tmpfs which Incus has mounted on a VOLUME of an image. A VOLUME is a path that the Dockerfile
// declares, not an Incus volume. Incus 6.4 to 7.0.1, and 7.1 to 7.3, mount such a tmpfs unless a disk has exactly the path of the VOLUME. Software
// that mounts a tmpfs in its own data, such as Docker or the kubelet, uses other sources.
const volumeSource = "none"

// runPath gets a tmpfs if it is empty in the image. Host paths that are mounted below it are sockets rather than data, so hiding them loses nothing.
const runPath = "/run"

func volumeAdvice(point string) string {
	return fmt.Sprintf("Incus before 7.0.2, and 7.1 to 7.3, mounts a tmpfs on each VOLUME of an image. Add a volume with path = %q. "+
		"Alternatively, upgrade Incus and delete the image with `incus image delete`, so that it is downloaded again", point)
}

// hasConfiguredMount reports whether the user has configured a mount at a path, with a device or in raw.lxc.
func hasConfiguredMount(i *inventory.Instance, point string) bool {
	for _, device := range i.Devices {
		if device["type"] == "disk" && pathOf(device) == point {
			return true
		}
	}
	rawLXC := i.Config[renderer.RawLXCKey]
	for line := range strings.Lines(rawLXC) { // the second field of lxc.mount.entry is the mount point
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
	isVolume   bool // a custom volume, rather than a folder or file of the host
	readOnly   bool
}

func (d disk) String() string {
	if d.isVolume {
		return fmt.Sprintf("volume %q at %s", d.name, d.path)
	}
	return fmt.Sprintf("device %q at %s", d.name, d.path)
}

// requiredDisks returns the disks that are not optional, sorted by name, except for the root disk.
func requiredDisks(devices map[string]map[string]string) []disk {
	var all []disk
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		at := pathOf(device)
		optional := isFalse(device["required"]) || isFalse(device["attached"]) || (device["optional"] != "" && !isFalse(device["optional"]))
		if device["type"] == "disk" && at != "/" && !optional {
			all = append(all, disk{name: name, path: at, isVolume: device["pool"] != "", readOnly: app.IsTrue(device["readonly"])})
		}
	}
	return all
}

// pathOf returns the path at which the software sees a disk. A disk inside another disk may be attached at a staging path, from which the provider's
// launcher mounts it at its real path when the container starts.
func pathOf(device map[string]string) string {
	return launcher.FinalPath(path.Join("/", device["path"]))
}

func isFalse(value string) bool {
	return slices.Contains([]string{"false", "no", "off", "0"}, strings.ToLower(value))
}
