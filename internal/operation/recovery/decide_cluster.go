package recovery

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file decides, without I/O, what the backup of a cluster may consist of, and which replica gets it.

// coversCluster returns an error unless a backup has all of the volume with the data, and nothing else. data is the key of that volume.
func (p Policy) coversCluster(data string, volumes []renderer.Volume) error {
	for _, v := range volumes {
		switch isData := v.Name == data; {
		case isData && (v.Shared || v.Existing != ""):
			return refuse("the members of a cluster need volumes of their own for a backup, but volume %q is shared or existing", v.Name)
		case isData && (p.Excludes(v.Name) || len(p.ExcludedIn(v.Name)) > 0 || p.ExcludeCaches):
			return refuse("a cluster can't start on a part of volume %q. Remove it from backup.exclude, and remove backup.exclude_caches", v.Name)
		case !isData && v.Existing == "" && !p.Excludes(v.Name):
			return refuse("the backup of a cluster has only the volume with its data, because two snapshots of a running member would not fit "+
				"together. Add %q to backup.exclude, or remove that volume", v.Name)
		}
	}

	switch {
	case data == "":
		return refuse("its data is on no volume, so a backup would be empty. Add a volume for it")
	case p.MaxPause != 0:
		return refuse("the backup of a cluster pauses nothing. Remove backup.max_pause")
	case len(p.Folders) > 0:
		return refuse("the backup of a cluster has only the volume with its data. Remove backup.folders")
	}
	return nil
}

// seeded returns the volumes of a backup as an App gets them. source is nil unless that App is a cluster. The volume from which a cluster starts goes
// to the first replica. A single server can also start from it, and a cluster from the backup of a single server.
func seeded(volumes []backup.Volume, want plan.DesiredState, source *app.Source) ([]backup.Volume, error) {
	if source != nil {
		volumes = slices.DeleteFunc(volumes, func(v backup.Volume) bool { return v.Unused || v.Config[app.KeyVolume] != source.Volume })
		if len(volumes) > 1 {
			return nil, refuse("the backup has the volumes of several replicas, but a cluster starts from one. Restore it with the type of that time")
		}
	}

	replicas := want.ReplicaList()
	for n, v := range volumes {
		if (source == nil && !v.Seed) || len(replicas) == 0 {
			continue
		}
		first := replicas[0].Key
		name := want.VolumeName(first, renderer.Volume{Name: v.Config[app.KeyVolume]})
		if source != nil {
			name = app.VolumeOfGeneration(name, 0)
		}
		volumes[n].Identity = volume.Identity{Name: name, Config: inventory.Patched(v.Config, map[string]string{app.KeyReplica: first})}
	}
	return volumes, nil
}
