package preflight

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file finds volumes and devices that several instances would use at the same time, although they don't support that.

// sharingProblems returns a problem for each shared volume that instances on several nodes would use, although its pool can attach it to
// only one node at a time.
func (c PlannedChange) sharingProblems(planned []plannedInstance) []inventory.Problem {
	// Collect the nodes that have an old or a new instance during the rollout.
	nodes, unplaced := map[string]bool{}, 0
	for _, t := range c.Plan.Tasks {
		// An App of class ExclusiveHolder is updated by recreate, which detaches the volumes from the old instance before it creates the new one. With
		// a single replica, the old node therefore doesn't count.
		recreatesOnlyReplica := len(c.Plan.Tasks) == 1 && c.Plan.Class == app.ExclusiveHolder
		if t.Current != nil && !recreatesOnlyReplica {
			nodes[t.Current.Node] = true
		}
	}
	for _, n := range planned {
		if n.node == "" {
			unplaced++
		} else {
			nodes[n.node] = true
		}
	}
	online := slices.DeleteFunc(c.Site.AllowedNodes(c.Want.Group), func(n fleet.Node) bool { return !n.Online() })
	for _, node := range online { // assume that each instance without a node goes to a node that is not in use yet
		if !nodes[node.Name] && unplaced > 0 {
			nodes[node.Name], unplaced = true, unplaced-1
		}
	}

	var all []inventory.Problem
	for _, v := range c.Volumes.OfTask(c.Seen, planned[0].task, anyNode).All() { // shared volumes are the same for all replicas
		if pool := fleet.Find(c.Site.Pools, v.Pool); v.Want.Shared && pool.OneNodeAtATime && len(nodes) > 1 {
			all = append(all, inventory.Problem{Err: fmt.Errorf("shared volume %q would be used on several nodes, but pool %q (%s) attaches a volume to "+
				"one node at a time. Use a cephfs pool, give each replica its own volume, or keep all replicas on one node",
				v.Want.Name, pool.Name, pool.Driver)})
		}
	}
	return all
}

// profileProblems returns a problem for each device that only one instance can use, but that several instances would inherit from a profile.
// Later profiles override earlier profiles, and the App's own devices override both.
func (c PlannedChange) profileProblems() []inventory.Problem {
	stopsOldFirst := c.Plan.Strategy == plan.Recreate || c.Plan.Strategy == plan.MajorUpgrade
	runsOneInstanceAtATime := len(c.Plan.Tasks) == 1 && stopsOldFirst
	if !c.Plan.Has(plan.Create, plan.Replace) || runsOneInstanceAtATime {
		return nil
	}

	a := c.Want.App
	// The arguments network and storage_pool give the App its own eth0 and root disk.
	overridden := map[string]bool{"eth0": a.Network != "", "root": a.StoragePool != ""}
	for name := range a.Devices {
		overridden[name] = true
	}
	for _, v := range a.Volumes {
		overridden[v.Name] = true
	}

	var all []inventory.Problem
	for _, profile := range slices.Backward(c.Site.Profiles) {
		devices := map[string]map[string]string{}
		for name, device := range profile.Devices {
			if !overridden[name] {
				devices[name], overridden[name] = device, true
			}
		}

		for _, exclusive := range app.ExclusiveResources(devices) {
			device := devices[exclusive.Device]
			if c.Plan.Strategy == plan.Recreate && c.Want.Replicas.PerNode && app.IsHostPath(device) {
				continue // each host has only one instance at a time, so the path is not shared
			}
			instead := "move the device from the profile to the App's devices"
			if device["type"] == "disk" {
				instead += `; or set readonly = "true" on it`
			}
			all = append(all, inventory.Problem{Err: fmt.Errorf("profile %q gives every instance the %s, which only one instance can use: %s",
				profile.Name, exclusive, instead)})
		}
	}
	return all
}

// writerProblems returns a problem for each disk device that several instances would write to at once. plan.CheckWriters finds the
// conflicts that follow from the configuration alone. An App with one replica on each node has a conflict only if the nodes share the pool, which
// writerProblems looks up on the server.
func (c PlannedChange) writerProblems(ctx context.Context) ([]inventory.Problem, error) {
	var all []inventory.Problem
	for _, err := range plan.CheckWriters(c.Want.DesiredState, c.Plan.Class) {
		all = append(all, inventory.Problem{Err: err})
	}
	if !c.Want.Replicas.PerNode || len(c.Want.ReplicaList()) < 2 {
		return all, nil
	}

	var disks []app.ExclusiveResource
	knownPools := slices.Clone(c.Site.KnownPools)
	for _, disk := range app.ExclusiveResources(c.Want.App.Devices) {
		if device := c.Want.App.Devices[disk.Device]; device["type"] == "disk" && device["pool"] != "" {
			disks, knownPools = append(disks, disk), append(knownPools, device["pool"])
		}
	}
	if len(disks) == 0 {
		return all, nil
	}

	pools, err := fleet.Pools(ctx, c.Incus, knownPools...)
	if err != nil {
		return nil, err
	}
	for _, disk := range disks {
		if fleet.ReachOf(pools, c.Want.App.Devices[disk.Device]["pool"]) == fleet.EveryNode {
			all = append(all, inventory.Problem{Err: plan.SeveralWriters(c.Want.DesiredState, disk)})
		}
	}
	return all, nil
}
