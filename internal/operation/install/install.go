// Package install has the engine run the agents: an App on each node for a backup and for a Docker socket, and one App for a monitor.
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

// DefaultImage is the official image of restic.
const DefaultImage = "restic/restic:0.18.1"

// Backup is a homelabops_backup.
type Backup struct {
	Engine   *rollout.Engine
	Settings backup.Settings   // only what the user writes
	App      renderer.App      // the same
	Secrets  map[string]string // variables, and files by their absolute paths
	PingURL  string
}

// sites reads the nodes that are online.
func (b Backup) sites(ctx context.Context) ([]site, error) {
	agents, err := backup.FindAgents(ctx, b.Engine.Points(), b.Settings.Name)
	if err != nil {
		return nil, err
	}

	settings := b.Settings
	settings.Clusters = true
	return sitesOnNodes(ctx, b.Engine, "backup-"+settings.Name, settings, agents)
}

// Read returns the state of each agent by its instance, and the failures of their last runs that concern no single owner.
func (b Backup) Read(ctx context.Context) (states map[string]string, warnings app.Warnings, err error) {
	sites, err := b.sites(ctx)
	if err != nil {
		return nil, nil, err
	}
	trusted, err := trustedBy(ctx, b.Engine)
	states = map[string]string{}
	for _, s := range sites {
		states[s.settings.Instance] = s.state(trusted)
		for _, a := range s.agents {
			if run := a.Statuses()[backup.WholeRun]; run.Error != "" {
				warnings = append(warnings, app.Warning{Title: backup.FailedTitle, Text: run.Error + "\n\n" + a.Advice()})
			}
			if failed := a.FailedCheck(); failed != nil {
				warnings = append(warnings, app.Warning{Title: backup.CheckTitle, Text: failed.Error() + "."})
			}
		}
	}
	return states, warnings, err
}

// Apply replaces each agent, one after the other, because the first one may create the repository. Errors contain a *rollout.Failure.
func (b Backup) Apply(ctx context.Context, isNew bool) (instances []string, warnings app.Warnings, err error) {
	locked, ctx, release, err := b.installer().lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	b.Engine = locked.engine

	sites, err := b.checkedSites(ctx, isNew)
	if err != nil {
		return nil, nil, locked.failure("start its agent", err)
	}

	prepare := func(s site) (plan.Request, error) {
		if err := b.checkFolder(ctx, s); err != nil {
			return plan.Request{}, err
		}
		want, err := b.prepare(ctx, s)
		return want, locked.failure("start its agent "+s.settings.Instance, err)
	}
	explain := func(_ site, f *rollout.Failure) {
		f.Checks, f.Advice = "", "Check repository and secrets_wo, and apply again."
	}
	return locked.replace(ctx, sites, prepare, explain)
}

// prepare ends a backup that is under way, and returns the request for a new agent.
func (b Backup) prepare(ctx context.Context, s site) (want plan.Request, err error) {
	for _, a := range s.agents {
		if a.Running() {
			err = b.awaitIdle(ctx, a)
		} else {
			err = a.Tidy(ctx)
		}
		if err != nil {
			return want, err
		}
	}
	secrets, err := trust(ctx, b.Engine, s.settings)
	if err != nil {
		return want, err
	}
	return b.request(s, secrets)
}

// Destroy deletes the agents and their certificates. It ends a backup that is under way, and leaves the repository alone.
func (b Backup) Destroy(ctx context.Context) error {
	if err := checkOnline(ctx, b.Engine); err != nil {
		return b.installer().failure("delete its agent", err)
	}
	sites, err := b.sites(ctx)
	if err != nil {
		return b.installer().failure("delete its agent", err)
	}

	return b.installer().delete(ctx, sites, func(s site) error {
		for _, a := range s.agents {
			if err := b.retire(ctx, a); err != nil {
				return err
			}
		}
		return nil
	})
}

// retire stops an agent, and cleans up after its backups and restores.
func (b Backup) retire(ctx context.Context, a backup.Agent) error {
	ctx, stop := retry.Detached(ctx, retry.OperationTimeout)
	defer stop()
	a, err := b.stop(ctx, a)
	if err != nil {
		return err
	}
	attached := func(name string) bool { return volume.IsPartial(name) && a.Devices[name] != nil }
	return errors.Join(a.Tidy(ctx), a.Points.Volumes.DiscardNamed(ctx, attached))
}

func (b Backup) installer() installer {
	return installer{engine: b.Engine, kind: "backup", name: b.Settings.Name, tag: app.KeyAgent}
}
