package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// checkMounts completes the health gate of a new instance: it returns an error if the instance doesn't see its volumes or files.
// gate is the result of the health checks. If they have failed, a hidden volume or file may be the cause.
func (r *run) checkMounts(ctx context.Context, rep *replica, gate error) error {
	if gate != nil && (!errors.As(gate, new(health.GateError)) || rep.next.Seen == nil) {
		return gate
	}
	if gate != nil && !rep.next.Seen.Running {
		return r.instances.ExplainExit(ctx, rep.next.Name, gate)
	}
	hidden, err := mount.FindWithRetries(ctx, r.Incus, r.Clock, rep.next.Seen, rep.want.Spec.NeededFiles())
	switch {
	case len(hidden) > 0:
		return errors.Join(refusedError{mount.Join(hidden)}, gate)
	case gate != nil || err == nil:
		return gate
	case ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case retry.Temporary(err):
		return fmt.Errorf("could not check its mounts: %w", err)
	}
	// For example, the client may not be allowed to use SFTP.
	r.warn(mount.Unchecked, "could not check that %s sees its volumes and files: %s.", rep.next.Name, err)
	return nil
}
