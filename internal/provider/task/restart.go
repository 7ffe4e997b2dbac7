package task

import (
	"cmp"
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

// Restart restarts a stack, an App or an instance. For a stack, services selects the services to restart; if it is empty, all services that should be
// running are restarted.
func (r Runner) Restart(ctx context.Context, name string, services []string) (rollout.RestartResult, error) {
	project, err := inventory.ReadProject(ctx, r.Client, inventory.NoStates)
	if err != nil {
		return rollout.RestartResult{}, err
	}
	t, err := r.findTarget(project, name)
	if err == nil {
		err = cmp.Or(t.checkServices(services), t.checkNotInUse(project, services))
	}
	if err != nil {
		return rollout.RestartResult{}, err
	}

	if t.isStack() {
		result, err := stack.Restart(ctx, r.Connection, name, services)
		if len(services) == 0 { // all services were meant, so warn about the instances on offline nodes
			for _, instance := range t.offlineInstances {
				result.Warnings.Add(rollout.NotRestarted(instance))
			}
		}
		return result, r.explainFailure(ctx, t, err)
	}

	var result rollout.RestartResult
	err = r.withLockedApp(ctx, t, func(ctx context.Context, e *rollout.Engine, want plan.Request) (err error) {
		result, err = e.Restart(ctx, want, nil)
		return err
	})
	return result, err
}

// checkServices returns an error if chosen names a service that the target does not have.
func (t target) checkServices(chosen []string) error {
	all := t.services()
	for _, service := range chosen {
		if !slices.Contains(all, service) {
			return fmt.Errorf("%s has no service %q. It has: %s", t.name, service, formatChoices(all, t.offlineInstances))
		}
	}
	return nil
}

// Switchover moves the primary of a postgres App, or the leader of an etcd App, to another replica. to names that replica's node or instance. If to
// is empty, any standby that is ready may be chosen.
func (r Runner) Switchover(ctx context.Context, name, to string, force bool) (result rollout.SwitchoverResult, err error) {
	t, err := r.readTarget(ctx, name)
	if err != nil {
		return result, err
	}
	if t.isStack() {
		return result, errors.New(name + " is a stack, which has no primary. Only a postgres or etcd App with several replicas has one")
	}

	err = r.withLockedApp(ctx, t, func(ctx context.Context, e *rollout.Engine, want plan.Request) (err error) {
		switchOver := e.Switchover
		if force {
			switchOver = e.ForcePromotion
		}
		result, err = switchOver(ctx, want, to)
		return err
	})
	return result, err
}

// withLockedApp locks an App or an instance and calls do with its deployed configuration. The configuration is read after the lock is acquired,
// because an apply may just have changed it.
func (r Runner) withLockedApp(ctx context.Context, t target, do func(context.Context, *rollout.Engine, plan.Request) error) error {
	e, lockCtx, release, err := r.Engine.LockApp(ctx, t.name)
	if err != nil {
		return r.explainFailure(ctx, t, err)
	}
	defer release()

	observed, err := e.Observe(lockCtx, t.name, inventory.App{}) // the empty App: there is no earlier observation
	if err != nil {
		return err
	}
	want, err := r.deployedConfig(lockCtx, observed)
	if err != nil {
		return err
	}
	return r.explainFailure(lockCtx, t, do(lockCtx, e, want))
}

// deployedConfig rebuilds the configuration of an App or a homelabops_instance from the copy that is stored on its instances, because a task has no
// access to Terraform's state.
func (r Runner) deployedConfig(ctx context.Context, observed inventory.App) (plan.Request, error) {
	first := observed.First()
	switch {
	case first == nil:
		return plan.Request{}, fmt.Errorf("%s has no instance that serves. Apply first", observed.Name)
	case first.Config[app.KeyAgent] != "": // one of the provider's own instances, such as the one that makes backups
		return plan.Request{}, fmt.Errorf("%s is an agent of the provider. To restart it, run `incus restart --project %s %s`",
			observed.Name, r.Project, first.Name)
	case first.Tags.Type == machine.TypeName: // a homelabops_instance
		res := instance.NewResource().(*instance.Resource)
		return res.DeployedConfig(ctx, r.Connection, res, observed)
	}

	res := appresource.NewResource(r.Types).(*appresource.Resource)
	return res.DeployedConfig(ctx, r.Connection, res, observed)
}

// RestartText reports a successful restart.
func RestartText(result rollout.RestartResult) string {
	return "Restarted and healthy: " + strings.Join(result.Instances, ", ") + "."
}

// SwitchoverText reports a successful switchover.
func SwitchoverText(result rollout.SwitchoverResult) string {
	if result.From.Instance == result.To.Instance {
		return fmt.Sprintf("The primary already is %s.", result.To.Place())
	}
	if result.From.Instance == "" {
		return strings.TrimSpace(fmt.Sprintf("The primary is now %s. %s", result.To.Place(), result.Loss))
	}
	return fmt.Sprintf("The primary is now %s, instead of %s.", result.To.Place(), result.From.Place())
}
