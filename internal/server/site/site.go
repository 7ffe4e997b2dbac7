// Package site describes the environment that an App is deployed to: the Incus server and its nodes, the project, and the App's profiles, network and
// storage pools. It also chooses the nodes for new instances.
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

// Site is the environment that an App is deployed to. It does not change after Read returns it. To save requests, Read leaves the fields that the
// plan does not need at their zero values.
type Site struct {
	fleet.Fleet
	Server        *incus.Server
	Node          string   // name of a standalone server; empty for a cluster
	Version       string   // Incus version
	Architectures []string // architectures of all nodes, starting with those of the node that serves the API requests
	Drained       []string // nodes that the user has marked as drained, which replicas must leave

	StartsOnCreate      bool // the server can create and start an instance in one request
	RunsContainerImages bool
	ProtectsStart       bool // the server supports security.protection.start

	Project string
	Rules   project.Rules // the project's restrictions; read if the plan creates instances or applies a stop timeout, or the App has ports
	Boot    boot.Defaults // which boot.* config keys the provider may set; read if the plan creates, updates or starts instances

	// NeedsResources is set if the plan creates instances, or the App has an endpoint, volumes or ports. The following fields are only read in that case.
	NeedsResources bool
	Profiles       []incus.Profile // the App's profiles that exist, in the configured order
	Network        string          // managed network of the instances; empty if there is none
	NetworkDetails *incus.Network  // details of Network; read if the App names a network or has an endpoint
	DefaultPool    string          // pool for volumes that do not name one
	Pools          []fleet.Pool    // read if the App has volumes
	// MissingErrors holds an error for each profile, network or pool that the App names but the server does not have. If it is not empty, Pools and Rules
	// may not have been read.
	MissingErrors []error

	KnownPools []string // pools to search if the client isn't allowed to list all pools
}

// AtLeast reports whether the server runs the given release of Incus, or a later one.
func (s Site) AtLeast(major, minor int64) bool {
	v, err := version.Parse(s.Version)
	return err == nil && (v.Number(0) > major || (v.Number(0) == major && v.Number(1) >= minor))
}

// Architecture returns the architecture of the node that serves the API requests, or "" if the server does not report it.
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
	maps.Copy(config, spec.Config)         // the keys whose change needs a new instance
	maps.Copy(config, spec.InPlace.Config) // the keys that can change on an existing instance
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
