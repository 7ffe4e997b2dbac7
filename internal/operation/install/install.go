// Package install deploys the agents behind the resources homelabops_backup, homelabops_docker_socket and homelabops_monitor. An agent is a container
// that runs a program of the provider, and that calls the Incus API with its own client certificate. The rollout engine deploys each agent as an App
// with one replica. A backup and a Docker socket have an agent on each node, and a monitor has one agent in total.
package install

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// DefaultImage is the image of an agent unless the user sets another: the official image of restic.
const DefaultImage = "restic/restic:0.18.1"

// Backup is the desired state of a homelabops_backup.
type Backup struct {
	Engine   *rollout.Engine
	Settings backup.Settings   // only the fields that the user configures
	App      renderer.App      // only the fields that the user configures
	Secrets  map[string]string // keyed by the name of an environment variable, or by the absolute path of a file
	PingURL  string
}

// placements returns the placement of the agent on each online node.
func (b Backup) placements(ctx context.Context) ([]placement, error) {
	agents, err := backup.FindAgents(ctx, b.Engine.PointStore(), b.Settings.Name)
	if err != nil {
		return nil, err
	}

	settings := b.Settings
	return placementsOnNodes(ctx, b.Engine, "backup-"+settings.Name, settings, agents)
}

// Read returns the state of each agent, keyed by instance name. The warnings report failed repository checks, and backup runs that failed as a whole
// rather than for a single stack or App.
func (b Backup) Read(ctx context.Context) (states map[string]string, warnings app.Warnings, err error) {
	placements, err := b.placements(ctx)
	if err != nil {
		return nil, nil, err
	}

	trusted, err := trustedFingerprints(ctx, b.Engine) // the client certificates that the server accepts; err is returned at the end
	states = map[string]string{}
	var agents backup.Agents
	for _, p := range placements {
		states[p.settings.Instance] = p.state(trusted)
		for _, a := range p.existingAgents {
			if run := a.Statuses()[backup.WholeRun]; run.Error != "" {
				warnings = append(warnings, app.Warning{Title: backup.FailedTitle, Text: run.Error + "\n\n" + a.Advice()})
			}
		}
		agents = append(agents, p.existingAgents...)
	}
	if failed := agents.FailedCheck(); failed != nil {
		warnings = append(warnings, app.Warning{Title: backup.CheckTitle, Text: failed.Error() + "."})
	}
	return states, warnings, err
}

// Apply creates or replaces the agent on each node, and returns the instance names. It handles one agent at a time, because the first agent may have to
// create the repository. Errors contain a *rollout.Failure.
func (b Backup) Apply(ctx context.Context, isNew bool) (instances []string, warnings app.Warnings, err error) {
	locked, ctx, release, err := b.installer().lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	b.Engine = locked.engine // this engine holds the lock

	placements, err := b.validatedPlacements(ctx, isNew)
	if err != nil {
		return nil, nil, locked.failure("start its agent", err)
	}

	prepare := func(p placement) (plan.Request, error) {
		if err := b.checkRepositoryFolder(ctx, p); err != nil {
			return plan.Request{}, err
		}
		want, err := b.prepare(ctx, p)
		return want, locked.failure("start its agent "+p.settings.Instance, err)
	}
	addAdvice := func(_ placement, f *rollout.Failure) {
		// The agent has failed to start. Show this advice instead of the results of its health checks.
		f.Checks, f.Advice = "", "Check repository and secrets_wo, and apply again."
	}
	return locked.replace(ctx, placements, prepare, addAdvice)
}

// prepare makes sure that no backup is running on the node, registers a new certificate, and returns the request for the new agent.
func (b Backup) prepare(ctx context.Context, p placement) (want plan.Request, err error) {
	for _, a := range p.existingAgents {
		if a.Running() && a.Config[app.KeyPhase] != string(app.Candidate) {
			err = b.awaitIdle(ctx, a)
		} else {
			// A candidate is from an interrupted apply. It may lack its files, so it can't be asked whether it is idle.
			err = b.stopAndTidy(ctx, a)
		}
		if err != nil {
			return want, err
		}
	}

	secrets, err := issueCertificate(ctx, b.Engine, p.settings)
	if err != nil {
		return want, err
	}
	return b.request(p, secrets)
}

// Destroy deletes the agents and their certificates. It interrupts a running backup, and keeps the repository.
func (b Backup) Destroy(ctx context.Context) error {
	if err := checkAllNodesOnline(ctx, b.Engine); err != nil {
		return b.installer().failure("delete its agent", err)
	}
	placements, err := b.placements(ctx)
	if err != nil {
		return b.installer().failure("delete its agent", err)
	}

	return b.installer().delete(ctx, placements, func(p placement) error {
		for _, a := range p.existingAgents {
			if err := b.stopAndCleanUp(ctx, a); err != nil {
				return err
			}
		}
		return nil
	})
}

// stopAndCleanUp stops an agent, and cleans up after its interrupted backups and restores, including the partly filled volumes that it mounts.
func (b Backup) stopAndCleanUp(ctx context.Context, a backup.Agent) error {
	ctx, stop := retry.Detached(ctx, retry.OperationTimeout)
	defer stop()

	a, err := b.stop(ctx, a)
	if err != nil {
		return err
	}

	isMountedPartial := func(name string) bool { return volume.IsPartial(name) && a.Devices[name] != nil } // its device is named after the volume
	return errors.Join(a.Tidy(ctx), a.Points.Volumes.DiscardNamed(ctx, isMountedPartial))
}

func (b Backup) installer() installer {
	return installer{engine: b.Engine, kind: "backup", name: b.Settings.Name, settingsKey: app.KeyAgent}
}
