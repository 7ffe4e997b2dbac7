package toolbox

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
)

// VolumeHelper returns an incus.VolumeHelper, a function that makes a custom volume accessible as the root folder of a temporary container. That
// container is a toolbox. getHost returns its settings, except for the node, which depends on the volume.
//
// An App or stack can have only one toolbox at a time, so each call of the helper waits until the container of the previous call has been deleted.
func VolumeHelper(instances *instance.Client, getHost func(context.Context) (Host, error)) incus.VolumeHelper {
	lock := semaphore.NewWeighted(1)
	return func(ctx context.Context, node, pool, volume string) (string, func(), error) {
		host, err := getHost(ctx)
		if err == nil {
			err = lock.Acquire(ctx, 1)
		}
		if err != nil {
			return "", nil, err
		}

		host.Node = node
		t, remove, err := create(ctx, instances, host.WithVolume(pool, volume))
		deleteHelper := func() {
			_ = remove() // creating the next toolbox reports a leftover container, and the next apply deletes it
			lock.Release(1)
		}
		if err == nil {
			_, err = t.Run(ctx, launcher.Enter, VolumePath, noStreams) // makes the volume the container's root folder
		}
		if err != nil {
			deleteHelper()
			return "", nil, err
		}
		return t.name, deleteHelper, nil
	}
}
