package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/oneoff"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// This file implements `homelabops run` and its action. A job whose container waits gets its run there, so that its launcher keeps it apart from the
// scheduled runs and records the result. Anything else runs in a one-off container.

// Run describes a command to run with the settings of a service, a job or an App.
type Run struct {
	Name, Service string
	Index         string   // the number or node of a replica; empty for the first
	Command       []string // follows the entrypoint; empty for the program itself
	Entrypoint    []string // nil keeps the entrypoint
	User, Dir     string
	Variables     map[string]string
	NoDeps        bool // don't run the jobs that a job depends on

	// Confirm is called with a warning before the command gets the data of a running database. An error ends the task.
	Confirm func(warning string) error
	// Attach executes a request, and returns the command's exit status.
	Attach func(context.Context, Execution) (int, error)

	isConfirmed bool
}

// Execution is a command that is ready to start.
type Execution struct {
	Instance     string
	Original     incus.Instance // the instance whose settings and secrets the command has
	Post         incus.ExecPost
	IsDependency bool // a job that runs before the requested one, and so must not read the user's input
}

// Run runs a command to its end, and returns its exit status.
func (r Runner) Run(ctx context.Context, run Run) (int, error) {
	t, err := r.readTarget(ctx, run.Name)
	if err != nil {
		return 0, err
	}
	original, err := t.chooseOriginal(run.Service, run.Index)
	if err != nil {
		return 0, err
	}
	run.Service = original.Config[app.KeyService]

	order, err := t.runOrder(nil, run.Service, run.NoDeps)
	if err != nil {
		return 0, err
	}
	if r.opensRunningDatabase(original) {
		err := run.Confirm("the database " + original.Name + " is running, and the command gets its data. A second server or a repair tool would damage it")
		if err != nil {
			return 0, err
		}
		run.isConfirmed = true
	}

	for _, job := range order[:len(order)-1] {
		r.logStep(ctx, run.Name, "run job "+job+" first")
		const isDependency = true
		status, err := r.runOne(ctx, t, Run{Name: run.Name, Service: job, Attach: run.Attach}, isDependency)
		if err != nil {
			return 0, err
		}
		if status != 0 {
			return 0, fmt.Errorf("job %s has failed with status %d, so %s was not run", job, status, run.Service)
		}
	}
	const isDependency = false
	return r.runOne(ctx, t, run, isDependency)
}

func (r Runner) logStep(ctx context.Context, name, text string) {
	r.Engine.Log(rollout.WithLogPrefix(ctx, name), text, app.StepLogFields())
}

func (r Runner) opensRunningDatabase(original incus.Instance) bool {
	kind, err := r.Types.Get(original.Config[app.KeyType])
	return oneoff.OpensRunningDatabase(original, err == nil && kind.Type().Class.Peers())
}

// chooseOriginal returns the instance whose settings a run gets. If an update or a creation has failed and was kept, that is the newest instance that has
// been started, because it has the data.
func (t target) chooseOriginal(service, index string) (incus.Instance, error) {
	all := t.instances
	if service != "" {
		if err := t.checkServices([]string{service}); err != nil {
			return incus.Instance{}, err
		}
		all = slices.DeleteFunc(slices.Clone(all), func(raw incus.Instance) bool { return raw.Config[app.KeyService] != service })
	}
	if slices.ContainsFunc(all, func(raw incus.Instance) bool { return raw.Config[app.KeyApp] != all[0].Config[app.KeyApp] }) {
		return incus.Instance{}, fmt.Errorf("name a service or a job of %s. It has: %s", t.name, formatChoices(t.services(), t.offlineInstances))
	}

	var replicas []string
	for _, raw := range all {
		replicas = append(replicas, raw.Config[app.KeyReplica])
	}
	index = cmp.Or(index, slices.Min(replicas))
	all = slices.DeleteFunc(slices.Clone(all), func(raw incus.Instance) bool { return raw.Config[app.KeyReplica] != index })
	if len(all) == 0 {
		return incus.Instance{}, fmt.Errorf("%s has no replica %q. It has: %s", t.name, index, formatChoices(replicas, t.offlineInstances))
	}

	original := slices.MaxFunc(all, func(a, b incus.Instance) int { return a.LastUsedAt.Compare(b.LastUsedAt) })
	if _, hasLauncher := launcher.Parse(original.Config[launcher.Key]); !hasLauncher || app.IsAgent(original.Config) {
		return original, fmt.Errorf("run needs the launcher of a container image, which %s lacks. Use `homelabops exec`", original.Name)
	}
	return original, nil
}

// runOrder appends to order the jobs that a job depends on, and then the job or service itself.
func (t target) runOrder(order []string, service string, noDeps bool) (_ []string, err error) {
	at := slices.IndexFunc(t.instances, func(raw incus.Instance) bool { return raw.Config[app.KeyService] == service })
	if at < 0 {
		return nil, fmt.Errorf("it depends on the job %s, which is not deployed. To run it alone, add --no-deps", service)
	}

	job := cmp.Or(launcher.JobOf(t.instances[at].Config), &launcher.Job{})
	if job.ForbidsManual {
		return nil, fmt.Errorf("job %s has `manual: false`, so it runs only on its schedule", service)
	}
	for _, other := range job.After {
		if !noDeps && err == nil && !slices.Contains(order, other) {
			order, err = t.runOrder(order, other, noDeps)
		}
	}
	return append(order, service), err
}

// runOne runs a single command. It holds the lock only while it starts the container: afterwards, applies and backups find the run, and wait for it.
func (r Runner) runOne(ctx context.Context, t target, run Run, isDependency bool) (status int, err error) {
	lockCtx, release, err := r.lockForRun(ctx, t)
	if err != nil {
		return 0, r.explainFailure(ctx, t, err)
	}
	execution, copied, err := r.prepareRun(lockCtx, run)
	release()
	if err != nil {
		return 0, err
	}

	execution.IsDependency = isDependency
	status, err = run.Attach(ctx, execution)
	if copied == nil {
		return status, err
	}
	return status, errors.Join(err, copied.Remove(ctx, err == nil || ctx.Err() != nil))
}

// lockForRun takes the lock of a stack or an App, and waits for an apply that has it.
func (r Runner) lockForRun(ctx context.Context, t target) (context.Context, func(), error) {
	e := *r.Engine
	e.Leases, e.Locks = new(*e.Leases), &rollout.Locks{} // two actions of one apply may run in the same stack
	e.Leases.Duration = lease.ShortDuration
	lock := e.LockApp
	if t.isStack() {
		lock = e.LockOwner
	}

	_, lockCtx, release, err := lock(ctx, t.name)
	if errors.Is(err, lease.ErrHeld) {
		r.logStep(ctx, t.name, "wait for the apply that has its lock")
		e.Leases.Wait = runLockWait
		_, lockCtx, release, err = lock(ctx, t.name)
	}
	return lockCtx, release, err
}

// runLockWait is how long a run waits for an apply.
const runLockWait = 30 * time.Minute

// prepareRun starts a one-off container if the run needs one, and returns the request for its command.
func (r Runner) prepareRun(ctx context.Context, run Run) (_ Execution, copied *oneoff.Container, err error) {
	project, err := inventory.ReadProject(ctx, r.Client, inventory.NoStates) // again, because an apply may just have ended
	if err != nil {
		return Execution{}, nil, err
	}
	t, err := r.findTarget(project, run.Name)
	if err != nil {
		return Execution{}, nil, err
	}
	original, err := t.chooseOriginal(run.Service, run.Index)
	if err != nil {
		return Execution{}, nil, err
	}

	settings, _ := launcher.Parse(original.Config[launcher.Key])
	isRunning, err := r.isJobRunningBesideLauncher(ctx, project, original)
	switch {
	case err != nil:
		return Execution{}, nil, err
	case isRunning:
		return Execution{}, nil, fmt.Errorf("job %s can't run now, because it is running already", run.Service)
	case r.opensRunningDatabase(original) && !run.isConfirmed:
		return Execution{}, nil, fmt.Errorf("the database %s has started meanwhile, so the command was not run", original.Name)
	case settings.Job != nil && original.Status != incus.StatusStopped && !jobs.IsPausedForUpdate(original.Config):
		return Execution{Instance: original.Name, Original: original, Post: run.request(settings)}, nil, nil
	case slices.ContainsFunc(t.instances, mayBeRolledBack):
		if err := r.keepRepairs(ctx, t); err != nil {
			return Execution{}, nil, err
		}
	}

	copied, err = oneoff.Start(ctx, r.Engine.Instances(), original)
	if err != nil {
		return Execution{}, nil, err
	}
	return Execution{Instance: copied.Name, Original: original, Post: run.request(copied.Settings)}, copied, nil
}

// hasRunningCopy reports whether a command of `homelabops run` is running in a copy of an instance.
func hasRunningCopy(project inventory.Project, original incus.Instance) bool {
	return slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return app.OneOffOf(raw.Config) == oneoff.Of(original) && raw.Running() })
}

// isJobRunningBesideLauncher reports whether a new run of a job would overlap another without its launcher noticing, because one of the two is in a copy.
func (r Runner) isJobRunningBesideLauncher(ctx context.Context, project inventory.Project, job incus.Instance) (bool, error) {
	switch {
	case launcher.JobOf(job.Config) == nil:
		return false, nil
	case hasRunningCopy(project, job):
		return true, nil
	case !job.Running() || !jobs.IsPausedForUpdate(job.Config):
		return false, nil
	}
	state, err := jobs.ReadState(ctx, r.Engine.Instances(), job.Name) // the apply may have been killed while it waited for a run
	return !state.Began.IsZero(), err
}

// checkNotInUse returns an error if a restart would start a stopped instance while `homelabops run` uses a copy of it. chosen names the services
// to restart, and is empty for all.
func (t target) checkNotInUse(project inventory.Project, chosen []string) error {
	for _, raw := range t.instances {
		isChosen := slices.Contains(chosen, raw.Config[app.KeyService]) || (len(chosen) == 0 && launcher.JobOf(raw.Config) == nil)
		if isChosen && raw.Status == incus.StatusStopped && hasRunningCopy(project, raw) {
			return fmt.Errorf("the instance %s stays stopped, because `homelabops run %s` is using its data. Wait for that command, or end it",
				raw.Name, oneoff.Of(raw))
		}
	}
	return nil
}

// mayBeRolledBack reports whether an instance holds the record for rolling back the data of an unfinished apply.
func mayBeRolledBack(raw incus.Instance) bool {
	return raw.Config[app.KeyJournal] != "" || (raw.Config[app.KeyFound] != "" && raw.Config[app.KeyPhase] == string(app.Candidate))
}

// keepRepairs makes the next apply keep what a command writes, or else says that it may not.
func (r Runner) keepRepairs(ctx context.Context, t target) error {
	var apps []string
	if !t.isStack() {
		apps = []string{t.name}
	}
	points := r.Engine.PointStore()
	live, err := points.ReadLive(ctx, t.name, apps...)
	if err != nil {
		return err
	}

	isKept, err := points.KeepRepairs(ctx, live)
	switch {
	case err != nil:
		return fmt.Errorf("could not keep the next apply from undoing the command, so it was not run: %w", err)
	case isKept:
		r.logStep(ctx, t.name, "its recovery has failed. The next apply starts on the data as you leave it")
	default:
		r.logStep(ctx, t.name, "an apply is unfinished. If the next one rolls it back, that also undoes what this command writes")
	}
	return nil
}

// request returns the request that has the launcher start the command. s holds the settings of that launcher.
func (run Run) request(s launcher.Settings) incus.ExecPost {
	if run.User != "" {
		s.User, s.UserGroups = run.User, nil
	}
	s.Dir = cmp.Or(run.Dir, s.Dir)
	variables := map[string]string{}
	maps.Copy(variables, s.Variables)
	maps.Copy(variables, run.Variables)
	s.Variables = variables

	command := run.Command
	if run.Entrypoint != nil { // as in Docker, the image's command doesn't follow another entrypoint
		s.EntrypointWords, command = 0, slices.Concat(run.Entrypoint, run.Command)
	}
	return incus.ExecPost{
		Command: append([]string{launcher.Path, launcher.Attach}, command...), Environment: map[string]string{launcher.Variable: s.Text()},
	}
}
