package inventory

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file supports services that mount Docker's socket. An agent instance on each node serves an emulation of the Docker API on that socket.

// HiddenServices returns an explanation for each service among the instances that the emulated Docker API doesn't list. The result is sorted and has
// no duplicates.
func HiddenServices(instances []incus.Instance) (all []string) {
	for _, raw := range instances {
		if l, _ := listing.Of(raw.Config); l.Hidden {
			all = append(all, l.WhyHidden("service "+raw.Config[app.KeyService]+" of stack "+app.StackOf(raw.Config)))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// LacksSocket reports whether an instance mounts the Docker socket although no agent on its node provides that socket.
func (p Project) LacksSocket(raw incus.Instance) bool {
	for _, device := range raw.Devices {
		if device["listen"] != "unix:"+launcher.DockerSocket {
			continue
		}
		// The instance's proxy device connects to a socket on the node, on which a proxy device of the agent must listen.
		return !slices.ContainsFunc(p.Instances, func(agent incus.Instance) bool {
			return agent.Location == raw.Location && agent.Devices[listing.AgentDevice]["listen"] == device["connect"]
		})
	}
	return false
}
