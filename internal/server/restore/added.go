package restore

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// addedVolumes returns the volumes to which only the new services of a journal could write. A rollback neither restores nor deletes them, and
// the services that return don't see them. The new instance of an App doesn't count, because it has had no clients.
func (j Journal) addedVolumes(apps []inventory.App, started starts) []string {
	var instances []*inventory.Instance
	for _, a := range apps {
		instances = append(instances, a.Instances()...)
	}

	added := map[string]bool{}
	for _, i := range instances {
		isService := i.Config[app.KeyStack] != ""
		hasRun := started[i.Name].After(j.LastStart)
		for device, m := range i.Mounts {
			if isService && hasRun && !app.IsTrue(i.Devices[device]["readonly"]) {
				added[m.Volume] = true
			}
		}
	}

	for _, i := range slices.DeleteFunc(instances, j.created) {
		for _, m := range i.Mounts {
			delete(added, m.Volume)
		}
	}
	for _, v := range j.Point.Volumes {
		delete(added, v.Name)
	}
	return slices.Sorted(maps.Keys(added))
}
