package toolbox

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
)

// VolumeHelper returns an incus.VolumeHelper that uses the toolbox of an owner, for one volume at a time. like returns its Host, on any node.
func VolumeHelper(instances *instance.Client, like func(context.Context) (Host, error)) incus.VolumeHelper {
	turn := semaphore.NewWeighted(1)
	return func(ctx context.Context, member, pool, volume string) (string, func(), error) {
		at, err := like(ctx)
		if err == nil {
			err = turn.Acquire(ctx, 1)
		}
		if err != nil {
			return "", nil, err
		}
		at.Node = member
		t, remove, err := open(ctx, instances, at.WithVolume(pool, volume))
		deleteHelper := func() {
			_ = remove() // the next toolbox reports it, and the sweeper of the next apply deletes it
			turn.Release(1)
		}
		if err == nil {
			_, err = t.Run(ctx, launcher.Enter, VolumePath, incus.ExecPost{})
		}
		if err != nil {
			deleteHelper()
			return "", nil, err
		}
		return t.name, deleteHelper, nil
	}
}
