package instance

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Disk is where a container has a disk device.
type Disk struct {
	Path    string // in its configuration
	Written string // as the user wrote it; see renderer.App.WrittenPaths
}

// FollowLinks moves the disks of a stopped container to where the image's symbolic links lead from their written paths, as Docker does. LXC mounts
// nothing through a link. So it also replaces the links at the files that Docker and Incus provide.
func (c *Client) FollowLinks(ctx context.Context, name string, disks map[string]Disk) error {
	var files *incus.InstanceFiles
	err := c.withFileServer(ctx, func() (err error) {
		files, err = c.Incus.OpenInstanceFiles(ctx, name)
		return err
	})
	if err != nil {
		return err
	}
	targets := targetsOf(disks, files.Resolve)
	err = replaceProvidedFiles(files)
	files.Close()
	if err != nil || len(targets) == 0 {
		return err
	}

	return c.Change(ctx, name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = maps.Clone(put.Devices)
		for disk, target := range targets {
			put.Devices[disk] = app.Adapted(put.Devices[disk], map[string]string{"path": target})
		}
		return put
	})
}

// replaceProvidedFiles does what the init layer of Docker does.
func replaceProvidedFiles(files *incus.InstanceFiles) error {
	for _, name := range []string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"} {
		if err := files.ReplaceLink(name); err != nil {
			return fmt.Errorf("could not replace the link %s: %w", name, err)
		}
	}

	_ = files.EnsureLink("/etc/mtab", "/proc/mounts") // an image may lack /etc, and few programs need it
	return nil
}

// targetsOf returns the new path of each disk that needs one.
func targetsOf(disks map[string]Disk, resolve func(string) string) map[string]string {
	var taken []string
	for _, d := range disks {
		taken = append(taken, d.Path)
	}

	targets := map[string]string{}
	for name, d := range disks {
		if target := resolve(d.Written); !slices.Contains(taken, target) { // Incus allows one disk at a path
			targets[name] = target
		}
	}
	return targets
}
