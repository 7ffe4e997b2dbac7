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

// modeProblems returns why a container can't have its launcher.Network.
func modeProblems(where site.Site, spec renderer.Spec) (all []inventory.Problem) {
	n := spec.Container.Options.Network
	refuse := func(format string, args ...any) {
		all = append(all, inventory.Problem{Err: fmt.Errorf(format, args...)})
	}
	if n.Special() && !AllowsLowLevel(where) {
		refuse("%s, which network_mode and macvlan networks need: %s", forbidsLowLevel(where), allowLowLevel)
	}
	devices := devicesOf(where, spec)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		if n.Joins != "" && name != "eth0" && devices[name]["type"] == "nic" {
			refuse(`it has the network of %s, so it can't have the device %q. Set devices = { %[2]q = { type = "none" } } in its overrides`, n.Joins, name)
		}
	}
	return all
}

// completeMode adds what the launcher needs for its launcher.Network.
func (s *Setup) completeMode(spec renderer.Spec, l *launcher.Settings) {
	n := l.Network
	if n.LAN != nil {
		l.Bridge = s.networks.gateway
		l.Server = s.server
	}
	if n.Joins != "" && s.Site.Boot.Restart(spec) != "false" {
		l.StopSignal = s.signal(spec)
		l.StopSeconds = int(cmp.Or(s.App.Lifecycle.StopTimeout, retry.StopTimeout).Seconds())
	}
	switch own, image := s.App.Health, s.Image.Config; {
	case n.Lends != launcher.LendsWhenHealthy:
	case own != nil && own.Exec != nil:
		l.Check = s.App.Reveal(own.Exec.Command...)
	case image != nil && image.Health != nil && !s.App.IgnoresImageCheck:
		l.Check = image.Health.Command
	}
}

// checkMode returns an error if a container would start without the network that it needs.
func (s *Setup) checkMode(spec renderer.Spec) error {
	n := spec.Container.Options.Network
	if why := s.withoutLauncher(spec); why != "" && n.Special() {
		return fmt.Errorf("network_mode and macvlan networks need the launcher, but %s", why)
	}
	hasCommand := s.App.Health != nil && s.App.Health.Exec != nil
	if n.Lends == launcher.LendsWhenHealthy && s.Image.Config == nil && !hasCommand {
		return errors.New("the services on its network wait for its health check, but the registry doesn't tell that of the image. Apply again later")
	}
	return nil
}

// joinLines returns the lines of raw.lxc that start a container in the network of another. It keeps its own users, because LXC 6.0.4 would
// otherwise leave its root disk unmapped. So it may neither change that network nor mount a sysfs for it, and gets parts of the server's /sys.
// All of that would include the cgroups of other containers. The hook would start a second DHCP client.
func (s *Setup) joinLines(spec renderer.Spec) []string {
	name := spec.Container.Options.Network.Joins
	if name == "" {
		return nil
	}
	if project := s.Site.Project; project != "" && project != "default" {
		name = project + "_" + name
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

// lanIsBridge reports whether the device on the home network should be a port of its parent. Unlike with macvlan, the server then reaches it.
func lanIsBridge(ctx context.Context, server Incus, spec renderer.Spec) bool {
	lan := spec.Container.Options.Network.LAN
	device := spec.Devices[launcher.LANDevice]
	if lan == nil || lan.Publishes || device["nictype"] != "macvlan" || device["vlan"]+device["mode"] != "" {
		return false
	}
	parent, err := server.GetNetwork(ctx, device["parent"])
	return err == nil && parent.Type == "bridge" // macvlan works on any parent
}

// readServer returns the IPv4 addresses that the node of the first instance has outside Incus's bridges, as far as the client may see them.
func (s *Setup) readServer(ctx context.Context, instances *instance.Client) (all []string) {
	node := ""
	if s.Site.Mode == fleet.Cluster {
		node = s.first.Replica.Node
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

func (s *Setup) fitLAN(devices map[string]map[string]string) {
	if device := devices[launcher.LANDevice]; s.lanIsBridge && device != nil {
		devices[launcher.LANDevice] = app.Adapted(device, map[string]string{"nictype": "bridged"})
	}
}
