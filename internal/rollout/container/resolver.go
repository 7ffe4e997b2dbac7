package container

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// usesDockerDNS reports whether a new container gets a name server at Docker's address 127.0.0.11, which the launcher provides. A service that
// configures its own name servers keeps them, because the launcher could forward to only one of them.
func (s *Setup) usesDockerDNS(spec renderer.Spec) bool {
	return s.App.IsService() && configValue(s.Site, spec, "oci.dns.nameservers") == ""
}

// readFormerDNS returns the bridge addresses that earlier instances of a service used as their name server, under provider releases that didn't
// offer 127.0.0.11 yet. The software may have stored such an address, so the launcher keeps it working.
func readFormerDNS(ctx context.Context, server Incus, tasks []plan.Task) ([]netip.Addr, error) {
	var all []netip.Addr
	for _, t := range tasks {
		if t.Current == nil {
			continue
		}
		settings, _ := launcher.Parse(t.Current.Config[launcher.Key])
		all = append(all, settings.FormerDNS...) // the addresses that the current instance has inherited in this way
		bridge := inventory.ManagedNetwork(t.Current.Devices)
		if settings.DockerDNS || bridge == "" { // the instance itself doesn't use a bridge as its name server
			continue
		}

		network, err := server.GetNetwork(ctx, bridge)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("could not read network %s: %w", bridge, err)
		}
		if gateway, err := netip.ParsePrefix(network.Config["ipv4.address"]); err == nil {
			all = append(all, gateway.Addr())
		}
	}

	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all), nil
}
