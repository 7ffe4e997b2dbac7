// Package install has the engine run the agents of a homelabops_backup, which are one App for each node, and the App of a homelabops_monitor.
package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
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

// The states of an agent.
const (
	Running  = "running"
	Stopped  = "stopped"
	Missing  = "missing"
	Outdated = "outdated" // it is of another build of the provider, it can't reach the server any more, or its update was interrupted
)

// site is the place of one agent.
type site struct {
	settings           backup.Settings
	node, architecture string
	agents             backup.Agents // several after an interrupted update
}

// sites reads the nodes that are online.
func (b Backup) sites(ctx context.Context) (all []site, err error) {
	client := b.Engine.Incus.UseTarget("")
	nodes, err := fleet.Read(ctx, client)
	if err != nil {
		return nil, err
	}
	agents, err := backup.FindAgents(ctx, b.Engine.Points(), b.Settings.Name)
	if err != nil {
		return nil, err
	}
	for _, node := range slices.DeleteFunc(nodes.Nodes, func(node fleet.Node) bool { return !node.Online() }) {
		s := site{settings: b.Settings, architecture: node.Architecture}
		if nodes.Mode == fleet.Cluster {
			s.node = node.Name
		}
		s.agents = slices.DeleteFunc(slices.Clone(agents), func(a backup.Agent) bool { return a.Node() != s.node })
		s.settings.Instance = app.StableName("backup-"+b.Settings.Name, s.node == "", s.node)
		if len(s.agents) > 0 {
			s.settings.Instance = s.agents[0].Settings.Instance // the server may have become a cluster since
		}
		if err := s.locate(ctx, b.Engine); err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// locate completes the settings with the way to the server.
func (s *site) locate(ctx context.Context, e *rollout.Engine) error {
	client := e.Incus.UseTarget("")
	server, err := client.GetServer(ctx)
	if err != nil {
		return err
	}
	listens, err := client.UseTarget(s.node).GetHTTPSAddress(ctx)
	if err != nil {
		return err
	}

	s.settings.Format = app.Format
	s.settings.Address = reachable(listens)
	s.settings.Server = server.Environment.CertificateFingerprint
	s.settings.Project = client.Project()
	s.settings.LockProject = cmp.Or(e.Leases.Project, lease.DefaultProject)
	return nil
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

func (s site) state(trusted []string) string {
	if len(s.agents) == 0 {
		return Missing
	}
	a := s.agents[0]
	s.settings.Certificate, s.settings.Format = a.Settings.Certificate, a.Settings.Format
	s.settings.Program = a.Settings.Program
	if program, err := binary.For(s.architecture); err == nil { // otherwise, this provider has no agent to put in its place
		s.settings.Program = program.Digest
	}
	switch {
	case !a.Running():
		return Stopped
	case len(s.agents) > 1, a.Config[app.KeyPhase] != string(app.Active), !slices.Contains(trusted, a.Settings.Certificate),
		text(a.Settings) != text(s.settings):
		return Outdated
	}
	return Running
}

// Apply replaces each agent, one after the other, because the first one may create the repository. Errors contain a *rollout.Failure.
func (b Backup) Apply(ctx context.Context, isNew bool) (instances []string, warnings app.Warnings, err error) {
	locked, ctx, release, err := b.Engine.LockOwner(ctx, "backup."+b.Settings.Name) // creates the project of the locks, which a certificate must find
	if err != nil {
		return nil, nil, err
	}
	defer release()
	b.Engine = locked
	sites, err := b.checkedSites(ctx, isNew)
	if err != nil {
		return nil, nil, b.failure("start its agent", err)
	}
	defer func() {
		warnings = append(warnings, notDistrusted(distrustUnused(ctx, b.Engine, app.KeyAgent, sites...))...)
	}()
	for _, s := range sites {
		instances = append(instances, s.settings.Instance)
		if err := b.checkFolder(ctx, s); err != nil {
			return nil, warnings, err
		}
		want, err := b.prepare(ctx, s)
		if err != nil {
			return nil, warnings, b.failure("start its agent "+s.settings.Instance, err)
		}
		result, err := b.Engine.Apply(ctx, want)
		warnings = append(warnings, slices.DeleteFunc(result.Warnings, func(w app.Warning) bool { return w.OfImage })...)
		if f := (*rollout.Failure)(nil); errors.As(err, &f) && f.Output != "" {
			f.Checks, f.Advice = "", "Check repository and secrets_wo, and apply again."
		}
		if err != nil {
			return nil, warnings, err
		}
	}
	return instances, warnings, nil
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
	nodes, err := fleet.Read(ctx, b.Engine.Incus)
	if at := slices.IndexFunc(nodes.Nodes, func(node fleet.Node) bool { return !node.Online() }); at >= 0 {
		err = fmt.Errorf("%w: the agent on node %s would go on. Bring the node back, or remove it from the cluster", inventory.ErrOffline, nodes.Nodes[at].Name)
	}
	if err != nil {
		return b.failure("delete its agent", err)
	}
	sites, err := b.sites(ctx)
	for _, s := range sites {
		for _, a := range s.agents {
			if err == nil {
				err = b.retire(ctx, a)
			}
		}
		if err == nil && len(s.agents) > 0 {
			if _, err := b.Engine.Destroy(ctx, s.settings.Instance, inventory.App{}); err != nil {
				return err
			}
		}
	}
	if err = cmp.Or(err, distrustUnused(ctx, b.Engine, app.KeyAgent, sites...)); err != nil {
		return b.failure("delete its agent", err)
	}
	return nil
}

// retire stops an agent, and cleans up after its backups and restores.
func (b Backup) retire(ctx context.Context, a backup.Agent) error {
	ctx, stop := retry.Detached(ctx, retry.OperationLimit)
	defer stop()
	a, err := b.stop(ctx, a)
	if err != nil {
		return err
	}
	attached := func(name string) bool { return volume.IsPartial(name) && a.Devices[name] != nil }
	return errors.Join(a.Tidy(ctx), a.Points.Volumes.DiscardNamed(ctx, attached))
}

func (b Backup) failure(doing string, cause error) error {
	return &rollout.Failure{Kind: cause, App: b.Settings.Name, Doing: doing, Cause: cause}
}
