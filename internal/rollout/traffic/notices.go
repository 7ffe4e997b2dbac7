package traffic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// DowntimeWarnings returns a downtime warning if other Apps depend on an App. The plan of a stack already names its own services that stop.
func (u *Upstreams) DowntimeWarnings(ctx context.Context, a renderer.App, project inventory.Project) ([]inventory.Problem, error) {
	d, err := u.dependencies(ctx)
	isOfSameStack := func(other string) bool {
		return a.IsService() && slices.ContainsFunc(project.OfApp(other), func(raw incus.Instance) bool { return raw.Config[app.KeyStack] == a.Owner })
	}
	users := slices.DeleteFunc(slices.Collect(maps.Keys(d.users(a.Name))), isOfSameStack)
	if err != nil || len(users) == 0 {
		return nil, err
	}
	return []inventory.Problem{{
		WarningTitle: "Other Apps are affected",
		Kind:         app.RoutineNotice,
		Err:          fmt.Errorf("this update causes downtime. The following Apps depend on this App and will lose their connections: %s", inventory.Joined(users)),
	}}, nil
}

// NameWarnings returns a notice for each upstream that an App can't reach by name. network is the App's managed network, or empty.
func (u *Upstreams) NameWarnings(ctx context.Context, networks Networks, a renderer.App, network string) ([]inventory.Problem, error) {
	resolves, err := hasDNS(ctx, networks, network)
	if err != nil {
		return nil, err
	}
	d, err := u.dependencies(ctx)
	if err != nil {
		return nil, err
	}
	var all []inventory.Problem
	for _, name := range a.Named() {
		notice := func(format string, args ...any) {
			all = append(all, inventory.Problem{
				WarningTitle: "Upstream not reachable by name", Err: fmt.Errorf("the name %q may not resolve, because %s", name, fmt.Sprintf(format, args...)),
			})
		}
		switch upstream, exists := d.apps[name]; {
		case exists && !upstream.stable:
			notice("the instances of that App get new names with each update. Set stable_name = true on it if it is stateless, or connect to its endpoint. " +
				"For clients on the same bridge, an endpoint without VRRP works only if the Incus server has the sysctl net.bridge.bridge-nf-call-iptables=1")
		case !resolves:
			notice("Incus provides no DNS on this App's network. Use a managed bridge, a static address, or your own DNS server")
		case exists && upstream.network != network:
			notice("that App is not on network %q. Use the same network for both Apps, or connect to a static address", network)
		}
	}
	return all, nil
}

// hasDNS reports whether Incus resolves the names of instances on a network. It returns true if the network doesn't exist yet.
func hasDNS(ctx context.Context, networks Networks, name string) (bool, error) {
	if name == "" {
		return false, nil
	}
	n, err := networks.GetNetwork(ctx, name)
	if errors.Is(err, incus.ErrNotFound) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	hasAddress := n.Config["ipv4.address"] != "none" || n.Config["ipv6.address"] != "none"
	return n.Managed && (n.Type == "bridge" || n.Type == "ovn") && hasAddress && n.Config["dns.mode"] != "none", nil
}
