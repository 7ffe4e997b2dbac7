package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Outage is the loss of the node that has a stack.
type Outage struct {
	Node    string
	Offline bool // otherwise it is evacuated
}

// Outage returns nil unless the node of the services is offline or evacuated.
func (all Services) Outage() *Outage {
	for _, s := range all.Sorted() {
		for _, r := range s.Seen.Replicas {
			if instances := r.Instances(); r.Offline != "" {
				return &Outage{Node: instances[0].Node, Offline: instances[0].Unreachable}
			}
		}
	}
	return nil
}

// String says what has happened, and what the user can do.
func (o Outage) String() string {
	if !o.Offline {
		return fmt.Sprintf("its node %s is evacuated, so its services are stopped. To start them, run `incus cluster restore %[1]s`", o.Node)
	}
	return fmt.Sprintf("its node %s is offline. %s", o.Node, lostNodeAdvice(o.Node))
}

func lostNodeAdvice(node string) string {
	return fmt.Sprintf("Bring it back. If it is lost for good, run `incus cluster remove --force %s`, which gives up its volumes. "+
		"Then apply with another node, and with backup.restore = \"latest\"", node)
}

// checkNode returns an error unless the argument node says where the stack and its data are. Call it on a cluster.
func (w *Work) checkNode(nodes fleet.Fleet) error {
	node, elsewhere := w.Node, ""
	var used []string
	for _, s := range w.now.Sorted() {
		for _, i := range s.Seen.Instances() {
			used = append(used, i.Node)
		}
	}
	what := "the stack"
	if len(used) > 0 && !slices.Contains(used, node) {
		elsewhere = used[0]
	}
	for _, name := range slices.Sorted(maps.Keys(w.volumes)) {
		if at := w.volumes[name].Node; at != "" && at != node {
			what, elsewhere = "volume "+name, at
		}
	}
	switch target, exists := nodes.Node(node); {
	case slices.Contains(nodes.Offline(), elsewhere):
		return fmt.Errorf("%w: %s is on node %s, which is offline. %s", inventory.ErrRefused, what, elsewhere, lostNodeAdvice(elsewhere))
	case elsewhere != "":
		return fmt.Errorf("%w: %s is on node %s. Set node = %[3]q. To move a stack, destroy it, move its volumes with `incus storage volume move`, "+
			"and apply with the new node", inventory.ErrRefused, what, elsewhere)
	case !exists:
		return fmt.Errorf("%w: the server is a cluster. Set node to the node that runs the stack, one of %s", inventory.ErrRefused, nodes.Names())
	case !target.Online():
		return fmt.Errorf("%w: its node %s is %s. Bring it back, and apply again", inventory.ErrRefused, node, target.Status)
	}
	return nil
}

// checkOfflineNodes refuses a change that needs another network or firewall while any node is offline.
func (w *Work) checkOfflineNodes(ctx context.Context, nodes fleet.Fleet) error {
	if len(nodes.Offline()) == 0 {
		return nil
	}
	same, err := w.Network.Matches(ctx, w.engine.Incus, w.Deployment.Layout)
	if err != nil || (same && !slices.ContainsFunc(w.Deployment.Services, w.changesFirewall)) {
		return err
	}
	return NetworkIsFixed(nodes, "the services, their networks or their published ports change")
}

// changesFirewall reports whether a request opens or closes a port of its service for other machines.
func (w *Work) changesFirewall(want plan.Request) bool {
	var present []app.Published
	if now := w.now[want.App.Name]; now != nil && now.Seen.First() != nil {
		present = app.PortsOf(now.Seen.First().Config)
	}
	return !maps.Equal(openPorts(present), openPorts(want.App.Ports))
}

func openPorts(ports []app.Published) map[string]bool {
	open := map[string]bool{}
	for _, p := range ports {
		if !p.Address.IsLoopback() {
			open[p.Protocol+"/"+p.TargetText()] = true
		}
	}
	return open
}

// NetworkIsFixed returns inventory.ErrRefused if a node is offline. why says what needs a change of the stack's network.
func NetworkIsFixed(nodes fleet.Fleet, why string) error {
	if len(nodes.Offline()) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s, but Incus changes no network while a node is offline: %s. Bring the node back, or remove it from the cluster",
		inventory.ErrRefused, why, inventory.Joined(nodes.Offline()))
}
