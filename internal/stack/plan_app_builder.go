package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// appBuilder converts Compose services into Apps. It holds everything that affects the conversion: the arguments, the Compose project, the existing
// services, and the decisions about storage, networks and nodes that apply to the whole stack.
type appBuilder struct {
	Arguments
	Project  *compose.Project
	usesDHCP bool // the stack is from an earlier release, and hasn't changed over to static addresses

	existingServices Services                 // as found by the last refresh
	volumeKeys       volumeKeys               // finds the existing Incus volume for a Compose volume
	sharedFolderKeys volumeKeys               // the same, for the folders in shared storage
	storageChoices   map[string]storageChoice // by the key of a volume; nil unless the stack uses shared storage
	bridges          bridges

	cluster           *Cluster // nil on a standalone server
	placement         placement.Placement
	hasFixedAddresses bool // each replica keeps its IP address across instances and nodes
	// spansCluster is set if the stack's network reaches all nodes of the cluster.
	spansCluster   bool
	abandonedNames []string // the names of the instances that an earlier apply gave up, on nodes that are still offline
	lostNodes      []string // offline nodes that the change doesn't wait for
}

// desiredState returns the complete configuration of a service for the given image, and a description of its health check.
func (b appBuilder) desiredState(s compose.Service, image compose.Image) (plan.DesiredState, compose.Gate) {
	a, gate := b.appOf(s, image)
	want := plan.DesiredState{
		App: a, Replicas: app.Replicas{Count: a.Replicas}, Rollout: b.Policy, OnFailure: cmp.Or(b.OnFailure, plan.Undo),
		OfflineNodes: plan.FailOffline, FollowTag: b.FollowTags, Page: b.pageOf(s), Proxied: b.isProxied(s),
	}
	want.Rollout.Accepted.EarlyClients = b.Policy.Accepted.EarlyClients || b.Overrides[s.Name].EarlyClients
	if len(b.placement.Waiting[s.Name]) > 0 { // some replicas can only run on a lost node
		want.OfflineNodes = plan.SkipOffline
	}
	b.setReplicas(s, &want)
	b.setCheckTiming(s, &want)

	if b.Network.Uplink != "" { // with an uplink, the stack has an overlay network instead of bridges
		b.attachToOverlay(s.Name, &want)
		maps.Copy(want.App.Devices["eth0"], s.NIC) // the interface's settings from the Compose files, such as its MAC address
	}
	return want, gate
}

// isProxied reports whether a reverse proxy may forward requests to the service. The proxy may be in another stack on a shared network, or be a
// service of this stack that publishes ports and refers to s.
func (b appBuilder) isProxied(s compose.Service) bool {
	isFront := func(other compose.Service) bool {
		return other.Name != s.Name && len(other.App.Ports) > 0 && slices.Contains(other.Reaches, s.Name)
	}
	return !s.Database && (network.AnyIsShared(b.Input.Name, s.Segment.Networks) || slices.ContainsFunc(b.Project.Services, isFront))
}

// withOverrides returns s with the overrides that must be applied before the image's metadata is merged in: the health check, the devices, and the
// number of replicas of a global service.
func (b appBuilder) withOverrides(s compose.Service) compose.Service {
	o := b.Overrides[s.Name]
	s.App.Health = cmp.Or(o.Health, s.App.Health)

	s.App.Devices = maps.Clone(s.App.Devices)
	maps.Copy(s.App.Devices, o.Devices)
	s.App.HostPaths = maps.Clone(s.App.HostPaths)
	// HostPaths describes the devices from bind mounts. An entry no longer applies if an override has replaced its device.
	maps.DeleteFunc(s.App.HostPaths, func(name string, _ renderer.HostPath) bool { return o.Devices[name] != nil })

	if s.Deploy.Global && b.spansCluster {
		s.App.Replicas = len(b.nodesOfGlobal(s.Name))
	}
	return s
}

// appOf converts a service into an App, using the metadata of its image. It also returns a description of the health check.
func (b appBuilder) appOf(s compose.Service, image compose.Image) (a renderer.App, gate compose.Gate) {
	o := b.Overrides[s.Name]
	a, gate = b.withOverrides(s).WithImage(image)
	b.dropCoveredImageVolumes(&a, len(s.App.Volumes))
	a = compose.WithShared(a, b.sharedFolders())
	b.applyVolumeSettings(&a)

	if b.Node != "" || b.cluster != nil {
		// When Incus evacuates a node, it must not move the instance: on another node, it would lack its volumes and the other services.
		a.Config["cluster.evacuate"] = "stop"
	}
	for key, value := range o.Config {
		if key == renderer.RawLXCKey && a.Config[key] != "" {
			value = a.Config[key] + "\n" + value // this key holds lines of raw settings, so keep those from the Compose file
		}
		a.Config[key] = value
	}
	b.attachToBridge(s, &a)

	a.Backup = b.Backup
	a.Version = b.versionOf(s)
	a.Profiles = b.Profiles
	a.StoragePool = b.StoragePool
	if usesSecrets(a) { // a new version of the secrets changes only the services that use them
		a.SecretsVersion = fmt.Sprint(b.SecretsVersion)
	}
	return a, gate
}

// versionOf returns the version in the service's image tag, or else the version in `overrides`. The tag wins, because the override may be left over from
// an earlier update. Releases up to 5d182c05 let the override win, so a service that already runs with the override keeps it until its image changes.
func (b appBuilder) versionOf(s compose.Service) string {
	written := b.Overrides[s.Name].Version
	if before := b.existingServices[s.App.Name]; before != nil && before.Image == s.App.Image && before.Version == written {
		return cmp.Or(written, s.App.Version)
	}
	return cmp.Or(s.App.Version, written)
}

// usesSecrets reports whether the App refers to any value of secrets_wo.
func usesSecrets(a renderer.App) bool {
	texts := textsOf(a.Environment, a.Container.Options, a.Container.Command, a.Container.Args)
	for _, f := range a.Files {
		texts = append(texts, f.Content)
	}
	for _, share := range a.Container.Options.Shares {
		texts = append(texts, share.Options...)
	}
	return slices.ContainsFunc(texts, renderer.HasPlaceholder)
}

// pageOf returns the settings for the service's page check, which compares the HTTP responses of the new version with those of the old one. A health
// check in `overrides` turns the page check off, unless `page` is set as well.
func (b appBuilder) pageOf(s compose.Service) page.Settings {
	settings := s.Page
	settings.Proxy = s.Backends().DefaultRole() // whether the service is a reverse proxy, judging by this stack alone
	switch o := b.Overrides[s.Name]; {
	case o.Page != nil:
		settings.Mode = o.Page.Mode
		settings.Path = o.Page.Path
		settings.Host = cmp.Or(o.Page.Host, settings.Host)
	case o.Health != nil:
		return page.Settings{Mode: page.Off}
	}
	return settings
}

// setCheckTiming sets the intervals and timeouts of the service's health checks. The resource's arguments take precedence over the Compose files.
func (b appBuilder) setCheckTiming(s compose.Service, want *plan.DesiredState) {
	o := b.Overrides[s.Name]
	want.Health = cmp.Or(o.Checks, b.DefaultChecks)

	// Watch is for the checks that an instance runs by itself between applies. s.Heals means that it restarts when it is unhealthy.
	want.Watch = plan.Watch{Timing: app.Timing{Interval: o.Interval}.Or(s.Timing), Restarts: s.Heals}

	want.App.HealthTimeoutSet = o.HasTimeout || s.CheckTimeout > 0
	if !o.HasTimeout {
		want.Health.Timeout = cmp.Or(s.CheckTimeout, want.Health.Timeout)
	}
	if hasDefaultDeadline := b.Policy.FollowsWork; hasDefaultDeadline { // extend it to the time that the Compose healthcheck may take
		want.Rollout.HealthyDeadline = max(want.Rollout.HealthyDeadline, s.Deadline+want.Rollout.MinHealthyTime)
	}
}

// attachToOverlay configures a service for an overlay (OVN) network. The service gets a fixed address, /etc/hosts entries for all services, and an
// endpoint for its published ports.
func (b appBuilder) attachToOverlay(name string, want *plan.DesiredState) {
	a := &want.App
	addresses := b.Network.Addresses(mapSlice(b.Project.Services, func(s compose.Service) string { return s.Name }))
	a.Devices["eth0"] = map[string]string{"type": "nic", "name": "eth0", "network": a.Network, "ipv4.address": addresses[name]}

	a.Container.Hosts = slices.Clone(a.Container.Hosts)
	for _, s := range b.Project.Services {
		for _, alias := range s.Aliases {
			a.Container.Hosts = append(a.Container.Hosts, renderer.Host{Name: alias, Address: addresses[s.Name]})
		}
	}

	var public []app.Port
	for _, p := range a.Ports {
		for n := 0; n < p.Count && isPublic(p); n++ {
			public = append(public, app.Port{Protocol: p.Protocol, Listen: p.Listen + n, Target: p.Target + n})
		}
	}
	if len(public) > 0 {
		want.Endpoint = &app.Endpoint{ListenAddress: b.ListenAddress, Ports: public}
	}
	a.Ports = slices.DeleteFunc(slices.Clone(a.Ports), isPublic)
}

func isPublic(p app.Published) bool { return !p.Address.IsLoopback() }
