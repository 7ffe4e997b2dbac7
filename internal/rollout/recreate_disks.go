package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// chooseDisks adds the instances of an App to those whose root disks a rollback resets.
func chooseDisks(r *run, ctx context.Context) error {
	if r.want.RootDisk == plan.LeaveDisk {
		return nil
	}

	for _, i := range r.stayingInstances() {
		if r.want.RootDisk == plan.ResetDisk || r.hasQuickSnapshots(ctx, i.Devices) {
			r.group.disks = append(r.group.disks, i.Name)
		}
	}
	return nil
}

// stayingInstances returns the instances that serve both the old and the new version of their group.
func (r *run) stayingInstances() (all []*inventory.Instance) {
	for _, t := range r.plan.Tasks {
		stays := t.Action == plan.Leave || t.Action == plan.Update || t.Action == plan.Start
		if stays && t.Current != nil {
			all = append(all, t.Current)
		}
	}
	return all
}

func (r *run) hasQuickSnapshots(ctx context.Context, devices map[string]map[string]string) bool {
	for _, device := range devices {
		if device["type"] == "disk" && device["path"] == "/" {
			pools, err := fleet.Pools(ctx, r.Incus, device["pool"])
			return err == nil && fleet.Find(pools, device["pool"]).Driver != "dir"
		}
	}
	return false
}
