package install

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// The states of an agent.
const (
	Running  = "running"
	Stopped  = "stopped"
	Missing  = "missing"
	Outdated = "outdated" // the agent is from another build of the provider, can no longer reach the server, or its update was interrupted
)

// placement describes where one agent runs, with its desired settings and the instances that exist for it.
type placement struct {
	settings           backup.Settings // the desired settings; monitors and Docker sockets use this type too
	node, architecture string          // node is empty on a standalone server
	existingAgents     backup.Agents   // the existing instances; more than one after an interrupted update
}

// placementsOnNodes returns a placement for each online node, and assigns the existing agents to their nodes. The names of new instances start with
// prefix.
func placementsOnNodes(ctx context.Context, e *rollout.Engine, prefix string, settings backup.Settings, agents backup.Agents) (all []placement, err error) {
	nodes, err := fleet.Read(ctx, e.Incus.UseTarget(""))
	if err != nil {
		return nil, err
	}

	for _, node := range slices.DeleteFunc(nodes.Nodes, func(node fleet.Node) bool { return !node.Online() }) {
		p := placement{settings: settings, architecture: node.Architecture}
		if nodes.Mode == fleet.Cluster {
			p.node = node.Name
		}
		p.existingAgents = slices.DeleteFunc(slices.Clone(agents), func(a backup.Agent) bool { return a.Node() != p.node })
		isStandalone := p.node == ""
		p.settings.Instance = app.StableName(prefix, isStandalone, p.node)
		if len(p.existingAgents) > 0 {
			p.settings.Instance = p.existingAgents[0].Settings.Instance // keep the name, even if the server has joined a cluster since
		}
		if err := p.readConnectionSettings(ctx, e); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// readConnectionSettings fills in the settings with which the agent connects to the Incus API.
func (p *placement) readConnectionSettings(ctx context.Context, e *rollout.Engine) error {
	client := e.Incus.UseTarget("")
	server, err := client.GetServer(ctx)
	if err != nil {
		return err
	}
	httpsAddress, err := client.UseTarget(p.node).GetHTTPSAddress(ctx)
	if err != nil {
		return err
	}

	p.settings.Format = app.Format
	p.settings.Address = localAPIAddress(httpsAddress)
	p.settings.Server = server.Environment.CertificateFingerprint
	p.settings.Project = client.Project()
	p.settings.LockProject = cmp.Or(e.Leases.Project, lease.DefaultProject)
	return nil
}

// state returns Running, Stopped, Missing or Outdated. trusted lists the fingerprints of the certificates that the server trusts.
func (p placement) state(trusted []string) string {
	if len(p.existingAgents) == 0 {
		return Missing
	}

	a := p.existingAgents[0]
	// The agent's settings are compared with the desired ones below. Copy those that must not count as a difference into p, which is a copy itself. The
	// digest of the agent's program counts only if this provider has a build for the node's architecture, because otherwise it could not replace the agent.
	p.settings.Certificate, p.settings.Format = a.Settings.Certificate, a.Settings.Format
	p.settings.ProgramDigest = a.Settings.ProgramDigest
	if program, err := binary.For(p.architecture); err == nil {
		p.settings.ProgramDigest = program.Digest
	}

	wasInterrupted := len(p.existingAgents) > 1 || a.Config[app.KeyPhase] != string(app.Active)
	switch {
	case !a.Running():
		return Stopped
	case wasInterrupted, !slices.Contains(trusted, a.Settings.Certificate), toJSON(a.Settings) != toJSON(p.settings):
		return Outdated
	}
	return Running
}

// checkAllNodesOnline returns inventory.ErrOffline if a node is not online, because an agent on that node could not be deleted.
func checkAllNodesOnline(ctx context.Context, e *rollout.Engine) error {
	nodes, err := fleet.Read(ctx, e.Incus)
	if at := slices.IndexFunc(nodes.Nodes, func(node fleet.Node) bool { return !node.Online() }); at >= 0 {
		return fmt.Errorf("%w: the agent on node %s would go on. Bring the node back, or remove it from the cluster",
			inventory.ErrOffline, nodes.Nodes[at].Name)
	}
	return err
}
