package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// Restart restarts some services of a stack in the order in which they start. Without services, it restarts all that should run.
func Restart(ctx context.Context, c *connection.Connection, name string, services []string) (rollout.Restarted, error) {
	r := NewResource().(*Resource)
	r.Connection = c
	r.hideSecrets(ctx, nil, nil)

	var unchecked app.Warnings
	choose := func(ctx context.Context, e *rollout.Engine) ([]plan.Request, error) {
		all, err := stack.Observe(ctx, e, name, nil)
		if err != nil {
			return nil, err
		}
		wants, err := restartRequests(all, services)
		for _, want := range wants {
			if stored, _ := all[want.App.Name].Config(); stored.App.Health != nil && want.App.Health == nil {
				unchecked.Addf("Health check skipped", "the check of %s needs a secret, so the restart only saw that it keeps running. "+
					"`homelabops status %s` shows the result of its own check.", want.App.Name, name)
			}
		}
		return wants, err
	}

	result, err := operation.RestartServices(ctx, c.Engine, network.Network{Project: c.Project, Owner: name}, choose)
	result.Warnings.Add(unchecked...)
	return result, err
}

func restartRequests(all stack.Services, chosen []string) (wants []plan.Request, err error) {
	stored, _ := all.Stored()
	for _, s := range all.Sorted() {
		if s.Seen.WasInterrupted() && !s.Seen.Halted() { // its rollback may have to stop the other services
			return nil, errors.New("an apply was interrupted. Apply again first")
		}

		shouldRun := !s.Ended && !s.Seen.Halted() // a migration must not run again unless the user names it
		if !slices.Contains(chosen, s.Name) && (len(chosen) > 0 || !shouldRun) {
			continue
		}

		config, isStored := s.CheckableConfig()
		if !isStored {
			return nil, fmt.Errorf("the instances of service %s lack its configuration. Apply first", s.Name)
		}
		want := plan.Request{DesiredState: config}
		want.Rollout.ClientWait = argument.PackedClientWait(stored.Arguments)
		if len(s.Seen.Replicas) > 1 {
			want.Stack = plan.StackRolling
		}
		wants = append(wants, want)
	}

	if len(wants) == 0 {
		return nil, errors.New("each of its services has ended, or has running = false")
	}
	return wants, nil
}
