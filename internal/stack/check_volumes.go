package stack

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// checkVolumeNames returns an error if two different Compose volumes would map to the same Incus volume, or if a new volume should be filled from a
// local folder that is missing.
func checkVolumeNames(b appBuilder, volumes map[string]volume.Stored, wants []plan.Request) error {
	named := map[string]string{}
	for _, want := range wants {
		for _, v := range want.App.Volumes {
			if v.Common == nil || len(want.ReplicaList()) == 0 { // other services may take over the volumes of a removed service
				continue
			}
			if other, there := named[v.Common.Name()]; there && other != v.Common.Named {
				return refuse("the volumes named %q and %q would both be the Incus volume %s, which has the data of the former key. "+
					"Give the new volume another key", other, v.Common.Named, v.Common.Name())
			}
			named[v.Common.Name()] = v.Common.Named

			_, exists := volumes[v.Common.Name()]
			if err := b.Project.Absent[v.Common.Key]; err != nil && !exists && !b.RestoresBackup {
				return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
			}
		}
	}
	return b.checkSharedNames()
}

// checkSharedNames returns an error if two different Compose volumes would map to the same folder in shared storage.
func (b appBuilder) checkSharedNames() error {
	named := map[string]string{}
	folders := b.sharedFolders()
	for _, key := range slices.Sorted(maps.Keys(folders)) {
		name := b.Project.Volume(key).Named
		if other, there := named[folders[key]]; there && other != name {
			return refuse("the volumes named %q and %q would both be the folder %s, which has the data of the former key. "+
				"Give the new volume another key", other, name, folders[key])
		}
		named[folders[key]] = name
	}
	return nil
}
