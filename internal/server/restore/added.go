package restore

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// addedVolumes returns the names of the volumes that an interrupted rollout has added and that its new services may have written to. These volumes
// are not in the journal's restore point and no old instance mounts them, so a rollback neither restores nor deletes them.
//
// Only the services of a stack count, because the new instance of a standalone App has had no clients yet. apps are the Apps that the journal covers.
func (j Journal) addedVolumes(apps []inventory.App, started startTimes) []string {
	var instances []*inventory.Instance
	for _, a := range apps {
		instances = append(instances, a.Instances()...)
	}

	added := map[string]bool{}
	for _, i := range instances {
		isService := i.Config[app.KeyStack] != ""
		hasRun := started[i.Name].After(j.LastStart) // it has started since the journal was written
		for device, m := range i.Mounts {
			if isService && hasRun && !app.IsTrue(i.Devices[device]["readonly"]) {
				added[m.Volume] = true
			}
		}
	}

	// Leave out the volumes that existed before the rollout.
	for _, i := range slices.DeleteFunc(instances, j.isNewInstance) {
		for _, m := range i.Mounts {
			delete(added, m.Volume)
		}
	}
	for _, v := range j.Point.Volumes {
		delete(added, v.Name)
	}
	return slices.Sorted(maps.Keys(added))
}
