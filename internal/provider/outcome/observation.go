package outcome

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file defines how the result of a refresh, an inventory.App, is stored in Terraform's private state for the next plan. The stored types are separate
// from those of package inventory, so that changing those doesn't change the stored format by accident. See package inventory for the meaning of the
// fields.

// observation is the stored form of an inventory.App. Its JSON names, and those of the types below, are part of app.Format.
type observation struct {
	Format   int                       `json:"format"`
	App      string                    `json:"app"`
	Type     string                    `json:"type,omitempty"`
	Replicas map[string]storedReplica  `json:"replicas"`
	Nodes    map[string]app.NodeStatus `json:"nodes,omitempty"`
	Groups   map[string][]string       `json:"groups,omitempty"`
	Forwards []storedForward           `json:"forwards,omitempty"`
	Pools    []string                  `json:"pools,omitempty"`
	Hidden   []string                  `json:"hidden,omitempty"`
}

type storedReplica struct {
	Offline   string            `json:"offline,omitempty"`
	Active    *storedInstance   `json:"active,omitempty"`
	Candidate *storedInstance   `json:"candidate,omitempty"`
	Retired   []*storedInstance `json:"retired,omitempty"`
}

type storedInstance struct {
	Name        string                       `json:"name"`
	Node        string                       `json:"node"`
	Tags        storedTags                   `json:"tags"`
	Running     bool                         `json:"running"`
	Frozen      bool                         `json:"frozen,omitempty"`
	Unreachable bool                         `json:"unreachable,omitempty"`
	IPv4        string                       `json:"ipv4,omitempty"`
	IPv6        string                       `json:"ipv6,omitempty"`
	Unaddressed bool                         `json:"unaddressed,omitempty"`
	Unguarded   bool                         `json:"unguarded,omitempty"`
	Suspended   bool                         `json:"suspended,omitempty"`
	Mounts      map[string]storedMount       `json:"mounts,omitempty"`
	Devices     map[string]map[string]string `json:"devices,omitempty"`
	Defaults    map[string]map[string]string `json:"defaults,omitempty"`
	Drift       []string                     `json:"drift,omitempty"`
	Interrupted bool                         `json:"interrupted,omitempty"`
	Added       []string                     `json:"added,omitempty"`
	Stale       []string                     `json:"stale,omitempty"`
	Halted      bool                         `json:"halted,omitempty"`
	Restarted   *inventory.Restarts          `json:"restarted,omitempty"`
	Sick        bool                         `json:"sick,omitempty"`
	HeedsFence  bool                         `json:"heeds_fence,omitempty"`
	Watched     bool                         `json:"watched,omitempty"`
	Avoids      []string                     `json:"avoids,omitempty"`
	Fault       *inventory.Fault             `json:"fault,omitempty"`
}

// storedTags, storedMount and storedPort have exactly the fields of app.Tags, inventory.Mount and app.Port. They are converted directly, so the compiler
// reports any change to those types.
type storedTags struct {
	App        string          `json:"App"`
	Type       string          `json:"Type"`
	Replica    string          `json:"Replica"`
	Generation int             `json:"Generation"`
	Image      string          `json:"Image"`
	Version    string          `json:"Version"`
	Spec       string          `json:"Spec"`
	InPlace    string          `json:"InPlace"`
	Phase      app.Phase       `json:"Phase"`
	Term       int64           `json:"Term"`
	OwnVersion bool            `json:"OwnVersion,omitempty"`
	Digest     string          `json:"Digest,omitempty"`
	Restored   string          `json:"Restored,omitempty"`
	Upgrade    app.UpgradeRole `json:"Upgrade,omitempty"`
}

type storedMount struct {
	Volume string `json:"volume"`
	Pool   string `json:"pool"`
	Local  bool   `json:"local,omitempty"`
}

type storedPort struct {
	Protocol string `json:"Protocol"`
	Listen   int    `json:"Listen"`
	Target   int    `json:"Target"`
}

type storedForward struct {
	Network       string       `json:"network"`
	ListenAddress string       `json:"listen_address"`
	Ports         []storedPort `json:"ports"`
	Target        string       `json:"target"`
}

func observationOf(a inventory.App) observation {
	return observation{
		Format: app.Format, App: a.Name, Type: a.Type, Nodes: a.Nodes, Groups: a.Groups, Pools: a.Pools, Hidden: a.Hidden,
		Replicas: convertMap(a.Replicas, func(r *inventory.Replica) storedReplica {
			return storedReplica{r.Offline, toStoredInstance(r.Active), toStoredInstance(r.Candidate), convertList(r.Retired, toStoredInstance)}
		}),
		Forwards: convertList(a.Forwards, func(f inventory.Forward) storedForward {
			return storedForward{f.Network, f.ListenAddress, convertList(f.Ports, func(p app.Port) storedPort { return storedPort(p) }), f.Target}
		}),
	}
}

func (o observation) app() inventory.App {
	return inventory.App{
		Name: o.App, Type: o.Type, Nodes: o.Nodes, Groups: o.Groups, Pools: o.Pools, Hidden: o.Hidden,
		Replicas: convertMap(o.Replicas, func(r storedReplica) *inventory.Replica {
			return &inventory.Replica{
				Offline: r.Offline, Active: fromStoredInstance(r.Active), Candidate: fromStoredInstance(r.Candidate),
				Retired: convertList(r.Retired, fromStoredInstance),
			}
		}),
		Forwards: convertList(o.Forwards, func(f storedForward) inventory.Forward {
			ports := convertList(f.Ports, func(p storedPort) app.Port { return app.Port(p) })
			return inventory.Forward{Network: f.Network, ListenAddress: f.ListenAddress, Ports: ports, Target: f.Target}
		}),
	}
}

func toStoredInstance(i *inventory.Instance) *storedInstance {
	if i == nil {
		return nil
	}
	return &storedInstance{
		Name: i.Name, Node: i.Node, Tags: storedTags(i.Tags), IPv4: i.IPv4, IPv6: i.IPv6,
		Running: i.Running(), Frozen: i.Frozen(), Unreachable: i.Unreachable(),
		Suspended: i.Suspended, Devices: i.Devices, Defaults: i.Defaults, Drift: i.Drift, Added: i.Added, Stale: i.Stale, Unaddressed: i.Unaddressed,
		Unguarded: i.Unguarded,
		Mounts:    convertMap(i.Mounts, func(m inventory.Mount) storedMount { return storedMount(m) }), Restarted: restartsIfCrashing(i), Halted: i.Halted,
		Interrupted: i.Interrupted, Sick: i.Sick, HeedsFence: i.HeedsFence, Avoids: i.Avoids,
		Watched: i.Watched, Fault: i.Fault,
	}
}

// restartsIfCrashing returns the restarts of an instance only if it keeps crashing. Other restarts, such as after a reboot of the server, are not stored,
// because `terraform plan -refresh-only` reports any change of the private state as drift.
func restartsIfCrashing(i *inventory.Instance) *inventory.Restarts {
	if !i.Crashing {
		return nil
	}
	return i.Restarted
}

func fromStoredInstance(i *storedInstance) *inventory.Instance {
	if i == nil {
		return nil
	}
	return &inventory.Instance{
		Name: i.Name, Node: i.Node, Tags: app.Tags(i.Tags), State: i.state(), IPv4: i.IPv4, IPv6: i.IPv6,
		Suspended: i.Suspended, Devices: i.Devices, Defaults: i.Defaults, Drift: i.Drift, Added: i.Added, Stale: i.Stale, Unaddressed: i.Unaddressed,
		Unguarded: i.Unguarded,
		Mounts:    convertMap(i.Mounts, func(m storedMount) inventory.Mount { return inventory.Mount(m) }), Halted: i.Halted,
		Restarted: i.Restarted, Crashing: i.Restarted != nil, Interrupted: i.Interrupted, Sick: i.Sick, HeedsFence: i.HeedsFence, Avoids: i.Avoids,
		Watched: i.Watched, Fault: i.Fault,
	}
}

func (i *storedInstance) state() inventory.State {
	switch {
	case i.Unreachable:
		return inventory.Unreachable
	case i.Running:
		return inventory.Running
	case i.Frozen:
		return inventory.Frozen
	}
	return inventory.Stopped
}

func convertList[A, B any](list []A, convert func(A) B) []B {
	var all []B
	for _, one := range list {
		all = append(all, convert(one))
	}
	return all
}

func convertMap[A, B any](m map[string]A, convert func(A) B) map[string]B {
	if m == nil {
		return nil
	}
	all := make(map[string]B, len(m))
	for key, one := range m {
		all[key] = convert(one)
	}
	return all
}
