package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// checkVolumeNames returns an error if two different Compose volumes would map to the same Incus volume, or if a new volume should be filled from a
// local folder that is missing. volumes holds the existing volumes by Incus name.
//
// Docker identifies a volume by its `name` (Named), whereas the Incus name derives from the volume's key in the Compose file. A volume keeps its
// Incus name when the user changes that key, so a new volume that takes the former key would collide with it.
func checkVolumeNames(b appBuilder, volumes map[string]volume.Stored, wants []plan.Request) error {
	named := map[string]string{}
	for _, want := range wants {
		for _, v := range want.App.Volumes {
			// Skip volumes that don't belong to the stack, and removed services (no replicas), whose volumes other services may take over.
			if v.Common == nil || len(want.ReplicaList()) == 0 {
				continue
			}
			if other, isTaken := named[v.Common.Name()]; isTaken && other != v.Common.Named {
				return refuse("the volumes named %q and %q would both be the Incus volume %s, which has the data of the former key. "+
					"Give the new volume another key", other, v.Common.Named, v.Common.Name())
			}
			named[v.Common.Name()] = v.Common.Named

			_, exists := volumes[v.Common.Name()]
			if missingFolderErr := b.Project.MissingFolders[v.Common.Key]; missingFolderErr != nil && !exists && !b.RestoresBackup {
				return fmt.Errorf("%w: %w", inventory.ErrRefused, missingFolderErr)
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
		if other, isTaken := named[folders[key]]; isTaken && other != name {
			return refuse("the volumes named %q and %q would both be the folder %s, which has the data of the former key. "+
				"Give the new volume another key", other, name, folders[key])
		}
		named[folders[key]] = name
	}
	return nil
}

// checkTilde returns an error if volume v would replace a mounted home folder of the server. Version 4a513180 resolved ~ in an included Compose file
// to a folder of the server, whereas such a path is now a volume, which would start empty.
func (b appBuilder) checkTilde(service string, before renderer.App, v renderer.Volume) error {
	folder := b.Project.Folders[v.Common.Key]
	for _, device := range before.Devices {
		if strings.HasPrefix(folder, "~") && app.IsHostPath(device) && device["path"] == v.Path {
			return fmt.Errorf("%w: %s is the server's %s now, but %s is a volume. To keep using the data, write its absolute path. "+
				"To start without it, set overrides = { %q = { start_empty = [%[2]q] } }", inventory.ErrRefused, v.Path, device["source"], folder, service)
		}
	}
	return nil
}
