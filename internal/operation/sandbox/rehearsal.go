package sandbox

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Rehearse tests an update by starting the new version in the sandbox, on clones of the live volumes. The live instances are not stopped. The error is a
// *rollout.Failure.
func (s Sandbox) Rehearse(ctx context.Context) error {
	r := &rehearsal{Sandbox: s}
	passed, f := s.Run(ctx, r.cloneVolumes)
	if f == nil {
		s.Engine.Instances().Log(ctx, "the rehearsal has passed: "+passed.Startups, app.StepLogFields())
		return nil
	}

	f.Doing, f.Now = "start the new version on a copy of its data", append(f.Now, "The old version was never stopped, and its data is untouched.")
	if errors.Is(f.Kind, ErrUnhealthy) {
		// Run has filled f.Advice with what the sandbox lacks, compared with the live instances. Move that text to f.Now, the sentences about the
		// current state, to make room for the real advice.
		f.Kind, f.Now = rollout.ErrRehearsal, append(f.Now, f.Advice+" If the software needs that to start, set rollout.rehearse = false.")
		f.Advice = "Fix the cause and apply again, or undo your change."
		if r.wasClonedUnfrozen {
			f.Now = append(f.Now, "The volumes were cloned one after the other. If a database spans several, add a homelabops_backup to the project: "+
				"with its agent, a rehearsal freezes the instances for a moment.")
		}
	}
	return f
}

// rehearsal holds the state of one call of Rehearse.
type rehearsal struct {
	Sandbox
	wasClonedUnfrozen bool // the volumes were cloned at slightly different times
}

// cloneVolumes creates the sandbox's volumes as clones of the live ones. names maps the live names of the stack and its Apps to those in the sandbox.
//
// To clone several volumes at the same point in time, it briefly freezes the live instances. It does so only if the project has a backup agent, because
// nothing else on the server would thaw the instances if the provider were killed.
func (r *rehearsal) cloneVolumes(ctx context.Context, live restore.Live, names map[string]string) error {
	problems, err := r.poolProblems(ctx, live)
	if err = errors.Join(err, inventory.Errors(problems)); err != nil {
		return err
	}
	project, err := inventory.ReadProject(ctx, r.Engine.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	owner, instances := rollout.OwnerOf(r.Wants), r.Engine.Instances()
	// A moment is a set of temporary snapshots, which exist only until they are cloned. Only the last case below gives it instances to freeze.
	moment := restore.Moment{Live: restore.Live{Volumes: live.Volumes}, Purpose: temporary.SandboxName(owner), FreezeTimeout: restore.DefaultPause}
	agent, canThaw := temporary.Thawer(project)
	switch {
	case len(live.Volumes) < 2: // a single snapshot is consistent without a freeze
	case !canThaw:
		r.wasClonedUnfrozen = true
	default:
		// The record of the freeze tells the agent which instances to thaw.
		moment.Record = temporary.FreezeRecord{Instances: instances, Agent: agent, Owner: owner, Purpose: temporary.ForRehearsal}
		moment.Instances = live.Instances
	}
	for _, raw := range moment.Instances {
		if raw.Status != incus.StatusStopped {
			moment.Freeze = append(moment.Freeze, raw.Name)
		}
	}

	instances.Log(ctx, "clone the volumes for the rehearsal", app.StepLogFields())
	_, err = r.Engine.PointStore().CloneMoment(ctx, moment, func(v volume.Stored) incus.StorageVolume {
		// The clone belongs to the sandbox's copy of the owner, and has the storage settings of the original.
		clone := v.Identity().WithOwner(names[v.Identity().Owner()])
		maps.Copy(clone.Config, volume.Untagged(v.Config))
		return incus.StorageVolume{Name: clone.Name, Description: "volume " + v.Name + " during a rehearsal", Config: clone.Config}
	})
	return err
}

// CheckRehearsal is like Check, but also checks that the live volumes can be cloned.
func (s Sandbox) CheckRehearsal(ctx context.Context) ([]inventory.Problem, error) {
	t, err := s.prepareTrial(ctx)
	if err != nil {
		return nil, err
	}
	all, err := s.poolProblems(ctx, t.live)
	return slices.Concat(all, t.problems(ctx)), err
}

// poolProblems rejects live volumes in a pool that can't take instant snapshots.
func (s Sandbox) poolProblems(ctx context.Context, live restore.Live) ([]inventory.Problem, error) {
	pools, err := fleet.Pools(ctx, s.Engine.Incus, inventory.Project{Instances: live.Instances}.Pools()...)
	for _, v := range live.Volumes {
		if fleet.Find(pools, v.Pool).Driver == "dir" {
			return []inventory.Problem{inventory.Refusal("pool %q has the driver dir, which has no instant snapshots, "+
				"so a rehearsal would copy data that is changing. Use a pool with btrfs, ZFS or LVM, or remove rollout.rehearse", v.Pool)}, nil
		}
	}
	return nil, err
}
