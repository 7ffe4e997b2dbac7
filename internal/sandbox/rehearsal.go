package sandbox

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Rehearsing returns a copy of the engine that can rehearse the updates of the group.
func (s Sandbox) Rehearsing() *rollout.Engine {
	e := *s.Engine
	e.Rehearse = func(ctx context.Context, locked *rollout.Engine, wants []plan.Request) ([]plan.Warning, error) {
		if wants[0].App.Owner == "" { // otherwise the apply has this lock
			var (
				release func(bool)
				err     error
			)
			if locked, ctx, release, err = locked.LockOwner(ctx, wants[0].App.Name); err != nil {
				return nil, err
			}
			defer release(true)
		}
		return Sandbox{locked, wants, s.Layout}.rehearse(ctx)
	}
	return &e
}

func (s Sandbox) rehearse(ctx context.Context) ([]plan.Warning, error) {
	startups, f := s.Run(ctx, s.clone)
	if f == nil {
		return []plan.Warning{{Title: "Rehearsal passed", Text: "on a copy of its data, the new version was healthy: " + startups + "."}}, nil
	}
	f.Doing, f.Now = "start the new version on a copy of its data", append(f.Now, "The old version was never stopped, and its data is untouched.")
	if errors.Is(f.Kind, ErrUnhealthy) {
		f.Kind, f.Now = rollout.ErrRehearsal, append(f.Now, f.Advice+" If the software needs that to start, set rollout.rehearse = false.")
		f.Advice = "Fix the cause and apply again, or undo your change."
	}
	return nil, f
}

// clone is the Fill of a rehearsal.
func (s Sandbox) clone(ctx context.Context, live restore.Live, names map[string]string) error {
	problems, err := s.poolProblems(ctx, live)
	if err = errors.Join(err, inventory.Errors(problems)); err != nil {
		return err
	}
	m := restore.Moment{Live: live, Purpose: Name(rollout.OwnerOf(s.Wants)), Limit: restore.DefaultPause}
	if len(live.Volumes) < 2 { // one snapshot is of one moment
		m.Instances = nil
	}
	for _, raw := range m.Instances {
		if raw.Status != incus.StatusStopped {
			m.Freeze = append(m.Freeze, raw.Name)
		}
	}
	s.Engine.Instances().Log(ctx, "clone the volumes for the rehearsal", nil)
	_, err = s.Engine.Points().CloneMoment(ctx, m, func(v volume.Stored) incus.StorageVolume {
		clone := v.Identity().For(names[v.Identity().Holder()])
		maps.Copy(clone.Config, volume.Untagged(v.Config))
		return incus.StorageVolume{Name: clone.Name, Description: "volume " + v.Name + " during a rehearsal", Config: clone.Config}
	})
	return err
}

// CheckRehearsal is Check for a rehearsal.
func (s Sandbox) CheckRehearsal(ctx context.Context) ([]inventory.Problem, error) {
	t, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	all, err := s.poolProblems(ctx, t.live)
	return slices.Concat(all, t.problems(ctx)), err
}

func (s Sandbox) poolProblems(ctx context.Context, live restore.Live) ([]inventory.Problem, error) {
	pools, err := fleet.Pools(ctx, s.Engine.Incus, inventory.Project{Instances: live.Instances}.Pools()...)
	for _, v := range live.Volumes {
		if fleet.Find(pools, v.Pool).Driver == "dir" {
			return []inventory.Problem{inventory.Refusal("pool %q has the driver dir, so a rehearsal would freeze the instances while it copies all data. "+
				"Use a pool with btrfs, ZFS or LVM, or remove rollout.rehearse", v.Pool)}, nil
		}
	}
	return nil, err
}
