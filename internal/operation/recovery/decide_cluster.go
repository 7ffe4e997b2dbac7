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

// This file contains the rules for backing up an App whose replicas form a cluster, such as PostgreSQL. Its backup holds the data volume of a single
// member, called the seed, from which a restore forms a new cluster. The file does no I/O.

// checkClusterCoverage returns an error unless the backup would contain the whole data volume and nothing else. dataVolume is that volume's name in the
// configuration, or "" if the data is not on a volume.
func (p Policy) checkClusterCoverage(dataVolume string, volumes []renderer.Volume) error {
	for _, v := range volumes {
		switch isData := v.Name == dataVolume; {
		case isData && (v.Shared || v.Existing != ""): // an existing volume is one that the provider doesn't manage, and never backs up
			return validationError("the members of a cluster need volumes of their own for a backup, but volume %q is shared or existing", v.Name)
		case isData && (p.Excludes(v.Name) || len(p.ExcludedIn(v.Name)) > 0 || p.ExcludeCaches): // all or a part of the data is excluded
			return validationError("a cluster can't start on a part of volume %q. Remove it from backup.exclude, and remove backup.exclude_caches", v.Name)
		case !isData && v.Existing == "" && !p.Excludes(v.Name): // a second volume would be backed up
			return validationError("the backup of a cluster has only the volume with its data, because two snapshots of a running member would not fit "+
				"together. Add %q to backup.exclude, or remove that volume", v.Name)
		}
	}

	switch {
	case dataVolume == "":
		return validationError("its data is on no volume, so a backup would be empty. Add a volume for it")
	case p.MaxPause != 0:
		return validationError("the backup of a cluster pauses nothing. Remove backup.max_pause")
	case len(p.Folders) > 0:
		return validationError("the backup of a cluster has only the volume with its data. Remove backup.folders")
	}
	return nil
}

// assignSeedVolume returns the volumes of a backup, with the seed renamed so that it belongs to the App's first replica. source is nil unless the App is
// a cluster, which gets only the seed. A single server can also start from the backup of a cluster, and a cluster from the backup of a single server.
func assignSeedVolume(volumes []backup.Volume, want plan.DesiredState, source *app.Source) ([]backup.Volume, error) {
	if source != nil {
		// Keep only the data volumes that were mounted at the time of the backup.
		volumes = slices.DeleteFunc(volumes, func(v backup.Volume) bool { return v.Unused || v.Config[app.KeyVolume] != source.Volume })
		if len(volumes) > 1 {
			return nil, validationError("the backup has the volumes of several replicas, but a cluster starts from one. Restore it with the type of that time")
		}
	}

	replicas := want.ReplicaList()
	for n, v := range volumes {
		if (source == nil && !v.Seed) || len(replicas) == 0 { // no cluster is involved, or there is no replica to get the seed
			continue
		}
		first := replicas[0].Key
		name := want.VolumeName(first, renderer.Volume{Name: v.Config[app.KeyVolume]})
		if source != nil {
			name = app.VolumeOfGeneration(name, 0) // each generation of a member has its own volume, and a new cluster starts with generation 0
		}
		volumes[n].Identity = volume.Identity{Name: name, Config: inventory.Patched(v.Config, map[string]string{app.KeyReplica: first})}
	}
	return volumes, nil
}
