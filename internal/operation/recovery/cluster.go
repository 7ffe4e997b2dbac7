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

// The backup of a cluster has the volume of one member. A restore gives it to the first replica, and the engine forms a new cluster from that.

// archive returns renderer.Source.Archive. A single server can have one too.
func (j *Job) archive() string {
	kind, _ := j.Engine.Types.Get(j.Wants[0].App.Type)
	if seeder, ok := kind.(renderer.Seeder); ok {
		return seeder.Source(j.Wants[0].App).Archive
	}
	return ""
}

// checkCluster returns an error if the backups of a cluster could not bring it back.
func (j *Job) checkCluster() error {
	if j.source == nil {
		return refuse("its instances form a cluster, which a pause would disturb and which snapshots can't restore. " +
			"Remove backup. Let the software write a dump to a volume of another App, and back that up")
	}
	return j.coversCluster(j.source.Volume, j.Wants[0].App.Volumes)
}

// checkArchive refuses a copy that would write into the archive of its original.
func (j *Job) checkArchive() error {
	if j.archive() != "" && j.From != "" && j.Restores() && !j.serves() {
		return refuse("a copy with backup.from would write into the archive of the original, because it has %s. "+
			"Create it without that setting, and then give it an archive of its own", j.archive())
	}
	return nil
}

// checkSeed refuses the backup of a cluster for an App that can't start on it.
func (j *Job) checkSeed(f *found) error {
	a := j.Wants[0].App
	kind, _ := j.Engine.Types.Get(a.Type)
	seeder, ok := kind.(renderer.Seeder)
	if ok && seeder.Source(a).Path == "" && slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return v.Seed }) {
		return refuse("%s has the data of a cluster, on which a plain server can't start. Restore it with the image and the upstreams of that time. "+
			"One replica is enough", f)
	}
	return nil
}

// checkAgents refuses agents of an earlier release, which would freeze a cluster. Only an apply checks that, because it may replace them first.
func (j *Job) checkAgents(ctx context.Context) error {
	if j.source == nil {
		return nil
	}

	for _, name := range j.Destinations() {
		agents, err := backup.FindAgents(ctx, j.Engine.Points(), name)
		if err != nil {
			return err
		}
		for _, a := range agents {
			if a.Running() && !a.Settings.Clusters {
				return refuse("%s is from an earlier provider, and can't back up a cluster. First apply the homelabops_backup %q", a.Name, name)
			}
		}
	}
	return nil
}

// archiveNotices warns that restored data continues an archive from an earlier point.
func (j *Job) archiveNotices() []inventory.Problem {
	restores := j.Wants[0].GoesBackTo(j.Wants[0].Prior.App) != "" || (j.Restores() && !j.serves())
	if !restores || j.archive() == "" {
		return nil
	}
	return []inventory.Problem{inventory.Warning("Archive gets a second history", "the restored cluster reuses timeline numbers that the archive "+
		"of %s may already have. Point that setting to an empty archive in the same apply", j.archive())}
}

// asSeed makes a backup a restore point of a cluster. It reuses the download of an earlier apply.
func (j *Job) asSeed(ctx context.Context, f *found) error {
	p := j.pointOf(f)
	existing, err := j.Engine.Points().OfCluster(ctx, j.owner())
	if err != nil || slices.ContainsFunc(existing, func(have restore.Point) bool { return have.Name == p.Name }) {
		return err
	}

	volumes, err := j.place(ctx, f)
	if err != nil {
		return err
	}

	folder := f.Volumes[0].Folder
	seed := volume.SeedFor(volumes[folder], p.Name, p.SeedTag())
	seed.Config[app.KeyDownload] = j.owner()
	return j.fill(ctx, f, map[string]volume.Partial{folder: seed})
}

// copiesNeeded returns the space that the members of a new cluster need for their copies of a backup, beside the live ones.
func (j *Job) copiesNeeded(seed backup.Volume) map[inventory.Location]uint64 {
	if slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyReturn] != "" }) {
		return nil // an interrupted return has passed this check, and its members have the space now
	}

	needs := map[inventory.Location]uint64{}
	for _, v := range j.live.Volumes {
		if v.Config[app.KeyVolume] == seed.Config[app.KeyVolume] {
			needs[v.Location] += seed.Bytes
		}
	}
	return needs
}

// alone returns the request for the drill of a cluster: its first replica, without upstreams. The user's health check may need the others.
func alone(want plan.Request) plan.Request {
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
