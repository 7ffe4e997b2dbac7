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

// Sweeper deletes temporary instances, volumes and networks, and thaws instances that were left frozen.
type Sweeper struct {
	Points *restore.Store // also provides the clients for instances and volumes
	// Networks is nil in an agent, which is not allowed to change networks. The bridge of a sandbox is then left for the next apply to delete.
	Networks     network.Incus
	LockNetworks network.Lock
}

// Sweep cleans up everything temporary that belongs to an owner. The caller must hold the owner's lock.
func (s Sweeper) Sweep(ctx context.Context, owner string) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout) // clean up even if the apply was cancelled
	defer stop()
	return retry.WhileTemporary(ctx, s.Points.Instances.Clock, func() error {
		project, err := inventory.ReadProject(ctx, s.Points.Reader.Incus, inventory.NoStates)
		if err != nil {
			return err
		}
		if err := s.sweepInstances(ctx, project, owner); err != nil {
			return err
		}

		// KnownPools is searched if the client isn't allowed to list all pools.
		s.Points.Volumes.KnownPools = append(project.Pools(), s.Points.Volumes.KnownPools...)
		if err := s.Points.Volumes.DiscardNamed(ctx, func(name string) bool { return IsVolumeOf(owner, name) }); err != nil {
			return err
		}

		if !s.HasSandbox(ctx, owner) {
			return nil
		}
		s.deleteSandboxSnapshots(ctx, owner)
		const deleteUnlistedBridges = true // the nil layout lists no bridge, so Connect deletes the whole network
		return s.networkOf(owner).Connect(ctx, s.Networks, s.LockNetworks, nil, deleteUnlistedBridges)
	})
}

// SweepInstances is like Sweep, but only thaws instances and deletes temporary instances.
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
	for _, raw := range project.Instances { // thaw first, because a frozen application is not serving
		err = errors.Join(err, Thaw(ctx, s.Points.Instances, raw, func(f Freeze) bool { return f.Owner == owner }))
	}
	for _, raw := range project.Where(func(raw incus.Instance) bool { return IsInstanceOf(owner, raw.Name) }) {
		err = errors.Join(err, s.Points.Instances.Discard(ctx, raw.Name))
	}
	return err
}

// deleteSandboxSnapshots deletes the snapshots from which the volumes of a sandbox were cloned. It ignores errors, for example from an offline node,
// because the next pruning of restore points deletes the snapshots too.
func (s Sweeper) deleteSandboxSnapshots(ctx context.Context, owner string) {
	isManaged := func(v volume.Stored) bool { return v.Identity().Owner() != "" } // it belongs to an App or a stack
	managed, err := s.Points.Volumes.Where(ctx, nil, incus.AllNames, isManaged)
	if err == nil {
		// A Moment is a set of temporary snapshots that are named after its Purpose.
		_ = s.Points.DeleteMoment(ctx, restore.Moment{Live: restore.Live{Volumes: managed}, Purpose: SandboxName(owner)})
	}
}

// HasSandbox reports whether an owner has a sandbox, or the remains of one. It checks for the ACL of the sandbox's network, which is created first
// and deleted last.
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
