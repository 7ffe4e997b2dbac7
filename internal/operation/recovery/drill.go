package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// The states of an owner's drills.
const (
	Waiting = "waiting" // for a backup of the present instances
	Due     = "due"
	Passed  = "passed"
	Failed  = "failed" // until there is a newer backup. A drill that failed in each apply would block all that depends on the owner.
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
	case agents.FailedDrill(owner).After(good):
		return Failed
	case good.IsZero(), slices.ContainsFunc(project.OfGroup(owner), newer):
		return Waiting
	}
	return Due
}

// Drill runs the drill if it is due, and records its outcome. The error is a *rollout.Failure of the kind ErrDrill.
func (j *Job) Drill(ctx context.Context) (app.Warnings, error) {
	if !j.Drills {
		return nil, nil
	}
	j.warnings = nil
	err := j.drill(ctx)
	if byUser := errors.Is(context.Cause(ctx), context.Canceled); !byUser && len(j.agents) > 0 {
		ctx, stop := retry.Detached(ctx, retry.OperationTimeout) // the drill may have used up the timeout
		defer stop()
		err = cmp.Or(err, j.agents[0].RecordDrill(ctx, j.owner(), j.Engine.Clock.Now(), err == nil))
	}
	if err == nil {
		return j.warnings, nil
	}
	failure := &rollout.Failure{App: j.owner(), Doing: "restore its latest backup into a sandbox", Cause: retry.ExplainCancel(err)}
	errors.As(err, &failure)
	if failure.Advice != "" {
		failure.Now = append(failure.Now, failure.Advice)
	}
	failure.Kind = ErrDrill
	failure.Now = append(failure.Now, "The rest of this apply is complete, and the drill has changed nothing.")
	failure.Advice = "Fix the cause, back up again, and apply. Until there is a new backup, applies leave the drill out, and plans warn."
	return nil, failure
}

// drill does in a sandbox what an apply of the same configuration would do on an empty server. It proves only the backups of this one.
func (j *Job) drill(ctx context.Context) error {
	c, err := j.catalog(ctx, Latest)
	if err != nil {
		return err
	}
	own := c.of(j.owner()).from(j.origin()).where(func(s backup.Snapshot) bool { return s.Complete })
	if len(own) == 0 {
		return errors.New("the repository has no complete backup of it from this server")
	}
	f, err := j.open(ctx, c, own[0])
	if err != nil {
		return err
	}
	if err := errors.Join(j.checkImages(ctx, f), j.checkComplete(f)); err != nil {
		return err
	}
	like, err := j.Engine.HostLike(ctx, j.Wants)
	if err != nil {
		return err
	}
	pool := like.Root()["pool"]
	box := j.drillSandbox(pool)
	box.Wants = slices.Clone(box.Wants)
	for n := range box.Wants {
		want := &box.Wants[n]
		f.pin(want)
		then, _ := f.App(want.App.Name)
		want.Start.Pages = page.Parse(then.Pages)
		for _, raw := range (inventory.Project{Instances: j.live.Instances}).OfApp(want.App.Name) {
			want.Start.Listens = raw.Config[app.KeyUnanswered] == ""
			if want.Expected.Digest != "" && raw.Config[app.KeyDigest] == want.Expected.Digest {
				want.Expected.Fingerprint = raw.Config[app.KeyImage] // the registry is not on trial
			}
		}
	}
	passed, failure := box.Run(ctx, func(ctx context.Context, _ restore.Live, names map[string]string) error {
		if err := j.fillStandIn(ctx, f, pool); err != nil {
			return err
		}
		return j.fillSandbox(ctx, f, names)
	})
	if failure != nil {
		failure.Doing = "start " + f.String() + " in a sandbox"
		failure.Advice = strings.TrimSpace(failure.Advice + j.sight())
		return failure
	}
	j.warn("Drill passed", "%s was restored, and was healthy: %s.%s", f, passed.Startups, j.sight())
	if passed.Doubts != "" {
		j.warn(page.ChangedTitle, "%s may lack data, because a page differs in its drill. %s. Check what the backup includes.", f, passed.Doubts)
	}
	return nil
}

// checkComplete returns an error if a volume would start empty. Most software is healthy without its data.
func (j *Job) checkComplete(f *found) error {
	if j.source != nil {
		if len(f.Volumes) == 0 {
			return fmt.Errorf("%s lacks volume %s", f, j.source.Volume)
		}
		return nil
	}

	for _, source := range j.Folders {
		if f.folder(source) == nil {
			return fmt.Errorf("%s lacks folder %s", f, source)
		}
	}
	for _, live := range j.live.Volumes {
		excluded := j.owns(live.Identity()) && j.Excludes(live.Config[app.KeyVolume])
		if !excluded && j.live.Mounts(live) && !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return v.Same(live.Identity()) }) {
			return fmt.Errorf("%s lacks volume %s", f, live.Name)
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
		p := volumes[v.Folder]
		used := !v.Unused || isWanted(j.wanted(), v)
		if !used || names[v.Holder()] == "" { // its service has been removed
			delete(volumes, v.Folder)
			continue
		}
		in := volume.Identity{Name: p.Final, Config: p.Config}.For(names[v.Holder()])
		volumes[v.Folder] = volume.Partial{Location: p.Location, Owner: temporary.SandboxName(j.owner()), Final: in.Name, Config: in.Config}
	}
	return j.fillFor(ctx, temporary.SandboxName(j.owner()), f, volumes, func(err error) error { return damageInDrill(f, err) })
}

// damageInDrill explains a backup.DamageError, which no drill accepts.
func damageInDrill(f *found, err error) error {
	if errors.As(err, new(backup.DamageError)) {
		return fmt.Errorf("%s is damaged in the repository. These files would be incomplete:\n\n%w", f, err)
	}
	return err
}
