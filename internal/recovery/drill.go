package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/sandbox"
)

// The states of an owner's drills.
const (
	Waiting = "waiting" // for a backup of the present instances
	Due     = "due"
	Passed  = "passed"
)

// DrillState returns the state of an owner's drills; empty if it has none.
func (p Policy) DrillState(agents backup.Agents, project inventory.Project, owner string, now time.Time) string {
	good := agents.Statuses()[owner].Good
	newer := func(raw incus.Instance) bool { return raw.CreatedAt.After(good) }
	switch {
	case p.DrillEvery == 0:
		return ""
	case now.Before(agents.LastDrill(owner).Add(p.DrillEvery)):
		return Passed
	case good.IsZero(), slices.ContainsFunc(project.OfGroup(owner), newer):
		return Waiting
	}
	return Due
}

// drill does in a sandbox what an apply of the same configuration would do on an empty server. It proves only the backups of this one.
func (j *Job) drill(ctx context.Context) error {
	c, err := j.catalog(ctx, Latest)
	if err != nil {
		return err
	}
	own := c.of(j.owner()).from(j.origin()).where(func(s backup.Snapshot) bool { return s.Complete })
	if len(own) == 0 {
		return errors.New("the repository has no complete backup of it from this server. Back up again, and apply")
	}
	f, err := j.open(ctx, c, own[0])
	if err != nil {
		return err
	}
	if err := errors.Join(j.checkVersions(f), j.checkComplete(f)); err != nil {
		return err
	}
	box := j.Sandbox
	box.Wants = slices.Clone(j.Wants)
	for n := range box.Wants {
		want := &box.Wants[n]
		f.pin(want)
		for _, raw := range (inventory.Project{Instances: j.live.Instances}).OfApp(want.App.Name) {
			want.Start.Listens = raw.Config[app.KeyUnanswered] == ""
			if want.Expected.Digest != "" && raw.Config[app.KeyDigest] == want.Expected.Digest {
				want.Expected.Fingerprint = raw.Config[app.KeyImage] // the registry is not on trial
			}
		}
	}
	startups, failure := box.Run(ctx, func(ctx context.Context, _ restore.Live, names map[string]string) error {
		return j.fillSandbox(ctx, f, names)
	})
	if failure != nil {
		failure.Doing, failure.Now = "start "+f.String()+" in a sandbox", append(failure.Now, "Nothing was changed.")
		if failure.Advice != "" {
			failure.Now = append(failure.Now, failure.Advice)
		}
		failure.Kind, failure.Advice = ErrDrill, "Fix the cause, back up again, and apply. To apply without a drill, remove backup.drill_every."
		return failure
	}
	j.warnings = append(j.warnings, plan.Warning{Title: "Drill passed", Text: fmt.Sprintf("%s was restored, and was healthy: %s.", f, startups)})
	agent, err := j.agents.On("")
	if err != nil {
		return err
	}
	return agent.NoteDrill(ctx, j.owner(), j.Engine.Clock.Now())
}

// checkComplete returns an error if a volume would start empty. Most software is healthy without its data.
func (j *Job) checkComplete(f *found) error {
	for _, live := range j.live.Volumes {
		if j.live.Mounts(live) && !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return v.Same(live.Identity()) }) {
			return fmt.Errorf("%s lacks volume %s. Back up again, and apply", f, live.Name)
		}
	}
	return nil
}

func (j *Job) fillSandbox(ctx context.Context, f *found, names map[string]string) error {
	volumes, err := j.place(ctx, f)
	if err != nil {
		return err
	}
	for _, v := range f.Volumes {
		p, used := volumes[v.Folder]
		if !used || names[v.Holder()] == "" { // its service has been removed
			delete(volumes, v.Folder)
			continue
		}
		in := volume.Identity{Name: p.Final, Config: p.Config}.For(names[v.Holder()])
		volumes[v.Folder] = volume.Partial{Place: p.Place, Owner: sandbox.Name(j.owner()), Final: in.Name, Config: in.Config}
	}
	return j.fill(ctx, f, volumes)
}
