package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// Restart restarts the given services of a stack in their start order. If services is empty, it restarts all services that should be running. It runs
// outside an apply, so it uses the configuration that is stored on the instances.
func Restart(ctx context.Context, c *connection.Connection, name string, services []string) (rollout.RestartResult, error) {
	HideSecrets(ctx, c)

	// Secrets are not stored with the configuration, so a health check that needs one is skipped with a warning.
	var skippedChecks app.Warnings
	readRequests := func(ctx context.Context, e *rollout.Engine) ([]plan.Request, error) {
		all, err := stack.Observe(ctx, e, name, nil)
		if err != nil {
			return nil, err
		}

		wants, err := restartRequests(all, services)
		for _, want := range wants {
			stored, _ := all[want.App.Name].Config()
			if checkWasDropped := stored.App.Health != nil && want.App.Health == nil; checkWasDropped {
				skippedChecks.Addf("Health check skipped", "the check of %s needs a secret, so the restart only saw that it keeps running. "+
					"`homelabops status %s` shows the result of its own check.", want.App.Name, name)
			}
		}
		return wants, err
	}

	result, err := operation.RestartServices(ctx, c.Engine, network.Network{Project: c.Project, Owner: name}, readRequests)
	result.Warnings.Add(skippedChecks...)
	return result, err
}

// restartRequests returns the requests for restarting the chosen services, or all services that should be running if chosen is empty.
func restartRequests(all stack.Services, chosen []string) (wants []plan.Request, err error) {
	stored, _ := all.Stored()
	for _, s := range all.Sorted() {
		hasRunningFalse := s.Observed.Halted()
		// Rolling back an interrupted apply may have to stop the other services too, so no service is restarted until that is done.
		if s.Observed.WasInterrupted() && !hasRunningFalse {
			return nil, errors.New("an apply was interrupted. Apply again first")
		}

		// A service that has completed, such as a database migration, or that is stopped by running = false, is only restarted if the user names it.
		// So is a job, because that would cut off its run.
		i := s.Observed.First()
		isRunningJob := i != nil && i.Running() && launcher.JobOf(i.Config) != nil
		shouldRun := !s.Ended && !hasRunningFalse && !isRunningJob
		selected := slices.Contains(chosen, s.Name) || (len(chosen) == 0 && shouldRun)
		if !selected {
			continue
		}

		config, isStored := s.CheckableConfig() // without a health check that needs a secret
		if !isStored {
			return nil, fmt.Errorf("the instances of service %s lack its configuration. Apply first", s.Name)
		}
		want := plan.Request{DesiredState: config}
		want.Rollout.ClientWait = argument.PackedClientWait(stored.Arguments)
		if len(s.Observed.Replicas) > 1 {
			want.Stack = plan.StackRolling // the strategy in which the service keeps serving
		}
		wants = append(wants, want)
	}

	if len(wants) == 0 {
		return nil, errors.New("each of its services has ended, or has running = false")
	}
	return wants, nil
}
