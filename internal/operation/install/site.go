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
	Outdated = "outdated" // it is of another build of the provider, it can't reach the server any more, or its update was interrupted
)

// site is the place of one agent.
type site struct {
	settings           backup.Settings
	node, architecture string
	agents             backup.Agents // several after an interrupted update
}

// sitesOnNodes returns a site for each node that is online. prefix begins the names of new instances.
func sitesOnNodes(ctx context.Context, e *rollout.Engine, prefix string, settings backup.Settings, agents backup.Agents) (all []site, err error) {
	nodes, err := fleet.Read(ctx, e.Incus.UseTarget(""))
	if err != nil {
		return nil, err
	}

	for _, node := range slices.DeleteFunc(nodes.Nodes, func(node fleet.Node) bool { return !node.Online() }) {
		s := site{settings: settings, architecture: node.Architecture}
		if nodes.Mode == fleet.Cluster {
			s.node = node.Name
		}
		s.agents = slices.DeleteFunc(slices.Clone(agents), func(a backup.Agent) bool { return a.Node() != s.node })
		s.settings.Instance = app.StableName(prefix, s.node == "", s.node)
		if len(s.agents) > 0 {
			s.settings.Instance = s.agents[0].Settings.Instance // the server may have become a cluster since
		}
		if err := s.locate(ctx, e); err != nil {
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

// checkOnline returns inventory.ErrOffline if a node may have an agent that can't be deleted now.
func checkOnline(ctx context.Context, e *rollout.Engine) error {
	nodes, err := fleet.Read(ctx, e.Incus)
	if at := slices.IndexFunc(nodes.Nodes, func(node fleet.Node) bool { return !node.Online() }); at >= 0 {
		return fmt.Errorf("%w: the agent on node %s would go on. Bring the node back, or remove it from the cluster",
			inventory.ErrOffline, nodes.Nodes[at].Name)
	}
	return err
}
