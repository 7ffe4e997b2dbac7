// Package site describes where an App runs: the server and its nodes, the project, and the profiles, network and pools of the App. It also
// chooses the nodes of new instances.
package site

import (
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/boot"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/project"
)

// Site is where an App runs. It is complete when Read returns it, and never changes. Parts that the plan doesn't need are zero.
type Site struct {
	fleet.Fleet
	Server        *incus.Server
	Node          string   // name of a standalone server; empty for a cluster
	Version       string   // of Incus
	Architectures []string // of all nodes; first those of the node that answers
	Drained       []string // see plan.DesiredState

	StartsOnCreate      bool // the server can create and start an instance in one request
	RunsContainerImages bool
	ProtectsStart       bool // the server supports security.protection.start

	Project string
	Rules   project.Rules // read if the plan creates instances, or applies a stop timeout
	Boot    boot.Defaults // read if the plan creates, updates or starts instances

	// Attaches reports whether the plan creates instances, or the App has an endpoint or volumes. Only then are the next fields read.
	Attaches    bool
	Profiles    []incus.Profile // those that exist, in the App's order
	Network     string          // managed network of the instances; empty for none
	Attached    *incus.Network  // the network named Network; read if the App names it or has an endpoint
	DefaultPool string          // for volumes without a configured pool
	Pools       []fleet.Pool    // read if the App has volumes
	// Missing has an error for each profile, network or pool that the App names and the server lacks. If there is one, Pools and Rules
	// may not have been read.
	Missing []error

	KnownPools []string // pools to search if the client isn't allowed to list all pools
}

// AtLeast reports whether the server has the given release of Incus, or a later one.
func (s Site) AtLeast(major, minor int64) bool {
	v, err := version.Parse(s.Version)
	return err == nil && (v.Number(0) > major || (v.Number(0) == major && v.Number(1) >= minor))
}

// Architecture returns that of the node that answers; empty if the server doesn't tell.
func (s Site) Architecture() string {
	if len(s.Architectures) == 0 {
		return ""
	}
	return s.Architectures[0]
}

// Expand returns the configuration and devices that an instance gets from its profiles and its spec.
func (s Site) Expand(spec renderer.Spec) (config map[string]string, devices map[string]map[string]string) {
	config, devices = map[string]string{}, map[string]map[string]string{}
	for _, profile := range s.Profiles {
		maps.Copy(config, profile.Config)
		maps.Copy(devices, profile.Devices)
	}
	maps.Copy(config, spec.Config)
	maps.Copy(config, spec.InPlace.Config)
	maps.Copy(devices, spec.Devices)
	return config, devices
}

// HostText returns how messages refer to a node, or to a standalone server if node is empty.
func HostText(node string) string {
	if node == "" {
		return "the host"
	}
	return "node " + node
}
