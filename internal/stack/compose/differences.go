package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Difference describes a way in which a service behaves differently than in Docker, even though its keys are honoured.
type Difference struct {
	Name string
	Text string // shown in the manual and, unless the difference is Common, in the plan

	affects func(Service, types.ServiceConfig) bool // reports whether a service is affected; nil if the difference is Common
}

// Common reports whether the difference applies to almost every stack. Such a difference appears only in the manual and not in plans, because users
// can't avoid it by changing their files.
func (d Difference) Common() bool { return d.affects == nil }

// Differences lists all differences that `make test-docker` finds. The manual's reference of Compose keys explains their reasons.
var Differences = []Difference{
	{"terminal", "The output is a terminal, so a program may print colours.", nil},
	{"capabilities", "Without cap_drop, root has all capabilities, but only inside its container.", nil},
	{"identity", "There are further variables.", nil},
	{"run", "With read_only, a /run that is empty in the image is a tmpfs.", nil},
	{"update", "An update that can touch data also restarts the other services with data, except PostgreSQL.", nil},
	{"file capabilities", "Programs lose the capabilities that the image has given them with setcap.", nil},
	{
		"owner", "A relative folder, and a new volume at a path that the image lacks, belong to the service's user. " +
			"If they start empty, they may be writable for all.",
		nil,
	},
	{"ipv6", "To a service, a client on IPv6 has the service's own address. Port 53, DHCP and ranges of more than 256 ports are only on IPv4.", nil},
	{
		"host", "It has its own address on the home network, not the server's. Its localhost reaches only the ports that its stack publishes.",
		func(_ Service, c types.ServiceConfig) bool { return c.NetworkMode == "host" },
	},
	{
		"none", "It has an address on an internal network of its own, where only the server's DNS and DHCP answer.",
		func(_ Service, c types.ServiceConfig) bool { return c.NetworkMode == "none" },
	},
	{
		"follows", "When the service whose network it shares has restarted, it restarts too. Without a restart policy, it is killed for that.",
		func(s Service, _ types.ServiceConfig) bool {
			return s.App.Container.Options.Network.JoinedInstance != ""
		},
	},
	{
		"setuid", "With cap_drop and a user other than root, a setuid program can still get SETUID, SETGID and SETPCAP, unless you set no-new-privileges.",
		func(s Service, _ types.ServiceConfig) bool { return s.App.Container.Options.DroppedCaps != 0 }, // it drops any capability
	},
	{
		"unmapped", "In the server's /, /dev, /proc and /sys, files may belong to user 65534, and mounts below them are missing.",
		hasSystemPath,
	},
	{
		"mode", "configs and secrets have the mode and uid that you write, also from a file. The defaults are 0644 and root.",
		func(_ Service, c types.ServiceConfig) bool { return len(c.Configs)+len(c.Secrets) > 0 },
	},
	{
		"tmpfs", "A tmpfs allows programs to run, and its mode defaults to 1777.",
		func(s Service, _ types.ServiceConfig) bool {
			// Skip the tmpfs mounts that stand in for shm_size, or for the mount point of a network share.
			return slices.ContainsFunc(s.App.Tmpfs, func(t renderer.Tmpfs) bool { return t.Path != renderer.SharedMemoryPath && !isShareAt(s.App, t.Path) })
		},
	},
	{
		"volumes_from", "volumes_from with :ro is read-only.",
		func(_ Service, c types.ServiceConfig) bool {
			return strings.Contains(strings.Join(c.VolumesFrom, " "), ":ro")
		},
	},
	{
		"domainname", "domainname is part of the host name.",
		func(_ Service, c types.ServiceConfig) bool { return c.DomainName != "" && c.Hostname != "" },
	},
	{
		"networks", "A service has one address for all its networks. Broadcasts reach only the stack's services with the same networks.",
		func(s Service, _ types.ServiceConfig) bool { return len(s.Segment.Networks) > 1 },
	},
	{
		"internal", "ports are also published from an internal network.",
		func(s Service, _ types.ServiceConfig) bool { return s.Segment.Internal && len(s.App.Ports) > 0 },
	},
	{
		"replica ports", "On each node, a published port reaches only one replica. To use all replicas, put a proxy in front.",
		func(s Service, _ types.ServiceConfig) bool { return s.App.Replicas > 1 && len(s.App.Ports) > 0 },
	},
	{
		"on-failure", "on-failure has no limit. A service that may exit successfully runs under an init. " +
			"With ports, a healthcheck or its own init, a service also restarts after a successful exit.",
		func(_ Service, c types.ServiceConfig) bool {
			return strings.HasPrefix(c.Restart, "on-failure") ||
				(c.Deploy != nil && c.Deploy.RestartPolicy != nil && c.Deploy.RestartPolicy.Condition == "on-failure")
		},
	},
}

// hasSystemPath reports whether the service mounts the server's /, or a path in /dev, /proc or /sys. All other mounts of server paths are listed
// in App.HostPaths (see addHostPath), so it looks for a mount that is missing there.
func hasSystemPath(s Service, _ types.ServiceConfig) bool {
	for name, device := range s.App.Devices {
		if _, isListed := s.App.HostPaths[name]; app.IsHostPath(device) && !isListed {
			return true
		}
	}
	return false
}

// differenceNotes returns a note for each difference that is not Common and affects at least one of the services.
func (r *reader) differenceNotes(services []Service) (all app.Warnings) {
	for _, d := range Differences {
		var names []string
		for _, s := range services {
			if !d.Common() && d.affects(s, r.project.Services[s.Name]) {
				names = append(names, s.Name)
			}
		}
		if len(names) > 0 {
			all = append(all, differenceNote(names, "%s", d.Text))
		}
	}
	return all
}
