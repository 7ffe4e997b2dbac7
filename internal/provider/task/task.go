// Package task implements the operations that run outside an apply: restart, backup, switchover and run. They change nothing that Terraform manages. Both
// the homelabops command and the provider's Terraform actions call them.
package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// Runner runs tasks on one server. Its error messages can be shown to the user as they are, and may consist of several paragraphs.
type Runner struct {
	*connection.Connection
}

// NewRunner returns a Runner that calls progress with one line for each step of a task.
func NewRunner(c *connection.Connection, progress func(line string)) Runner {
	var steps connection.StepFilter
	engine := *c.Engine
	if engine.Leases != nil { // a task ends soon, so an apply waits for it instead of failing
		engine.Leases = new(*engine.Leases)
		engine.Leases.Awaited = true
	}
	engine.Log = func(ctx context.Context, message string, fields map[string]any) {
		if line := steps.LineFor(engine.Clock.Now(), rollout.LogPrefix(ctx), mask.Of(ctx).Message(message), fields); line != "" {
			progress(line)
		}
		c.Engine.Log(ctx, message, fields)
	}
	return Runner{&connection.Connection{Client: c.Client, Engine: &engine, Reader: &engine, Types: c.Types, Project: c.Project, Remotes: c.Remotes}}
}

// target is the workload that a task acts on: a stack, an App or a homelabops_instance.
type target struct {
	name      string
	instances []incus.Instance
	// offlineInstances lists the instances on offline nodes that may belong to the target. Incus reports only their names, so they are matched by prefix.
	offlineInstances []string
}

func (t target) isStack() bool { return t.instances[0].Config[app.KeyStack] != "" }

// services returns the service of each instance of a stack.
func (t target) services() (all []string) {
	for _, raw := range t.instances {
		if service := raw.Config[app.KeyService]; service != "" {
			all = append(all, service)
		}
	}
	return all
}

func (t target) noun() string {
	if t.isStack() {
		return "Stack"
	}
	return "App"
}

// targetsIn groups the project's instances by workload name. It skips the provider's temporary instances, and the link instances that connect a
// network across nodes.
func targetsIn(project inventory.Project) map[string]target {
	all := map[string]target{}
	for _, raw := range project.Instances {
		name := cmp.Or(app.StackOf(raw.Config), raw.Config[app.KeyApp]) // a service counts under the name of its stack
		if name != "" && !temporary.IsInstance(raw.Name) && raw.Config[app.KeyLinkOf] == "" {
			all[name] = target{name: name, instances: append(all[name].instances, raw)}
		}
	}
	return all
}

// findTarget returns the workload with the given name. If there is none, the error lists the names that exist.
func (r Runner) findTarget(project inventory.Project, name string) (target, error) {
	var offline []string
	for _, raw := range project.Where(func(raw incus.Instance) bool { return raw.Unreachable() }) {
		offline = append(offline, raw.Name)
	}

	all := targetsIn(project)
	t, exists := all[name]
	if !exists {
		return t, fmt.Errorf("project %s has no stack, App or instance %q. It has: %s", r.Project, name, formatChoices(slices.Collect(maps.Keys(all)), offline))
	}
	t.offlineInstances = slices.DeleteFunc(offline, func(instance string) bool { return !strings.HasPrefix(instance, name+"-") })
	return t, nil
}

// formatChoices lists the valid names for an error message, followed by the instances on offline nodes, whose owners cannot be determined.
func formatChoices(names, offline []string) string {
	if len(offline) == 0 {
		return formatNames(names)
	}
	return formatNames(names) + ". On offline nodes: " + formatNames(offline)
}

// readTarget reads the project from the server and returns the workload with the given name.
func (r Runner) readTarget(ctx context.Context, name string) (target, error) {
	project, err := inventory.ReadProject(ctx, r.Client, inventory.NoStates)
	if err != nil {
		return target{}, err
	}
	return r.findTarget(project, name)
}

// formatNames returns the distinct names, sorted and separated by commas, or "none".
func formatNames(names []string) string {
	return cmp.Or(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "), "none")
}

// Error reports that a task failed after it had started. Its message may consist of several paragraphs.
type Error struct {
	text  string
	cause error
}

func (e *Error) Error() string { return e.text }

func (e *Error) Unwrap() error { return e.cause }

// explainFailure converts a rollout.Failure into an Error with secrets redacted. The advice in a Failure is written for an apply, so it is replaced
// if the lock is held or the task was cancelled. Other errors are returned unchanged.
func (r Runner) explainFailure(ctx context.Context, t target, err error) error {
	f, isFailure := errors.AsType[*rollout.Failure](err)
	if !isFailure {
		return err
	}

	switch {
	case errors.Is(err, lease.ErrHeld):
		f.Advice = "Try again when that run has ended. If it was killed, wait until its lock has expired."
	case ctx.Err() != nil:
		f.Cause, f.Advice = errors.New("it was cancelled"), ""
	}
	return &Error{mask.Of(ctx).Message(outcome.Failure(ctx, r.Connection, t.noun(), err).Detail()), err}
}
