package instance

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Disk holds the mount path of a container's disk device.
type Disk struct {
	Path    string // the path in the instance's configuration
	Written string // the path as the user wrote it, before the provider adjusted it
}

// FollowLinks resolves symbolic links in the mount paths of a stopped container, as Docker does, and moves each disk to its resolved path. This is
// needed because LXC refuses to mount anything through a link. For the same reason, it replaces links at the files that Docker and Incus provide,
// such as /etc/hosts. disks is keyed by device name.
func (c *Client) FollowLinks(ctx context.Context, name string, disks map[string]Disk) error {
	var files *incus.InstanceFiles
	err := c.withFileServer(ctx, func() (err error) {
		files, err = c.Incus.OpenInstanceFiles(ctx, name)
		return err
	})
	if err != nil {
		return err
	}

	targets := resolveDiskPaths(disks, files.Resolve)
	err = replaceProvidedFiles(files)
	files.Close()
	if err != nil || len(targets) == 0 {
		return err
	}

	return c.Change(ctx, name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = maps.Clone(put.Devices)
		for disk, target := range targets {
			put.Devices[disk] = app.AdaptDevice(put.Devices[disk], map[string]string{"path": target})
		}
		return put
	})
}

// replaceProvidedFiles prepares /etc as Docker's init layer does: the files that the runtime provides must not be links, and /etc/mtab is a link.
func replaceProvidedFiles(files *incus.InstanceFiles) error {
	for _, name := range []string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"} {
		if err := files.ReplaceLink(name); err != nil {
			return fmt.Errorf("could not replace the link %s: %w", name, err)
		}
	}

	_ = files.EnsureLink("/etc/mtab", "/proc/mounts") // an image may have no /etc, and few programs need /etc/mtab
	return nil
}

// resolveDiskPaths returns the resolved path of each disk that has to move, keyed by device name.
func resolveDiskPaths(disks map[string]Disk, resolve func(string) string) map[string]string {
	var taken []string
	for _, d := range disks {
		taken = append(taken, d.Path)
	}

	targets := map[string]string{}
	for name, d := range disks {
		if target := resolve(d.Written); !slices.Contains(taken, target) { // Incus allows only one disk per path
			targets[name] = target
		}
	}
	return targets
}
