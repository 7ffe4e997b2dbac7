package instance

import (
	"context"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// FollowLinks moves the disks of a stopped container to where the image's symbolic links lead from their paths, as Docker does. LXC mounts
// nothing through a link. paths has the configured path of each disk.
func (c *Client) FollowLinks(ctx context.Context, name string, paths map[string]string) error {
	if len(paths) == 0 {
		return nil
	}
	files, err := c.Incus.OpenInstanceFiles(ctx, name)
	if err != nil {
		return err
	}
	targets := map[string]string{}
	for disk, at := range paths {
		if target := files.Resolve(at); target != at {
			targets[disk] = target
		}
	}
	if files.Close(); len(targets) == 0 {
		return nil
	}
	return c.Change(ctx, name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = maps.Clone(put.Devices)
		for disk, target := range targets {
			put.Devices[disk] = app.Fitted(put.Devices[disk], map[string]string{"path": target})
		}
		return put
	})
}
