package inventory

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// HiddenServices returns listing.Listing.WhyHidden for each service that has one of the instances, and that Docker's socket hides.
func HiddenServices(instances []incus.Instance) (all []string) {
	for _, raw := range instances {
		if l, _ := listing.Of(raw.Config); l.Hidden {
			all = append(all, l.WhyHidden("service "+raw.Config[app.KeyService]+" of stack "+app.OwnerOf(raw.Config)))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// LacksSocket reports whether an instance mounts a Docker socket that has no agent on its node.
func (p Project) LacksSocket(raw incus.Instance) bool {
	for _, device := range raw.Devices {
		if device["listen"] != "unix:"+launcher.DockerSocket {
			continue
		}
		return !slices.ContainsFunc(p.Instances, func(agent incus.Instance) bool {
			return agent.Location == raw.Location && agent.Devices[listing.AgentDevice]["listen"] == device["connect"]
		})
	}
	return false
}
