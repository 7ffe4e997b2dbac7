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

// With network_mode: service:NAME, a service joins the network that the other one lends.

// resolveContainers writes each network_mode that names a container of the stack as one that names its service.
func (r *reader) resolveContainers() {
	services := object(r.model["services"])
	for _, value := range services {
		service := object(value)
		mode, _ := service["network_mode"].(string)
		container, named := strings.CutPrefix(mode, types.ContainerPrefix)
		for name, other := range services {
			if !named || (object(other)["container_name"] != container && r.Name+"-"+name+"-1" != container) {
				continue
			}
			service["network_mode"] = types.ServicePrefix + name
			needs := map[string]any{name: map[string]any{"condition": types.ServiceConditionStarted, "required": true}}
			maps.Copy(needs, object(service["depends_on"]))
			service["depends_on"] = needs
		}
	}
}

// lenderOf returns the service that has the network of a service: that itself, unless it joins another. bind has refused cycles.
func (r *reader) lenderOf(name string) string {
	if other, joins := strings.CutPrefix(r.project.Services[name].NetworkMode, types.ServicePrefix); joins {
		return r.lenderOf(other)
	}
	return name
}

// sharersOf returns the other services with the same network.
func (r *reader) sharersOf(name string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.project.Services)), func(other string) bool {
		return other == name || r.lenderOf(other) != r.lenderOf(name)
	})
}

// isTunnel reports whether a service may change its network, as a VPN does.
func isTunnel(config types.ServiceConfig) bool {
	administers := func(name string) bool {
		return slices.Contains([]string{"NET_ADMIN", "ALL"}, strings.TrimPrefix(strings.ToUpper(name), "CAP_"))
	}
	isTun := func(d types.DeviceMapping) bool { return d.Source == "/dev/net/tun" }
	return config.Privileged || slices.ContainsFunc(config.CapAdd, administers) || slices.ContainsFunc(config.Devices, isTun)
}

// lending returns when the services on the network of a lender may start. An apply always waits for its check.
func (r *reader) lending(lender string) launcher.NetworkSharing {
	awaits := func(other string) bool {
		return r.project.Services[other].DependsOn[lender].Condition == types.ServiceConditionHealthy
	}
	if isTunnel(r.project.Services[lender]) || slices.ContainsFunc(r.sharersOf(lender), awaits) {
		return launcher.LendsWhenHealthy
	}
	return launcher.LendsAtOnce
}

// sharingDevice is the proxy device through which a service learns that its lender is back.
const sharingDevice = "shared-network"

func (c *converter) readSharing() {
	name := c.config.Name
	if len(c.sharersOf(name)) == 0 && c.lenderOf(name) == name {
		return
	}
	lender := c.lenderOf(name)
	switch {
	case c.Overlay:
		c.reject("network_mode", "services on an overlay can't share a network. Remove uplink")
	case c.App.Replicas > 1, c.Deploy.Global:
		c.reject("network_mode", "several replicas can't share a network with another service. Run one replica")
	case c.project.Services[lender].Name == "":
		c.rejectKey("network_mode", "network_mode", "it needs the network of "+lender+", which doesn't run. Enable that service")
	}
	network := &c.App.Container.Options.Network
	onServer := "unix:@homelabops/" + digest(cmp.Or(c.Project, "default"), AppName(c.stack, lender))
	if lender == name {
		network.Lends = c.lending(name)
		c.App.Devices[sharingDevice] = map[string]string{"type": "proxy", "listen": onServer, "connect": "unix:" + launcher.LenderSocket}
		c.Keys["shared network"] = digest(network.Lends)
		c.port = 0 // it may be that of a service that waits for this one
		return
	}
	for _, key := range []string{"ports", "hostname", "dns", "extra_hosts", "links", "mac_address"} {
		if c.written[key] != nil {
			c.reject(key, "it has the network of %s, so it can't have %s, as in Docker. Move that key to %[1]s", lender, key)
		}
	}
	for key := range c.App.Config {
		if setting, is := strings.CutPrefix(key, "linux.sysctl.net."); is {
			c.ignore("sysctls net."+setting, "move it to "+lender)
			delete(c.App.Config, key)
		}
	}
	if isTunnel(c.config) {
		c.ignore("NET_ADMIN", "only "+lender+" can change the shared network")
	}
	network.Joins = AppName(c.stack, lender)
	network.Return = "@homelabops/lender/" + c.App.Name
	c.App.Devices[sharingDevice] = map[string]string{"type": "proxy", "bind": "instance", "listen": "unix:" + network.Return, "connect": onServer}
	c.App.Devices["eth0"] = map[string]string{"type": "none"}
}

// Unguarded reports whether other services use the network of a VPN that has no check to tell them when its tunnel is up.
func (s Service) Unguarded(image Image) bool {
	ownCheck := s.App.Health != nil && s.App.Health.Exec != nil
	return s.App.Container.Options.Network.Lends == launcher.LendsWhenHealthy && !ownCheck && (s.unchecked || !image.Checked)
}

// noteTunnels gives the line with which Gluetun's firewall lets its services reach those on other bridges.
func (r *reader) noteTunnels(services []Service) {
	const variable = "FIREWALL_OUTBOUND_SUBNETS"
	for _, s := range services {
		if !strings.Contains(s.App.Image, "gluetun") || coversBridges(s.App.Environment[variable]) {
			continue
		}

		isElsewhere := func(other Service) bool { return other.Segment.Index != s.Segment.Index }
		if slices.ContainsFunc(r.networksOf(s.Name), r.shared) || slices.ContainsFunc(services, isElsewhere) {
			r.notes.Add(differs([]string{s.Name}, "its firewall lets only its own subnet bypass the tunnel, but its neighbours are in several. "+
				"To reach them, set %s: %q in its environment.",
				variable, strings.TrimPrefix(s.App.Environment[variable]+","+app.BridgeRange.String(), ",")))
		}
	}
}

// coversBridges reports whether a list of subnets has app.BridgeRange.
func coversBridges(list string) bool {
	for text := range strings.SplitSeq(list, ",") {
		subnet, _ := netip.ParsePrefix(strings.TrimSpace(text))
		if subnet.Contains(app.BridgeRange.Addr()) && subnet.Bits() <= app.BridgeRange.Bits() {
			return true
		}
	}
	return false
}
