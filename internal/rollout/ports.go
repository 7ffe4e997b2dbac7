package rollout

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// newPublisher returns the Publisher of one apply. staying has the key of each replica that the App has afterwards.
func (s *scope) newPublisher(seen inventory.App, ports []app.Published, staying map[string]string) *publish.Publisher {
	env := publish.Env{Incus: s.Incus, Instances: s.instances, Reader: s.reader(), Log: s.log}
	return publish.New(env, seen, ports, func(key string) bool { return staying[key] != "" })
}

// tryPorts refuses ports that a process of the server has, before any instance is changed.
func (s *scope) tryPorts(ctx context.Context) error {
	if err := s.router.ProbePorts(ctx); err != nil {
		return s.unchangedFailure(nil, "publish the ports", err)
	}
	return nil
}

// tryPortsInToolbox is tryPorts for the new services of a stack, which have no instance to try them with. If the toolbox fails, the check
// happens when the ports open, and the services start without them.
func (g *group) tryPortsInToolbox(ctx context.Context) error {
	byNode := map[string][]newInstance{}
	for _, n := range g.newInstances() {
		if a := n.run.want.App; a.IsService() && len(a.Ports) > 0 && n.rep.Current == nil {
			byNode[n.rep.node] = append(byNode[n.rep.node], n)
		}
	}

	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		first := byNode[node][0]
		var refusal error
		at := toolboxHost(first.run.site, first.run.want.App, first.rep.want.Spec, node)
		err := toolbox.Use(ctx, first.run.instances, at, func(tools *toolbox.Toolbox) error {
			for _, n := range byNode[node] {
				_, devices := n.run.site.Expand(n.rep.want.Spec)
				subject := publish.Backend{App: n.run.appName, Node: node, IsService: true, Devices: devices}
				err := n.run.router.ProbePortsIn(ctx, tools.Name(), subject, n.run.seen.Project)
				if errors.Is(err, inventory.ErrRefused) {
					refusal = n.run.unchangedFailure(nil, "publish the ports", err)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if refusal != nil {
			return refusal
		}
		if err != nil {
			first.run.log(ctx, "could not try the ports", map[string]any{"error": err.Error()})
		}
	}
	return nil
}
