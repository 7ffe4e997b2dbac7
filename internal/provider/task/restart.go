package task

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	appresource "github.com/homelabops/terraform-provider-homelabops/internal/provider/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Restart restarts a stack, some of its services, an App or an instance.
func (r Runner) Restart(ctx context.Context, name string, services []string) (rollout.Restarted, error) {
	t, err := r.read(ctx, name)
	if err == nil {
		err = t.checkServices(services)
	}
	if err != nil {
		return rollout.Restarted{}, err
	}

	if t.isStack() {
		result, err := stack.Restart(ctx, r.Connection, name, services)
		if len(services) == 0 {
			for _, instance := range t.offline {
				result.Warnings.Add(rollout.NotRestarted(instance))
			}
		}
		return result, r.explain(ctx, t, err)
	}

	var result rollout.Restarted
	err = r.withApp(ctx, t, func(ctx context.Context, e *rollout.Engine, want plan.Request) (err error) {
		result, err = e.Restart(ctx, want)
		return err
	})
	return result, err
}

func (t target) checkServices(chosen []string) error {
	var all []string
	for _, raw := range t.instances {
		if service := raw.Config[app.KeyService]; service != "" {
			all = append(all, service)
		}
	}

	for _, service := range chosen {
		if !slices.Contains(all, service) {
			return fmt.Errorf("%s has no service %q. It has: %s", t.name, service, choices(all, t.offline))
		}
	}
	return nil
}

// Switchover moves the primary of a cluster to the node or the instance to. If to is empty, any standby that is ready will do.
func (r Runner) Switchover(ctx context.Context, name, to string) (result rollout.Switched, err error) {
	t, err := r.read(ctx, name)
	if err != nil {
		return result, err
	}
	if t.isStack() {
		return result, errors.New(name + " is a stack, which has no primary. Only a postgres or etcd App with several replicas has one")
	}

	err = r.withApp(ctx, t, func(ctx context.Context, e *rollout.Engine, want plan.Request) (err error) {
		result, err = e.Switchover(ctx, want, to)
		return err
	})
	return result, err
}

// withApp locks an App or an instance, and only then reads its configuration, because an apply may just have changed it.
func (r Runner) withApp(ctx context.Context, t target, do func(context.Context, *rollout.Engine, plan.Request) error) error {
	e, locked, release, err := r.Engine.LockApp(ctx, t.name)
	if err != nil {
		return r.explain(ctx, t, err)
	}
	defer release()

	seen, err := e.Observe(locked, t.name, inventory.App{})
	if err != nil {
		return err
	}
	want, err := r.deployed(locked, seen)
	if err != nil {
		return err
	}
	return r.explain(locked, t, do(locked, e, want))
}

func (r Runner) deployed(ctx context.Context, seen inventory.App) (plan.Request, error) {
	first := seen.First()
	switch {
	case first == nil:
		return plan.Request{}, fmt.Errorf("%s has no instance that serves. Apply first", seen.Name)
	case first.Config[app.KeyAgent] != "":
		return plan.Request{}, fmt.Errorf("%s is an agent of the provider. To restart it, run `incus restart --project %s %s`", seen.Name, r.Project, first.Name)
	case first.Tags.Type == machine.TypeName:
		form := instance.NewResource().(*instance.Resource)
		return form.Deployed(ctx, r.Connection, form, seen)
	}
	form := appresource.NewResource(r.Types).(*appresource.Resource)
	return form.Deployed(ctx, r.Connection, form, seen)
}

// RestartText reports a successful restart.
func RestartText(result rollout.Restarted) string {
	return "Restarted and healthy: " + strings.Join(result.Instances, ", ") + "."
}

// SwitchoverText reports a successful switchover.
func SwitchoverText(result rollout.Switched) string {
	if result.From.Instance == result.To.Instance {
		return fmt.Sprintf("The primary already is %s.", result.To.Place())
	}
	return fmt.Sprintf("The primary is now %s, instead of %s.", result.To.Place(), result.From.Place())
}
