// Package task has the everyday tasks that change nothing which Terraform manages: restart, backup and switchover. The command homelabops and
// Terraform's actions both call them.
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

// Runner runs tasks on one server. The text of its errors is ready to be shown, and may have several paragraphs.
type Runner struct {
	*connection.Connection
}

// NewRunner returns a Runner that calls tell with a line for each step.
func NewRunner(c *connection.Connection, tell func(line string)) Runner {
	var steps connection.StepFilter
	engine := *c.Engine
	engine.Log = func(ctx context.Context, message string, fields map[string]any) {
		if line := steps.LineFor(engine.Clock.Now(), rollout.LogPrefix(ctx), mask.Of(ctx).Message(message), fields); line != "" {
			tell(line)
		}
		c.Engine.Log(ctx, message, fields)
	}
	return Runner{&connection.Connection{Client: c.Client, Engine: &engine, Reader: &engine, Types: c.Types, Project: c.Project, Remotes: c.Remotes}}
}

// target is a stack, an App or an instance.
type target struct {
	name      string
	instances []incus.Instance
	offline   []string // the instances on offline nodes that may be its services. Incus shows only their names.
}

func (t target) isStack() bool { return t.instances[0].Config[app.KeyStack] != "" }

func (t target) noun() string {
	if t.isStack() {
		return "Stack"
	}
	return "App"
}

// targetsIn returns the user's workloads by name.
func targetsIn(project inventory.Project) map[string]target {
	all := map[string]target{}
	for _, raw := range project.Instances {
		name := cmp.Or(app.OwnerOf(raw.Config), raw.Config[app.KeyApp])
		if name != "" && !temporary.IsInstance(raw.Name) && raw.Config[app.KeyLinkOf] == "" {
			all[name] = target{name: name, instances: append(all[name].instances, raw)}
		}
	}
	return all
}

// find returns the workload with a name. Its error lists the names that exist.
func (r Runner) find(project inventory.Project, name string) (target, error) {
	var offline []string
	for _, raw := range project.Where(func(raw incus.Instance) bool { return raw.Unreachable() }) {
		offline = append(offline, raw.Name)
	}

	all := targetsIn(project)
	t, exists := all[name]
	if !exists {
		return t, fmt.Errorf("project %s has no stack, App or instance %q. It has: %s", r.Project, name, choices(slices.Collect(maps.Keys(all)), offline))
	}
	t.offline = slices.DeleteFunc(offline, func(instance string) bool { return !strings.HasPrefix(instance, name+"-") })
	return t, nil
}

// choices lists the names that exist, and the instances whose owners are unknown because their nodes are offline.
func choices(names, offline []string) string {
	if len(offline) == 0 {
		return listOf(names)
	}
	return listOf(names) + ". On offline nodes: " + listOf(offline)
}

func (r Runner) read(ctx context.Context, name string) (target, error) {
	project, err := inventory.ReadProject(ctx, r.Client, inventory.NoStates)
	if err != nil {
		return target{}, err
	}
	return r.find(project, name)
}

func listOf(names []string) string {
	return cmp.Or(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "), "none")
}

// Error is the failure of a task that has begun. Its text has several paragraphs.
type Error struct {
	text  string
	cause error
}

func (e *Error) Error() string { return e.text }

func (e *Error) Unwrap() error { return e.cause }

// explain returns the error for a failure of the engine, whose own advice is for an apply.
func (r Runner) explain(ctx context.Context, t target, err error) error {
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
