package recovery

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file handles Apps whose replicas form a cluster, such as PostgreSQL. The backup of a cluster holds the data volume of one member, called the
// seed. A restore gives the seed to the first replica, and the rollout forms a new cluster from it.
//
// "Cluster" never means a cluster of Incus here. j.Wants[0] is the request of the App, and j.clusterSource says how to back up its cluster. A "return"
// takes a running App back to the data of a restore point.

// archiveSetting returns the name of the setting with which the App writes to an external archive, such as that of PostgreSQL's write-ahead log,
// or "" if it writes to none. Two clusters must never write to the same archive. An App with a single server can have an archive too.
func (j *Job) archiveSetting() string {
	kind, _ := j.Engine.Types.Get(j.Wants[0].App.Type)
	if seeder, ok := kind.(renderer.Seeder); ok {
		return seeder.Source(j.Wants[0].App).Archive
	}
	return ""
}

// checkCluster returns an error if the cluster could not be restored from its backups.
func (j *Job) checkCluster() error {
	if j.clusterSource == nil { // the App's type can't back up its cluster
		return validationError("its instances form a cluster, which a pause would disturb and which snapshots can't restore. " +
			"Remove backup. Let the software write a dump to a volume of another App, and back that up")
	}
	return j.checkClusterCoverage(j.clusterSource.Volume, j.Wants[0].App.Volumes)
}

// checkArchive rejects the creation of a copy (backup.from) that would write into the archive of the original App.
func (j *Job) checkArchive() error {
	// A restore only takes place while the App has no active instance (isServing).
	if j.archiveSetting() != "" && j.From != "" && j.RequestsRestore() && !j.isServing() {
		return validationError("a copy with backup.from would write into the archive of the original, because it has %s. "+
			"Create it without that setting, and then give it an archive of its own", j.archiveSetting())
	}
	return nil
}

// checkSeed rejects the backup of a cluster if the App is configured as a plain server that can't start on that data.
func (j *Job) checkSeed(opened *openedBackup) error {
	a := j.Wants[0].App
	kind, _ := j.Engine.Types.Get(a.Type)
	seeder, ok := kind.(renderer.Seeder)
	cannotStartFromSeed := ok && seeder.Source(a).Path == "" // Path is the folder into which a seed would go
	if cannotStartFromSeed && slices.ContainsFunc(opened.Volumes, func(v backup.Volume) bool { return v.Seed }) {
		return validationError("%s has the data of a cluster, on which a plain server can't start. Restore it with the image and the upstreams of that time. "+
			"One replica is enough", opened)
	}
	return nil
}

// archiveWarnings warns if a restored App has an archive. The App continues from an earlier state, so what it writes may conflict with the later entries
// that the archive already has.
func (j *Job) archiveWarnings() []inventory.Problem {
	returnsToRestorePoint := j.Wants[0].GoesBackTo(j.Wants[0].Prior.App) != ""
	restores := returnsToRestorePoint || (j.RequestsRestore() && !j.isServing())
	if !restores || j.archiveSetting() == "" {
		return nil
	}
	return []inventory.Problem{inventory.Warning("Archive gets a second history", "the restored cluster reuses timeline numbers that the archive "+
		"of %s may already have. Point that setting to an empty archive in the same apply", j.archiveSetting())}
}

// createClusterRestorePoint downloads the seed of a backup as a restore point of the cluster, unless an earlier apply has done so.
func (j *Job) createClusterRestorePoint(ctx context.Context, opened *openedBackup) error {
	p := j.pointOf(opened)
	existing, err := j.Engine.PointStore().ClusterPoints(ctx, j.owner())
	if err != nil || slices.ContainsFunc(existing, func(have restore.Point) bool { return have.Name == p.Name }) {
		return err
	}

	volumes, err := j.planVolumes(ctx, opened)
	if err != nil {
		return err
	}

	folder := opened.Volumes[0].Folder // the seed is the only volume; a backup stores each volume as a folder
	seed := volume.SeedFor(volumes[folder], p.Name, p.SeedTag())
	seed.Config[app.KeyDownload] = j.owner() // marks the volume for deletion after a successful apply
	return j.fillVolumes(ctx, opened, map[string]volume.Partial{folder: seed})
}

// spaceForNewCluster returns the bytes needed in each pool for a return to a backup. Each member of the new cluster gets a copy of the seed while the
// live volumes still exist.
func (j *Job) spaceForNewCluster(seed backup.Volume) map[inventory.Location]uint64 {
	if slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyPendingReturn] != "" }) {
		return nil // an interrupted return has already passed this check, and its members occupy the space now
	}

	needs := map[inventory.Location]uint64{}
	for _, v := range j.live.Volumes {
		if v.Config[app.KeyVolume] == seed.Config[app.KeyVolume] {
			needs[v.Location] += seed.Bytes
		}
	}
	return needs
}

// singleMemberRequest returns the request for the drill of a cluster: only the first replica, without upstreams. It drops the user's health check, which
// may need the other members.
func singleMemberRequest(want plan.Request) plan.Request {
	if want.Replicas.PerNode {
		want.Nodes = []string{want.ReplicaList()[0].Node}
	} else {
		want.Replicas = app.Replicas{Count: 1}
	}

	want.App.Alone = true
	want.App.Replicas = 1
	want.App.Upstreams = nil
	want.App.Health = nil
	return want
}
