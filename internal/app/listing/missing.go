package listing

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// MissingTitle is the title of the warning with MissingText.
const MissingTitle = "Docker's socket is missing"

// LacksSocket reports whether an instance mounts a socket that has no agent on its node. all has the instances of the project.
func LacksSocket(raw incus.Instance, all []incus.Instance) bool {
	for _, device := range raw.Devices {
		if device["listen"] != "unix:"+launcher.DockerSocket {
			continue
		}
		return !slices.ContainsFunc(all, func(agent incus.Instance) bool {
			return agent.Location == raw.Location && agent.Devices[AgentDevice]["listen"] == device["connect"]
		})
	}
	return false
}

// MissingText says what it means that the service of an instance lacks its socket, without a period.
func MissingText(raw incus.Instance) string {
	return "the docker_socket of stack " + app.OwnerOf(raw.Config) + " doesn't exist, so service " + raw.Config[app.KeyService] +
		" finds no containers. A proxy loses its routes at its next restart. Apply a homelabops_docker_socket of that name, or correct the argument"
}
