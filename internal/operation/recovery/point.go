package recovery

import (
	"cmp"
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file handles a restore_point argument that names a backup. It downloads the backup while the group keeps running, and turns the download into an
// ordinary restore point. The rollout then returns the group to that restore point.

// openReturnTarget opens the backup that restore_point names, and checks that the group can return to it. The rollout would detect such problems only
// after the download.
func (j *Job) openReturnTarget(ctx context.Context, id string) (*openedBackup, error) {
	choice := choiceOf(id)
	c, err := j.listFor(ctx, choice, j.owner())
	if err != nil {
		return nil, err
	}
	chosen, err := c.choose(choice, j.Engine.Clock.Now(), j.localOrigin(), j.owner(), j.From)
	if err != nil {
		return nil, err
	}
	opened, err := j.openBackup(ctx, c, chosen, choice)
	if err != nil {
		return nil, err
	}

	// The restore point will be named after the backup's short ID, so restore_point must spell the ID in exactly that way.
	if app.BackupPoint(id) != opened.pointName() {
		wanted := opened.pointName()
		if opened.replays() {
			wanted = app.MomentText(opened.dataTime())
		}
		return nil, validationError("set restore_point = %q for %s", wanted, opened)
	}
	if err := j.checkReturn(opened); err != nil {
		return nil, err
	}
	if err := j.checkImages(ctx, opened); err != nil || j.clusterSource == nil {
		return opened, err
	}

	// A clustered App needs room for a second cluster, which starts from the only volume of the backup.
	return opened, inventory.Errors(restore.SpaceProblems(ctx, j.Engine.Incus, j.spaceForNewCluster(opened.Volumes[0])))
}

// checkReturn rejects a backup that was made with other images than the configured ones, or that lacks a configured volume.
func (j *Job) checkReturn(opened *openedBackup) error {
	for _, want := range j.Wants {
		saved, _ := opened.App(want.App.Name)
		// If both versions are known, the images of a clustered App may differ: checkVersions compares the versions instead. The same goes for a moment,
		// at which the App may already have had a later image than its backup.
		comparesVersions := (j.clusterSource != nil || opened.replays()) && saved.Version != "" && want.App.Version != ""
		if saved.Image != "" && len(want.ReplicaList()) > 0 && !want.HasImage(saved.Image) && !comparesVersions {
			return validationError("%s has the data of %s, but %s has the image %q. Change that image too. `homelabops history %s %s` lists all edits",
				opened, saved.Image, want.App.Name, want.App.Image, rollout.OwnerOf(j.Wants), want.RestorePoint)
		}
	}

	for _, desired := range j.desiredVolumes() {
		excluded := slices.Contains(opened.Exclude, desired.key()) || (desired.isOfCluster && j.Excludes(desired.key()))
		// The backup may lack a volume that is excluded, that mounts a single file, or that has replaced a server folder (adopt_folders).
		if !desired.IsFile() && !desired.isAdopted() && !excluded &&
			!slices.ContainsFunc(opened.Volumes, func(v backup.Volume) bool { return desired.matches(v.Identity) }) {
			return validationError("%s lacks volume %s. Choose another backup, or return to the volumes of that time", opened, desired.name)
		}
	}

	if len(opened.Volumes) == 0 {
		return validationError("%s has no volumes, and a return never changes a folder of the server", opened)
	}
	return nil
}

// downloadRestorePoint downloads a backup, and makes it a restore point of the running group.
func (j *Job) downloadRestorePoint(ctx context.Context, id string) error {
	opened, err := j.openReturnTarget(ctx, id)
	if err != nil {
		return err
	}

	if j.clusterSource != nil {
		err = j.createClusterRestorePoint(ctx, opened)
	} else {
		_, err = j.createRestorePoint(ctx, opened, j.live.Volumes)
	}
	if err == nil {
		j.warn("Backup was downloaded", "restore point %s has the data of %s%s.", app.BackupPoint(id),
			opened, opened.exclusionsClause()+j.describeAdoptedSince(opened))
	}
	return err
}

// pointOf returns the description of a backup as a restore point, leaving the list of volumes empty. The point is joint: it covers all Apps at one moment.
func (j *Job) pointOf(opened *openedBackup) restore.Point {
	p := restore.Point{Name: opened.pointName(), Owner: j.owner(), Reason: restore.Backup, Time: opened.dataTime(), IsJoint: true}
	for _, a := range opened.Apps {
		if want := j.Wants[0].App; opened.replays() && a.Name == want.Name { // the configured image has replayed the log
			a = backup.App{Name: a.Name, Version: want.Version, Image: want.Image}
		}
		p.Apps = append(p.Apps, restore.App{Name: a.Name, Version: a.Version, Image: a.Image, Digest: a.Digest, Upstream: a.Upstream != ""})
	}
	return p
}

// createRestorePoint makes a backup a restore point of the given live volumes. It downloads the data for each live volume into a spare: a separate
// volume whose snapshots count as snapshots of the live one. It reuses the downloads that an earlier apply has completed.
func (j *Job) createRestorePoint(ctx context.Context, opened *openedBackup, liveVolumes []volume.Stored) (restore.Point, error) {
	p := j.pointOf(opened)
	// complete lists the spares that were downloaded earlier. err is checked after the loop.
	complete, err := j.Engine.Volumes(nil).Where(ctx, nil, mayBeDownload, func(v volume.Stored) bool { return v.Config[app.KeyDownload] == j.owner() })

	spares := map[string]string{}          // the name of each live volume's spare
	missing := map[string]volume.Partial{} // the spares to download, keyed by their folder in the backup
	for _, v := range opened.Volumes {
		live := findCounterpart(liveVolumes, v)
		if live == nil {
			continue
		}

		spare := volume.SpareFor(*live, j.owner(), "-"+p.Name)
		// The spare maps file owners as the live volume does, or else as the volume in the backup did.
		spare.Config = inventory.Patched(spare.Config, map[string]string{incus.ShiftedKey: cmp.Or(live.Config[incus.ShiftedKey], v.Config[incus.ShiftedKey])})
		spare.Config[app.KeyDownload] = j.owner()
		spares[live.Name] = spare.FinalName
		p.Volumes = append(p.Volumes, restore.Volume{App: v.Owner(), Name: live.Name, Pool: live.Pool, Node: live.Node})
		if !slices.ContainsFunc(complete, func(have volume.Stored) bool { return have.Name == spare.FinalName && have.Location == spare.Location }) {
			missing[v.Folder] = spare
		}
	}

	if err == nil {
		err = j.fillVolumes(ctx, opened, missing)
	}
	if err != nil {
		return p, err
	}
	// Take the snapshots on the spares, and record them under the names of the live volumes.
	return p, j.Engine.PointStore().TakeOfSpares(ctx, p, func(name string) string { return spares[name] })
}
