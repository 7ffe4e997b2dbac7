package container

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/project"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// This file reads what a container inherits from its target environment (site.Site): the project's restrictions, the profiles and the networks.

// AllowsLowLevel reports whether the project allows raw.lxc.
func AllowsLowLevel(target site.Site) bool {
	const isVM = false
	return !target.Rules.Restricted() || target.Rules.Config[project.LowLevelKey(isVM)] == "allow"
}

// profileValue returns the value of a configuration key in the profiles, or "" if no profile sets it.
func profileValue(target site.Site, key string) string {
	value := ""
	for _, profile := range target.Profiles { // later profiles override earlier ones
		value = cmp.Or(profile.Config[key], value)
	}
	return value
}

// configValue returns the value of a configuration key in the spec, or else in the profiles.
func configValue(target site.Site, spec renderer.Spec, key string) string {
	return cmp.Or(spec.Config[key], profileValue(target, key))
}

// expandedDevices returns the devices of the profiles, overridden by the devices of the specs.
func expandedDevices(target site.Site, specs ...renderer.Spec) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, profile := range target.Profiles {
		maps.Copy(all, profile.Devices)
	}
	for _, spec := range specs {
		maps.Copy(all, spec.Devices)
	}
	return all
}

// networks describes the managed bridges that the new containers connect to.
type networks struct {
	nicsWithoutIPv6 map[string]map[string]string // the network devices that connect to a bridge without IPv6, by name
	gateway         string                       // address of the server on the first bridge; empty if there is none
	eth0Gateway     netip.Prefix                 // the server's IPv4 address on the bridge of eth0, with its prefix length
}

// readNetworks reads the managed bridges that the NICs among devices connect to. For the gateway, a bridge's IPv4 address takes precedence.
func readNetworks(ctx context.Context, server Incus, devices map[string]map[string]string) (networks, error) {
	found := networks{nicsWithoutIPv6: map[string]map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		nic := devices[name]
		if nic["type"] != "nic" || nic["network"] == "" {
			continue
		}
		network, err := server.GetNetwork(ctx, nic["network"])
		if err != nil {
			return found, fmt.Errorf("could not read network %s: %w", nic["network"], err)
		}
		if network.Type != "bridge" {
			continue
		}
		if name == "eth0" {
			found.eth0Gateway, _ = netip.ParsePrefix(network.Config["ipv4.address"]) // may be "none"
		}
		if network.Config["ipv6.address"] == "none" {
			found.nicsWithoutIPv6[name] = nic
		}
		for _, key := range []string{"ipv4.address", "ipv6.address"} {
			if prefix, err := netip.ParsePrefix(network.Config[key]); err == nil {
				found.gateway = cmp.Or(found.gateway, prefix.Addr().String())
			}
		}
	}
	return found, nil
}
