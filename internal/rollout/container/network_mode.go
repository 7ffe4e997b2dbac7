package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// This file implements Compose's network_mode and macvlan networks (see launcher.Network). A service can share the network namespace of another service
// (Network.JoinedInstance), offer its own namespace to others (Network.Lends), or have a second interface on the server's LAN (Network.LAN).
// Network.NeedsSetup reports whether the launcher has to set up any such network for a service.

// networkModeProblems returns the reasons why a container can't have the network mode that its spec asks for.
func networkModeProblems(target site.Site, spec renderer.Spec) (all []inventory.Problem) {
	network := spec.Container.Options.Network
	refuse := func(format string, args ...any) {
		all = append(all, inventory.Problem{Err: fmt.Errorf(format, args...)})
	}

	if network.NeedsSetup() && !AllowsLowLevel(target) {
		refuse("%s, which network_mode and macvlan networks need: %s", lowLevelForbiddenText(target), lowLevelHint)
	}

	devices := expandedDevices(target, spec)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		if network.JoinedInstance != "" && name != "eth0" && devices[name]["type"] == "nic" {
			refuse(`it has the network of %s, so it can't have the device %q. Set devices = { %[2]q = { type = "none" } } in its overrides`,
				network.JoinedInstance, name)
		}
	}
	return all
}

// addNetworkModeSettings adds the settings that the launcher needs for the container's network mode.
func (s *Setup) addNetworkModeSettings(spec renderer.Spec, settings *launcher.Settings) {
	network := settings.Network
	if network.LAN != nil { // a macvlan interface can't reach the server's own addresses, so the launcher routes them through the bridge
		settings.BridgeAddress = s.networks.gateway
		settings.ServerAddrs = s.serverAddresses
	}
	// If the container joins another service's network, and automatic restarts are not turned off, the launcher may have to restart the program. To do
	// that cleanly, it must know how to stop it.
	if network.JoinedInstance != "" && s.Site.Boot.Restart(spec) != "false" {
		settings.StopSignal = s.stopSignal(spec)
		settings.StopSeconds = int(cmp.Or(s.App.Lifecycle.StopTimeout, retry.StopTimeout).Seconds())
	}

	// If the services that share this container's network wait until it is healthy, the launcher needs the health check's command.
	switch appCheck, image := s.App.Health, s.Image.Config; {
	case network.Lends != launcher.LendsWhenHealthy:
	case appCheck != nil && appCheck.Exec != nil:
		settings.JoinCheck = s.App.Reveal(appCheck.Exec.Command...)
	case image != nil && image.Health != nil && !s.App.IgnoresImageCheck:
		settings.JoinCheck = image.Health.Command
	}
}

// checkNetworkMode returns an error if the network mode needs the launcher or the image's health check, and that is unavailable.
func (s *Setup) checkNetworkMode(spec renderer.Spec) error {
	network := spec.Container.Options.Network
	if why := s.whyNoLauncher(spec); why != "" && network.NeedsSetup() {
		return fmt.Errorf("network_mode and macvlan networks need the launcher, but %s", why)
	}
	hasCommand := s.App.Health != nil && s.App.Health.Exec != nil
	isImageCheckUnknown := s.Image.Config == nil
	if network.Lends == launcher.LendsWhenHealthy && isImageCheckUnknown && !hasCommand {
		return errors.New("the services on its network wait for its health check, but the registry doesn't tell that of the image. Apply again later")
	}
	return nil
}

// sharedNetworkLines returns the raw.lxc lines that start a container in the network namespace of another container.
//
// The container keeps its own user namespace, because LXC 6.0.4 would otherwise leave its root disk unmapped. As a result, it may neither change the
// network's sysctls nor mount a sysfs for the network, so it gets parts of the server's /sys instead. The whole of /sys would expose the cgroups of
// other containers. The start-host hook is cleared because it would start a second DHCP client. In LXC, an empty value clears a key's earlier values.
func (s *Setup) sharedNetworkLines(spec renderer.Spec) []string {
	name := spec.Container.Options.Network.JoinedInstance
	if name == "" {
		return nil
	}
	if project := s.Site.Project; project != "" && project != "default" {
		name = project + "_" + name // the container's name in LXC
	}

	lines := []string{
		"lxc.namespace.share.net = " + name, "lxc.hook.start-host =",
		"lxc.sysctl.net.ipv4.ping_group_range =", "lxc.sysctl.net.ipv4.ip_unprivileged_port_start =",
		"lxc.mount.auto =", "lxc.mount.auto = proc:rw cgroup:rw:force",
		"lxc.mount.entry = none sys tmpfs mode=755,create=dir 0 0", "lxc.mount.entry = none sys/fs/cgroup tmpfs mode=755,create=dir 0 0",
	}
	for _, part := range []string{"block", "bus", "class", "dev", "devices", "fs/btrfs", "kernel", "module"} {
		lines = append(lines, fmt.Sprintf("lxc.mount.entry = /sys/%s sys/%[1]s none rbind,ro,create=dir,optional 0 0", part))
	}
	return lines
}

// shouldBridgeLAN reports whether the macvlan device on the LAN should become a bridged device, because its parent is a bridge. The server can
// reach a bridged device, but not a macvlan device. A service that publishes ports keeps macvlan, because Incus 7.0 could choose the bridged device as the
// NAT target for these ports.
func shouldBridgeLAN(ctx context.Context, server Incus, spec renderer.Spec) bool {
	lan := spec.Container.Options.Network.LAN
	device := spec.Devices[launcher.LANDevice]
	isPlainMacvlan := device["nictype"] == "macvlan" && device["vlan"]+device["mode"] == ""
	if lan == nil || lan.Publishes || !isPlainMacvlan {
		return false
	}
	parent, err := server.GetNetwork(ctx, device["parent"])
	return err == nil && parent.Type == "bridge" // after an error, keep macvlan, which works on any parent
}

// readServerAddresses returns the IPv4 addresses of the node that will run the first new instance, except those on Incus's own bridges. The result is
// limited to the addresses that the client has permission to see.
func (s *Setup) readServerAddresses(ctx context.Context, instances *instance.Client) (all []string) {
	node := ""
	if s.Site.Mode == fleet.Cluster {
		node = s.firstTask.Replica.Node
	}
	addresses, err := instances.Incus.UseTarget(node).GetHostAddresses(ctx, app.BridgePrefix)
	if err != nil {
		instances.Log(ctx, "could not read the addresses of the server", map[string]any{"error": err.Error()})
	}

	for _, a := range addresses {
		if a.Address.Is4() && !a.Managed {
			all = append(all, a.Address.String())
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// bridgeLANDevice turns the macvlan device on the LAN into a bridged device, if shouldBridgeLAN has decided so (s.bridgesLAN).
func (s *Setup) bridgeLANDevice(devices map[string]map[string]string) {
	if device := devices[launcher.LANDevice]; s.bridgesLAN && device != nil {
		devices[launcher.LANDevice] = app.AdaptDevice(device, map[string]string{"nictype": "bridged"})
	}
}
