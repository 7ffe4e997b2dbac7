package rollout

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// unheldClientProblems refuses an update whose rollback could remove the writes of clients that can't be held back.
func (f forecast) unheldClientProblems() []inventory.Problem {
	old := f.seen.First()
	restoresOwnData := f.plan.Strategy == plan.Recreate && f.plan.Has(plan.Replace) && len(f.want.App.Volumes) > 0 && !f.want.App.IsService()
	isAtRisk := restoresOwnData || (f.want.Stack == plan.StackRecreate && !f.staysOpen && !f.want.Stopped)
	if old == nil || !isAtRisk || !f.want.ProtectsWrites() || f.plan.RestorePoint != "" {
		return nil
	}

	clients, why := f.want.Neighbours.InNamespace, "it shares the network of the service"
	if reason := f.whyCannotHold(old); reason != "" {
		clients, why = slices.Concat(clients, f.directClients(old)), reason
	}
	if len(clients) == 0 {
		return nil
	}

	setting := "rollout = { early_clients = true }"
	if service := f.want.App.Config[app.KeyService]; service != "" {
		setting = fmt.Sprintf("overrides = { %q = { early_clients = true } }", service)
	}
	return []inventory.Problem{inventory.Refusal("%s could write to the new version before it has passed its health gate, and a rollback would "+
		"remove those writes. The provider can't hold that back, because %s. To update anyway, at best while nobody writes, set:\n\n  %s",
		joinUnique(clients), why, setting)}
}

// whyCannotHold predicts canHold before the image is known. It returns the reason why the App's instances can't hold back their clients, or "".
func (f forecast) whyCannotHold(old *inventory.Instance) string {
	switch {
	case !old.IsContainerImage():
		return old.Name + " doesn't run a container image"
	case !container.AllowsLowLevel(f.site):
		return "its project forbids low-level options"
	case !container.AllowsHold(f.site, f.plan.Rendered[old.Tags.Replica].Spec):
		return "security.guestapi is off, or raw.lxc sets the command"
	case !old.Watched && !f.plan.Has(plan.Replace):
		return old.Name + " is from an early release of the provider. Any new variable replaces it"
	}
	return ""
}

// directClients describes the known clients that reach an instance without a published port.
func (f forecast) directClients(old *inventory.Instance) []string {
	clients := slices.Concat(f.want.Neighbours.Clients, f.want.Neighbours.Tunnels)
	if _, hasFixedAddress := app.WithoutAddresses(f.want.App.Devices); hasFixedAddress && !f.want.App.IsService() {
		clients = append(clients, "clients at the fixed address of "+old.Name)
	} else if f.isOnLocalNetwork() {
		clients = append(clients, "clients on the network of "+old.Name)
	}
	if f.want.Endpoint != nil {
		clients = append(clients, "clients of the endpoint")
	}

	for _, raw := range f.seen.Project.Instances {
		name := raw.Config[app.KeyApp]
		kind, err := f.engine.Types.Get(raw.Config[app.KeyType])
		isToldToStayAway := err == nil && kind.Type().TracksReplicas() // a proxy gets only the addresses of promoted instances
		isUser := slices.Contains(slices.Collect(maps.Values(app.Uses(raw.Config))), f.appName)
		if isUser && !isToldToStayAway && !f.group.hasApp(name) && app.StackOf(raw.Config) == "" {
			clients = append(clients, fmt.Sprintf("App %q", name))
		}
	}
	return clients
}

// isOnLocalNetwork reports whether other machines reach the App's instances directly, because they aren't behind a network of Incus.
func (f forecast) isOnLocalNetwork() bool {
	devices := slices.Collect(maps.Values(f.want.App.Devices))
	for _, profile := range f.site.Profiles {
		if f.want.App.Network == "" {
			devices = slices.AppendSeq(devices, maps.Values(profile.Devices))
		}
	}
	if slices.ContainsFunc(devices, func(d map[string]string) bool { return d["type"] == "nic" && d["parent"] != "" }) {
		return true
	}
	details := f.site.NetworkDetails
	return details != nil && (!details.Managed || slices.Contains([]string{"macvlan", "physical", "sriov"}, details.Type))
}
