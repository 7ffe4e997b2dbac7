package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file reads what a stack's plan must know about an Incus cluster: its nodes, its storage pools, and where the stack has its data.

// Cluster is the state of an Incus cluster that is needed to plan a stack. It is saved in private state, so its JSON names must never change.
type Cluster struct {
	Nodes             []placement.Node `json:"nodes"`
	Pools             map[string]Reach `json:"pools"` // pools that are not listed are local to each node
	DefaultPool       string           `json:"default_pool"`
	DataNode          string           `json:"data,omitempty"`      // the node that has the local volumes of the stack
	Copies            []StrandedCopy   `json:"copies,omitempty"`    // what the stack has on offline or evacuated nodes
	HasUnfinishedMove bool             `json:"unsettled,omitempty"` // an interrupted move has left volumes on a second node
}

// Reach describes which nodes can use a volume in a storage pool that is not local.
type Reach string

// The values of Reach.
const (
	oneAtATime Reach = "one node at a time"
	allAtOnce  Reach = "all nodes"
)

// StrandedCopy describes the instances and volumes that a stack has on an offline or evacuated node. An apply may abandon them and start the stack elsewhere.
// The StrandedCopy then stays on record until the node returns and a later apply deletes the instances.
type StrandedCopy struct {
	inventory.Abandoned
	WasAbandoned bool `json:"recorded,omitempty"` // an earlier apply has abandoned it
	IsFenced     bool `json:"fenced,omitempty"`   // all its instances have the fence, a profile that can block their start
	StillRuns    bool `json:"running,omitempty"`  // the node is back online, and the instances never stopped
}

// node returns the named node. A node that is not in the cluster gets the status app.NodeRemoved.
func (c *Cluster) node(name string) placement.Node {
	at := slices.IndexFunc(c.Nodes, func(n placement.Node) bool { return n.Name == name })
	if at < 0 {
		return placement.Node{Name: name, Status: app.NodeRemoved}
	}
	return c.Nodes[at]
}

// IsOffline reports whether the named node is offline.
func (c *Cluster) IsOffline(name string) bool { return c.node(name).Status == app.NodeOffline }

// Offline returns the names of the offline nodes. c may be nil.
func (c *Cluster) Offline() (names []string) {
	for _, n := range cmp.Or(c, &Cluster{}).Nodes {
		if c.IsOffline(n.Name) {
			names = append(names, n.Name)
		}
	}
	return names
}

// ClusterSettings has the settings that ReadCluster needs.
type ClusterSettings struct {
	Stack        string
	ManagerGroup string // the cluster group whose nodes match the constraint node.role == manager
	StoragePool  string
	Profiles     []string
	Apps         []string // the App names of the configured services, under which a destroyed stack may have left per-replica volumes
}

// ReadCluster reads the nodes and pools of the cluster, and where the stack has its data. It returns nil for a standalone server. services is the
// result of Observe.
func ReadCluster(ctx context.Context, e *rollout.Engine, settings ClusterSettings, services Services) (*Cluster, error) {
	nodes, err := fleet.Read(ctx, e.Incus)
	if err != nil || nodes.Mode != fleet.Cluster {
		return nil, err
	}

	c := &Cluster{Nodes: nodesOf(nodes, settings.ManagerGroup), Pools: map[string]Reach{}}
	profiles, err := e.Incus.GetProfiles(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not list the profiles: %w", err)
	}
	c.DefaultPool = cmp.Or(settings.StoragePool, rootPool(profiles, settings.Profiles))

	usedPools := []string{c.DefaultPool}
	for _, s := range services {
		usedPools = append(usedPools, s.Observed.MountedPools()...)
	}
	pools, err := fleet.Pools(ctx, e.Incus, usedPools...)
	if err != nil {
		return nil, err
	}
	for _, pool := range pools {
		if pool.OneNodeAtATime {
			c.Pools[pool.Name] = oneAtATime
		} else if pool.Reach == fleet.EveryNode {
			c.Pools[pool.Name] = allAtOnce
		}
	}

	volumes, err := e.Volumes(usedPools).OfStack(ctx, settings.Stack, slices.AppendSeq(slices.Clone(settings.Apps), maps.Keys(services)))
	if err != nil {
		return nil, err
	}
	c.DataNode = dataNode(volumes)
	reachableVolumes := slices.DeleteFunc(slices.Clone(volumes), func(v volume.Classified) bool { return c.IsOffline(v.Node) })
	c.HasUnfinishedMove = volume.MoveIsOpen(reachableVolumes)
	return c, c.readCopies(ctx, e, settings.Stack, services, volumes, profiles)
}

// nodesOf converts the nodes for package placement. The "user.*" configuration keys of a node become its labels.
func nodesOf(nodes fleet.Fleet, managerGroup string) (all []placement.Node) {
	for _, n := range nodes.Nodes {
		one := placement.Node{
			Name: n.Name, Status: n.Status, Evacuated: n.Evacuated,
			Architecture: n.Architecture, Manager: slices.Contains(n.Groups, managerGroup), Labels: map[string]string{},
		}
		for key, value := range n.Config {
			if label, is := strings.CutPrefix(key, "user."); is {
				one.Labels[label] = value
			}
		}
		all = append(all, one)
	}
	return all
}

// rootPool returns the pool of the root disk that results from the named profiles. Later profiles override earlier ones.
func rootPool(all []incus.Profile, names []string) (pool string) {
	for _, name := range names {
		for _, profile := range all {
			if profile.Name == name {
				pool = cmp.Or(toolbox.Host{Devices: profile.Devices}.Root()["pool"], pool)
			}
		}
	}
	return pool
}

// dataNode returns the node that holds the stack's data, or "" if there is none. If several nodes have volumes, it prefers a node whose volume is in use.
func dataNode(volumes []volume.Classified) (node string) {
	for _, v := range volumes {
		switch {
		case !v.HasData() || v.IsLog():
		case len(v.UsedBy) > 0:
			return v.Node
		default:
			node = v.Node
		}
	}
	return node
}
