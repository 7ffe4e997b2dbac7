// Package jobs keeps the runs of jobs and the one-off commands of `homelabops run` apart from updates and backups, and reads the state of a job. The
// launcher in a job's container starts the runs; see launcher.Job.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// MaxWait is how long an update, a backup or a destroy waits for the runs that are in progress.
const MaxWait = 10 * time.Minute

// ErrStillRunning means that a run has outlasted MaxWait.
var ErrStillRunning = errors.New("has not ended within " + retry.Text(MaxWait))

// Group is the jobs and the one-off containers of a stack, or the one-off containers of some Apps. Its user must hold their locks, which keeps
// `homelabops run` from adding a container.
type Group struct {
	Instances     *instance.Client
	Jobs, OneOffs []incus.Instance
}

// OfStack returns the Group of a stack.
func OfStack(instances *instance.Client, project inventory.Project, stack string) Group {
	isNoJob := func(raw incus.Instance) bool { return launcher.JobOf(raw.Config) == nil }
	return Group{
		Instances: instances, Jobs: slices.DeleteFunc(project.OfOwner(stack), isNoJob),
		OneOffs: project.Where(func(raw incus.Instance) bool { return app.OneOffOf(raw.Config).Stack == stack }),
	}
}

// OfApps returns the Group of Apps that belong to no stack.
func OfApps(instances *instance.Client, project inventory.Project, apps ...string) Group {
	return Group{Instances: instances, OneOffs: project.Where(func(raw incus.Instance) bool { return slices.Contains(apps, app.OneOffOf(raw.Config).App) })}
}

// PauseForUpdate keeps the jobs from starting until Resume, and waits for the runs in progress.
func (g Group) PauseForUpdate(ctx context.Context) error {
	return g.pause(ctx, launcher.Pause{Since: g.Instances.Clock.Now()})
}

// PauseFor is like PauseForUpdate, but the pause ends by itself, even if the caller is killed. work is how long the caller needs after the wait. A run
// that doesn't end in time is no error, because it must not prevent a backup or a destroy.
func (g Group) PauseFor(ctx context.Context, work time.Duration) error {
	now := g.Instances.Clock.Now()
	err := g.pause(ctx, launcher.Pause{Since: now, Until: now.Add(MaxWait + work)})
	if errors.Is(err, ErrStillRunning) {
		g.Instances.Log(ctx, "go on without waiting any longer", map[string]any{"error": err.Error()})
		return nil
	}
	return err
}

func (g Group) pause(ctx context.Context, p launcher.Pause) error {
	if err := g.WithoutInterrupted().tag(ctx, p.Text()); err != nil {
		return err
	}

	deadline := g.Instances.Clock.Now().Add(MaxWait)
	for _, raw := range slices.Concat(g.Jobs, g.OneOffs) {
		if err := g.await(ctx, raw, deadline); err != nil {
			return err
		}
	}
	return nil
}

// WithoutInterrupted leaves out the jobs that an earlier apply has paused. Only another apply may resume those.
func (g Group) WithoutInterrupted() Group {
	g.Jobs = slices.DeleteFunc(slices.Clone(g.Jobs), func(raw incus.Instance) bool { return IsPausedForUpdate(raw.Config) })
	return g
}

// IsPausedForUpdate reports whether an instance is a job that only an apply resumes.
func IsPausedForUpdate(config map[string]string) bool {
	return launcher.ParsePause(config[launcher.PauseKey]).IsForUpdate()
}

// Resume lets the jobs start again, even if ctx is cancelled. It does nothing if the lock is lost, because the pause may then be another's.
func (g Group) Resume(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), lease.ErrLost) {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return g.tag(ctx, "")
}

func (g Group) tag(ctx context.Context, pause string) error {
	var errs []error
	for _, raw := range g.Jobs {
		_, err := retry.Gone(retry.WhileTemporary(ctx, g.Instances.Clock, func() error {
			return g.Instances.Tag(ctx, raw.Name, raw.Description, map[string]string{launcher.PauseKey: pause})
		}))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// await waits until a job has no run in progress, or a one-off container is gone.
func (g Group) await(ctx context.Context, raw incus.Instance, deadline time.Time) error {
	what, remedy := describeRun(raw)
	for isFirst := true; ; isFirst = false {
		var isBusy bool
		err := retry.WhileTemporary(ctx, g.Instances.Clock, func() (err error) {
			isBusy, err = g.isBusy(ctx, raw.Name)
			return err
		})
		switch {
		case err != nil || !isBusy:
			return err
		case !g.Instances.Clock.Now().Before(deadline):
			return fmt.Errorf("%s %w. Wait for it, or end it with `%s`", what, ErrStillRunning, remedy)
		case isFirst:
			g.Instances.Log(ctx, "wait for "+what, app.StepLogFields())
		}
		if err := g.Instances.Clock.Sleep(ctx, time.Second); err != nil {
			return retry.ExplainCancel(err)
		}
	}
}

// describeRun names the run of an instance, and the command that ends it.
func describeRun(raw incus.Instance) (what, remedy string) {
	if of := app.OneOffOf(raw.Config); of != (app.OneOff{}) {
		return "the command of `homelabops run " + of.String() + "`", "incus stop --project " + raw.Project + " " + raw.Name
	}
	stack, job := app.StackOf(raw.Config), raw.Config[app.KeyService]
	return "the run of job " + job, strings.Join([]string{"homelabops restart", stack, job}, " ")
}

// isBusy reports whether an instance has a run in progress. It deletes a one-off container that has stopped, as after a power cut.
func (g Group) isBusy(ctx context.Context, name string) (bool, error) {
	raw, _, err := g.Instances.Incus.GetInstance(ctx, name)
	switch {
	case err != nil:
		_, err = retry.Gone(err)
		return false, err
	case launcher.JobOf(raw.Config) == nil && raw.Status == incus.StatusStopped:
		return false, g.Instances.Discard(ctx, name)
	case launcher.JobOf(raw.Config) == nil:
		return true, nil
	case !raw.Running():
		return false, nil
	}
	state, err := ReadState(ctx, g.Instances, name)
	return !state.Began.IsZero(), err
}

// DiscardOneOffs ends and deletes the one-off containers, which would keep the volumes and the network in use.
func (g Group) DiscardOneOffs(ctx context.Context) (err error) {
	for _, raw := range g.OneOffs {
		err = errors.Join(err, g.Instances.Discard(ctx, raw.Name))
	}
	return err
}
