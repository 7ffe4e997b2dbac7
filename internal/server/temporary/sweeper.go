package temporary

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Sweeper ends what is temporary.
type Sweeper struct {
	Points *restore.Store
	// Networks is nil for an agent, which may not change networks. It leaves the bridge of a sandbox to the next apply.
	Networks     network.Incus
	LockNetworks network.Lock
}

// Sweep ends all that is temporary of an owner. The caller must have the owner's lock.
func (s Sweeper) Sweep(ctx context.Context, owner string) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return retry.WhileTemporary(ctx, s.Points.Instances.Clock, func() error {
		project, err := inventory.ReadProject(ctx, s.Points.Reader.Incus, inventory.NoStates)
		if err != nil {
			return err
		}
		if err := s.sweepInstances(ctx, project, owner); err != nil {
			return err
		}
		s.Points.Volumes.KnownPools = append(project.Pools(), s.Points.Volumes.KnownPools...)
		if err := s.Points.Volumes.DiscardNamed(ctx, func(name string) bool { return IsVolumeOf(owner, name) }); err != nil {
			return err
		}
		if !s.HasSandbox(ctx, owner) {
			return nil
		}
		s.deleteMoment(ctx, owner)
		return s.networkOf(owner).Connect(ctx, s.Networks, s.LockNetworks, nil, true)
	})
}

// SweepInstances is the part of Sweep that is about instances.
func (s Sweeper) SweepInstances(ctx context.Context, owner string) error {
	return retry.WhileTemporary(ctx, s.Points.Instances.Clock, func() error {
		project, err := inventory.ReadProject(ctx, s.Points.Reader.Incus, inventory.NoStates)
		if err != nil {
			return err
		}
		return s.sweepInstances(ctx, project, owner)
	})
}

func (s Sweeper) sweepInstances(ctx context.Context, project inventory.Project, owner string) (err error) {
	for _, raw := range project.Instances { // first, because the application waits
		err = errors.Join(err, Thaw(ctx, s.Points.Instances, raw, func(f Freeze) bool { return f.Owner == owner }))
	}
	for _, raw := range project.Where(func(raw incus.Instance) bool { return IsInstanceOf(owner, raw.Name) }) {
		err = errors.Join(err, s.Points.Instances.Discard(ctx, raw.Name))
	}
	return err
}

// deleteMoment deletes the snapshots from which a rehearsal clones. If that fails, as on an offline node, the next pruning deletes them.
func (s Sweeper) deleteMoment(ctx context.Context, owner string) {
	managed, err := s.Points.Volumes.Where(ctx, nil, incus.AllNames, func(v volume.Stored) bool { return v.Identity().Holder() != "" })
	if err == nil {
		_ = s.Points.DeleteMoment(ctx, restore.Moment{Live: restore.Live{Volumes: managed}, Purpose: SandboxName(owner)})
	}
}

// HasSandbox reports whether an owner has a sandbox, or the remains of one.
func (s Sweeper) HasSandbox(ctx context.Context, owner string) bool {
	if s.Networks == nil {
		return false
	}
	_, _, err := s.Networks.GetNetworkACL(ctx, s.networkOf(owner).Name())
	return err == nil
}

func (s Sweeper) networkOf(owner string) network.Network {
	return SandboxNetwork(s.Points.Reader.Project(), owner)
}
