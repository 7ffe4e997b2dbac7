package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// A service that keeps its instance during a stack's update can still store data from the new version on its root disk, for example a cache. This
// file chooses the instances whose root disks a rollback resets along with the volumes.

// chooseDisksToReset adds the App's remaining instances to the group's list of root disks to reset, as plan.Request.RootDisk specifies: none of them, all
// of them, or only those whose root disks have quick snapshots.
func chooseDisksToReset(r *run, ctx context.Context) error {
	if r.want.RootDisk == plan.LeaveDisk {
		return nil
	}

	for _, i := range r.stayingInstances() {
		if r.want.RootDisk == plan.ResetDisk || r.hasQuickSnapshots(ctx, i.Devices) {
			r.group.joint.disksToReset = append(r.group.joint.disksToReset, i.Name)
		}
	}
	return nil
}

// stayingInstances returns the App's instances that the rollout neither replaces nor removes.
func (r *run) stayingInstances() (all []*inventory.Instance) {
	for _, t := range r.plan.Tasks {
		stays := t.Action == plan.Leave || t.Action == plan.Update || t.Action == plan.Start
		if stays && t.Current != nil {
			all = append(all, t.Current)
		}
	}
	return all
}

// hasQuickSnapshots reports whether the root disk among devices is in a pool with quick snapshots. The dir driver copies all files instead.
func (r *run) hasQuickSnapshots(ctx context.Context, devices map[string]map[string]string) bool {
	for _, device := range devices {
		if device["type"] == "disk" && device["path"] == "/" {
			pools, err := fleet.Pools(ctx, r.Incus, device["pool"])
			return err == nil && fleet.Find(pools, device["pool"]).Driver != "dir"
		}
	}
	return false
}
