package container

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

const hostsPath = "/etc/homelab-ops/hosts"

// hostsMount covers the /etc/hosts that Incus mounts after all devices.
var hostsMount = "lxc.mount.entry = " + strings.TrimPrefix(hostsPath, "/") + " etc/hosts none bind,relative 0 0"

// Files returns the files that a new container needs besides those of its spec. The instance may have any of the names.
func (s *Setup) Files(spec renderer.Spec, names ...string) []renderer.File {
	if s == nil || len(spec.Container.Hosts) == 0 {
		return nil
	}
	lines := []string{"127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost ip6-loopback"}
	for _, host := range spec.Container.Hosts {
		if host.Address == renderer.HostGateway {
			host.Address = s.networks.gateway
		}
		lines = append(lines, host.Address+"\t"+host.Name)
	}
	lines = append(lines, "127.0.1.1\t"+strings.Join(slices.Compact(names), " "),
		"fe00::0\tip6-localnet", "ff00::0\tip6-mcastprefix", "ff02::1\tip6-allnodes", "ff02::2\tip6-allrouters")
	return []renderer.File{{Path: hostsPath, Content: strings.Join(lines, "\n") + "\n"}}
}
