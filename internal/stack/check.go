package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Check runs the engine's checks, and adds the warnings that only a plan has. It also returns the plans of the services as they are now.
func (w *Work) Check(ctx context.Context) ([]rollout.Planned, []inventory.Problem, error) {
	w.warnOfConflicts(ctx)
	w.Warnings.Add(w.placementNotice()...)
	w.warnOfPermissions()
	w.warnOfCopies(ctx)
	w.warnOfUpgrades(ctx)

	if err := w.checkBridges(ctx); err != nil {
		return nil, nil, err
	}
	services, err := w.planAgain(ctx)
	if err != nil {
		return nil, nil, err
	}
	w.warnOfGates(ctx, services)
	if err := w.warnOfDowntime(ctx, services); err != nil {
		return nil, nil, err
	}

	for n := range services {
		services[n].Want.App.Upstreams = nil // they are all in the stack
	}
	all, err := w.engine.Preflight(ctx, services...)
	bringsBridge := slices.ContainsFunc(w.Deployment.Services, func(want plan.Request) bool { return w.lacksBridge(want.App) })
	return services, slices.DeleteFunc(all, func(p inventory.Problem) bool {
		return p.OfImage || (bringsBridge && errors.Is(p.Err, publish.ErrNoNetwork)) // the stack reads its images itself
	}), err
}

// planAgain plans each service with its present instances.
func (w *Work) planAgain(ctx context.Context) (services []rollout.Planned, err error) {
	for _, want := range w.Deployment.Services {
		seen, err := w.engine.Observe(ctx, want.App.Name, inventory.App{})
		if err != nil {
			return nil, err
		}
		if w.lacksBridge(want.App) { // without the stack's network, the engine would check nothing else
			want.App.Network = ""
			want.Endpoint = nil
			want.App.Devices = maps.Clone(want.App.Devices)
			delete(want.App.Devices, "eth0")
		}
		if len(w.Unread) > 0 {
			want.App.Container.Args = nil // they need the image, about which the plan has a warning
		}
		p, err := plan.Of(Kind, want, seen)
		if err != nil {
			return nil, err
		}
		services = append(services, rollout.Planned{Want: want, Seen: seen, Plan: p})
	}
	return services, nil
}

func (w *Work) warnOfDowntime(ctx context.Context, services []rollout.Planned) error {
	kind := w.Strategy().Kind
	if kind == plan.StackRolling {
		w.Warnings.Add(w.change.rollingNotices()...)
		return nil
	}
	if !w.change.GetsInstances() || w.LostData {
		return nil
	}

	var stopped, running, closed, caches []string
	for _, s := range w.change.Services {
		if w.change.StopsService(s) && s.before != nil {
			stopped = append(stopped, s.Name)
		} else if s.Want.KeepsRunning && !s.StaysStopped() {
			running = append(running, s.Name)
		}
		if s.Want.KeepsRunning && !s.Want.StaysOpen && len(s.Want.App.Ports) > 0 {
			closed = append(closed, s.Name)
		}
		if s.Want.RootDisk == plan.ResetDisk {
			caches = append(caches, s.Name)
		}
	}
	if len(stopped)+len(closed) == 0 && len(running) > 0 {
		return nil
	}
	estimate, err := w.engine.EstimateDowntime(ctx, services...)
	if err != nil {
		return err
	}

	for _, u := range w.upgrades {
		estimate.Add(u.duration(), "to dump and load the databases of "+u.service)
	}

	names := strings.Join(stopped, ", ")
	subject := fmt.Sprintf("Stack %q", w.Input.Name)
	text := fmt.Sprintf("the update stops all services (%s), takes a restore point, and starts them again. "+
		"If a service fails its health check, all versions and the volumes of the stack are restored.", names)
	if kind == plan.StackRecreate && len(running) > 0 {
		subject = fmt.Sprintf("A part of stack %q", w.Input.Name)
		text = fmt.Sprintf("the update stops %s, takes a restore point, and starts the new versions. It leaves %s running",
			cmp.Or(names, "no service"), strings.Join(running, ", "))
		if len(closed) > 0 {
			text += ", but closes the published ports of " + strings.Join(closed, ", ")
		}
		text += ". If a service fails its health check, all stop, and all versions and the volumes of the stack are restored."
	}
	if len(caches) > 0 {
		text += fmt.Sprintf(" Without a volume, %s then may lose what is only in memory.", strings.Join(caches, ", "))
	}
	if kind == plan.StackReplace {
		subject = fmt.Sprintf("A part of stack %q", w.Input.Name)
		text = fmt.Sprintf("the update stops only %s, which can't touch data of this stack. The other services keep running, and no restore point is taken. "+
			"After a failure, the old instances start again.", names)
	}

	title := subject + " will be down for " + estimate.About()
	w.Warnings.Add(plan.Warning{Title: title, Text: text + "\n\n" + estimate.String(), Kind: inventory.Downtime})
	return nil
}
