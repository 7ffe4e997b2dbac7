package compose

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file implements network_mode: service:NAME, with which a service joins the network namespace of another service, typically a VPN client. The
// service that owns the namespace is called the lender. The joining services have no network device of their own, and must restart when the lender
// does.

// resolveContainerNetworkModes rewrites network_mode: container:NAME to service:NAME if the container belongs to a service of the stack, and adds a dependency
// on that service.
func (r *reader) resolveContainerNetworkModes() {
	services := asMap(r.rawProject["services"])
	for _, value := range services {
		service := asMap(value)
		mode, _ := service["network_mode"].(string)
		container, named := strings.CutPrefix(mode, types.ContainerPrefix)
		for name, other := range services {
			isTarget := named && (asMap(other)["container_name"] == container || r.Name+"-"+name+"-1" == container)
			if !isTarget {
				continue
			}
			service["network_mode"] = types.ServicePrefix + name
			needs := map[string]any{name: map[string]any{"condition": types.ServiceConditionStarted, "required": true}}
			maps.Copy(needs, asMap(service["depends_on"]))
			service["depends_on"] = needs
		}
	}
}

// networkOwner returns the lender of the named service, or the service itself if it joins no other. The recursion ends because buildProject has
// rejected cycles.
func (r *reader) networkOwner(name string) string {
	if other, joins := strings.CutPrefix(r.project.Services[name].NetworkMode, types.ServicePrefix); joins {
		return r.networkOwner(other)
	}
	return name
}

// networkPeers returns the other services that use the same network namespace as the named service.
func (r *reader) networkPeers(name string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.project.Services)), func(other string) bool {
		return other == name || r.networkOwner(other) != r.networkOwner(name)
	})
}

// mayBeVPN reports whether a service has the privileges to reconfigure its network, as a VPN client does.
func mayBeVPN(config types.ServiceConfig) bool {
	administers := func(name string) bool {
		return slices.Contains([]string{"NET_ADMIN", "ALL"}, strings.TrimPrefix(strings.ToUpper(name), "CAP_"))
	}
	isTun := func(d types.DeviceMapping) bool { return d.Source == "/dev/net/tun" }
	return config.Privileged || slices.ContainsFunc(config.CapAdd, administers) || slices.ContainsFunc(config.Devices, isTun)
}

// sharingMode returns whether the services that join lender's network may start at once, or only when lender is healthy. The mode matters for
// starts outside an apply, such as after a reboot. An apply waits for the lender's health check in either mode.
func (r *reader) sharingMode(lender string) launcher.NetworkSharing {
	awaits := func(other string) bool {
		return r.project.Services[other].DependsOn[lender].Condition == types.ServiceConditionHealthy
	}
	if mayBeVPN(r.project.Services[lender]) || slices.ContainsFunc(r.networkPeers(lender), awaits) {
		return launcher.LendsWhenHealthy
	}
	return launcher.LendsAtOnce
}

// sharingDevice is the name of the Incus proxy device through which a joining service learns that its lender is up again.
const sharingDevice = "shared-network"

// readNetworkSharing configures a service that lends its network namespace or joins that of another service. Their launchers (the provider's entry
// point in each container) communicate through two proxy devices, which meet at an abstract Unix socket on the server.
func (c *converter) readNetworkSharing() {
	name := c.config.Name
	if len(c.networkPeers(name)) == 0 && c.networkOwner(name) == name {
		return
	}

	lender := c.networkOwner(name)
	switch {
	case c.UsesOverlay:
		c.reject("network_mode", "services on an overlay can't share a network. Remove uplink")
	case c.App.Replicas > 1, c.Deploy.Global:
		c.reject("network_mode", "several replicas can't share a network with another service. Run one replica")
	case c.project.Services[lender].Name == "": // the lender is not among the running services
		c.rejectIgnorable("network_mode", "network_mode", "it needs the network of "+lender+", which doesn't run. Enable that service")
	}

	network := &c.App.Container.Options.Network
	serverSocket := "unix:@homelabops/" + digest(cmp.Or(c.Project, "default"), AppName(c.stackName, lender))
	if lender == name {
		network.Lends = c.sharingMode(name)
		c.App.Devices[sharingDevice] = map[string]string{"type": "proxy", "listen": serverSocket, "connect": "unix:" + launcher.LenderSocket}
		c.Keys["shared network"] = digest(network.Lends) // a plan detects changes by comparing c.Keys
		// Don't use the published port as the health check: it may belong to a joining service, which only starts after the lender.
		c.firstTCPPort = 0
		return
	}

	// The service joins another network namespace, so it can't have network settings of its own.
	for _, key := range []string{"ports", "hostname", "dns", "extra_hosts", "links", "mac_address"} {
		if c.rawKeys[key] != nil {
			c.reject(key, "it has the network of %s, so it can't have %s, as in Docker. Move that key to %[1]s", lender, key)
		}
	}
	for key := range c.App.Config {
		if setting, is := strings.CutPrefix(key, "linux.sysctl.net."); is {
			c.noteIgnored("sysctls net."+setting, "move it to "+lender)
			delete(c.App.Config, key)
		}
	}
	if mayBeVPN(c.config) {
		c.noteIgnored("NET_ADMIN", "only "+lender+" can change the shared network")
	}

	network.JoinedInstance = AppName(c.stackName, lender)
	network.LenderProxy = "@homelabops/lender/" + c.App.Name // the socket inside this instance at which its launcher reaches the lender's
	c.App.Devices[sharingDevice] = map[string]string{"type": "proxy", "bind": "instance", "listen": "unix:" + network.LenderProxy, "connect": serverSocket}
	c.App.Devices["eth0"] = map[string]string{"type": "none"}
}

// LacksTunnelCheck reports whether other services wait for this service's network, such as a VPN tunnel, although the service has no health check that shows
// when the network is ready.
func (s Service) LacksTunnelCheck(image Image) bool {
	ownCheck := s.App.Health != nil && s.App.Health.Exec != nil
	return s.App.Container.Options.Network.Lends == launcher.LendsWhenHealthy && !ownCheck && (s.isCheckDisabled || !image.HasHealthCheck)
}

// noteGluetunFirewall warns if the firewall of the VPN client Gluetun would block traffic to services on other bridges, and suggests the setting that
// allows the traffic.
func (r *reader) noteGluetunFirewall(services []Service) {
	const variable = "FIREWALL_OUTBOUND_SUBNETS"
	for _, s := range services {
		if !strings.Contains(s.App.Image, "gluetun") || coversBridges(s.App.Environment[variable]) {
			continue
		}

		isElsewhere := func(other Service) bool { return other.Segment.Index != s.Segment.Index } // on another bridge
		if slices.ContainsFunc(r.networksOf(s.Name), r.isSharedNetwork) || slices.ContainsFunc(services, isElsewhere) {
			r.notes.Add(differenceNote([]string{s.Name}, "its firewall lets only its own subnet bypass the tunnel, but its neighbours are in several. "+
				"To reach them, set %s: %q in its environment.",
				variable, strings.TrimPrefix(s.App.Environment[variable]+","+app.BridgeRange.String(), ",")))
		}
	}
}

// coversBridges reports whether one of the comma-separated subnets in list contains all of app.BridgeRange, the address range for bridges.
func coversBridges(list string) bool {
	for text := range strings.SplitSeq(list, ",") {
		subnet, _ := netip.ParsePrefix(strings.TrimSpace(text))
		if subnet.Contains(app.BridgeRange.Addr()) && subnet.Bits() <= app.BridgeRange.Bits() {
			return true
		}
	}
	return false
}
