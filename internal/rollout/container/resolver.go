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

// usesDockerDNS reports whether a new container gets Docker's name server. A service with servers of its own keeps them, since the launcher could
// forward to only one.
func (s *Setup) usesDockerDNS(spec renderer.Spec) bool {
	return s.App.IsService() && configured(s.Site, spec, "oci.dns.nameservers") == ""
}

// readFormerDNS returns the addresses of bridges that earlier instances of a service have had as their name server.
func readFormerDNS(ctx context.Context, server Incus, tasks []plan.Task) ([]netip.Addr, error) {
	var all []netip.Addr
	for _, t := range tasks {
		if t.Current == nil {
			continue
		}
		settings, _ := launcher.Parse(t.Current.Config[launcher.Key])
		all = append(all, settings.FormerDNS...)
		bridge := inventory.ManagedNetwork(t.Current.Devices)
		if settings.DockerDNS || bridge == "" {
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
