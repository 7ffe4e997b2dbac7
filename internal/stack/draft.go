package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/placement"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Draft is the arguments of a stack with its files.
type Draft struct {
	Arguments
	Project *compose.Project
	former  func(asBefore bool) *compose.Project // reads it with compose.Input.Lenient; nil if the stack can't have run that way

	// Set by Plan.
	keys           volumeKeys
	bridges        bridges
	withoutOptions bool // see asBefore
	lenient        bool
	cluster        *Cluster // nil on a standalone server
	placed         placement.Placement
	addressed      bool // see network.Access
	spans          bool
	reserved       []string // the names of abandoned instances on nodes that are still offline
}

// Load reads the files of a stack.
func Load(ctx context.Context, a Arguments) (*Draft, error) {
	a.Input.Project = a.Network.Project
	project, err := compose.Load(ctx, a.Input)
	if err != nil {
		return nil, err
	}
	d := &Draft{Arguments: a, Project: project}
	d.former = func(asBefore bool) *compose.Project {
		a.Input.Lenient = true
		a.Input.AsBefore = asBefore
		p, _ := compose.Load(ctx, a.Input)
		return p
	}
	return d, d.checkOverlay()
}

func (d *Draft) checkOverlay() error {
	for _, s := range d.Project.Services {
		switch public := slices.IndexFunc(s.App.Ports, func(p app.Published) bool { return !p.Address.IsLoopback() }); {
		case d.Network.Uplink == "":
		case s.App.Replicas > 1:
			return fmt.Errorf("service %q has several replicas, but on an overlay a service has one address. Run one replica, or remove uplink", s.Name)
		case public >= 0 && d.Listen == "":
			return fmt.Errorf("service %q publishes %s, but an overlay can't use the server's addresses. Set listen_address", s.Name, s.App.Ports[public])
		}
	}
	return nil
}

// desired returns the configuration of a service with an image, and a description of its health check.
func (d *Draft) desired(s compose.Service, image compose.Image) (plan.DesiredState, string) {
	o := d.Overrides[s.Name]
	s.App.Health, s.App.Devices = cmp.Or(o.Health, s.App.Health), maps.Clone(s.App.Devices)
	maps.Copy(s.App.Devices, o.Devices)
	s.App.HostPaths = maps.Clone(s.App.HostPaths)
	maps.DeleteFunc(s.App.HostPaths, func(name string, _ renderer.HostPath) bool { return o.Devices[name] != nil })
	if s.Deploy.Global && d.spans {
		s.App.Replicas = len(d.placed.NodesOf(s.Name))
	}
	a, gate := s.WithImage(image)
	d.dropCovered(&a, len(s.App.Volumes))
	d.store(&a)
	if d.Node != "" || d.cluster != nil {
		a.Config["cluster.evacuate"] = "stop" // on another node, a service would lack its volumes and the other services
	}
	for key, value := range o.Config {
		if key == renderer.SignalKey && a.Config[key] != "" {
			value = a.Config[key] + "\n" + value
		}
		a.Config[key] = value
	}
	d.attach(s, &a)
	a.Backup = d.Backup
	a.Version = cmp.Or(o.Version, a.Version)
	a.Profiles = d.Profiles
	a.StoragePool = d.StoragePool
	if renderer.HasPlaceholder(fmt.Sprint(a.Environment, a.Container, a.Files)) {
		a.SecretsVersion = fmt.Sprint(d.SecretsVersion)
	}
	want := plan.DesiredState{
		App: a, Replicas: app.Replicas{Count: a.Replicas}, Rollout: d.Policy, OnFailure: cmp.Or(d.OnFailure, plan.Undo),
		OfflineNodes: plan.FailOffline,
		FollowTag:    d.FollowTags, Health: o.Checks,
	}
	d.replicate(s, &want)
	if want.Health == (plan.HealthChecks{}) {
		want.Health = d.DefaultChecks
	}
	want.App.HealthTimeoutSet = o.HasTimeout || s.CheckTimeout > 0
	if !o.HasTimeout {
		want.Health.Timeout = cmp.Or(s.CheckTimeout, want.Health.Timeout)
	}
	if !d.HasDeadline {
		want.Rollout.HealthyDeadline = max(want.Rollout.HealthyDeadline, s.Deadline+want.Rollout.MinHealthyTime)
	}
	if d.Network.Uplink != "" {
		d.onOverlay(s.Name, &want)
		maps.Copy(want.App.Devices["eth0"], s.NIC)
	}
	return want, gate
}

// onOverlay gives a service a fixed address, the names of all services in /etc/hosts, and an endpoint for its ports.
func (d *Draft) onOverlay(name string, want *plan.DesiredState) {
	var names []string
	for _, s := range d.Project.Services {
		names = append(names, s.Name)
	}
	a, addresses := &want.App, d.Network.Addresses(names)
	a.Devices["eth0"] = map[string]string{"type": "nic", "name": "eth0", "network": a.Network, "ipv4.address": addresses[name]}
	a.Container.Hosts = slices.Clone(a.Container.Hosts)
	for _, s := range d.Project.Services {
		for _, alias := range s.Aliases {
			a.Container.Hosts = append(a.Container.Hosts, renderer.Host{Name: alias, Address: addresses[s.Name]})
		}
	}
	a.Ports = slices.DeleteFunc(slices.Clone(a.Ports), func(p app.Published) bool {
		for n := 0; n < p.Count && !p.Address.IsLoopback(); n++ {
			want.Endpoint = cmp.Or(want.Endpoint, &app.Endpoint{ListenAddress: d.Listen})
			want.Endpoint.Ports = append(want.Endpoint.Ports, app.Port{Protocol: p.Protocol, Listen: p.Listen + n, Target: p.Target + n})
		}
		return !p.Address.IsLoopback()
	})
}

// withFormerSecrets gives the secrets to the App of an instance that exists. Its check can't run if it needs a secret that has changed since.
func (w *Work) withFormerSecrets(a renderer.App) renderer.App {
	a.Variables = w.Secrets
	if a.Health == nil || a.Health.Exec == nil {
		return a
	}
	probe := a.Health.Exec
	command, rotated := strings.Join(probe.Command, " "), a.SecretsVersion != "" && a.SecretsVersion != fmt.Sprint(w.SecretsVersion)
	switch {
	case !renderer.HasPlaceholder(command) || (!rotated && !renderer.HasPlaceholder(a.Reveal(command)[0])):
	case probe.Listens != 0:
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: probe.Listens}}
	default:
		a.Health, a.IgnoresImageCheck = nil, true
	}
	return a
}
