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
	c, err := j.catalog(ctx, id)
	if err != nil {
		return nil, err
	}
	chosen, err := c.choose(id, j.origin(), j.owner(), j.From)
	if err != nil {
		return nil, err
	}
	f, err := j.open(ctx, c, chosen)
	if err != nil {
		return nil, err
	}

	if id != f.snapshot.ID {
		return nil, validationError("set restore_point = %q for %s", app.BackupPoint(f.snapshot.ID), f)
	}
	if err := j.checkReturn(f); err != nil {
		return nil, err
	}
	if err := j.checkImages(ctx, f); err != nil || j.source == nil {
		return f, err
	}
	return f, inventory.Errors(restore.SpaceProblems(ctx, j.Engine.Incus, j.spaceForNewCluster(f.Volumes[0])))
}

// checkReturn rejects a backup that was made with other images than the configured ones, or that lacks a configured volume.
func (j *Job) checkReturn(f *openedBackup) error {
	for _, want := range j.Wants {
		saved, _ := f.App(want.App.Name)
		comparesVersions := j.source != nil && saved.Version != "" && want.App.Version != "" // checkVersions compares the versions instead
		if saved.Image != "" && len(want.ReplicaList()) > 0 && !want.HasImage(saved.Image) && !comparesVersions {
			return validationError("%s has the data of %s, but %s has the image %q. Change that image too. `homelabops history %s %s` lists all edits",
				f, saved.Image, want.App.Name, want.App.Image, rollout.OwnerOf(j.Wants), want.RestorePoint)
		}
	}

	for _, w := range j.desiredVolumes() {
		excluded := slices.Contains(f.Exclude, w.key()) || (w.ofCluster && j.Excludes(w.key())) // the return doesn't need an excluded volume
		if !w.IsFile() && !w.isAdopted() && !excluded && !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return w.matches(v.Identity) }) {
			return validationError("%s lacks volume %s. Choose another backup, or return to the volumes of that time", f, w.name)
		}
	}

	if len(f.Volumes) == 0 {
		return validationError("%s has no volumes, and a return never changes a folder of the server", f)
	}
	return nil
}

// downloadRestorePoint downloads a backup, and makes it a restore point of the running group.
func (j *Job) downloadRestorePoint(ctx context.Context, id string) error {
	f, err := j.openReturnTarget(ctx, id)
	if err != nil {
		return err
	}

	if j.source != nil {
		err = j.createClusterRestorePoint(ctx, f)
	} else {
		_, err = j.createRestorePoint(ctx, f, j.live.Volumes)
	}
	if err == nil {
		j.warn("Backup was downloaded", "restore point %s has the data of %s%s.", app.BackupPoint(id), f, f.exclusionsClause()+j.describeAdoptedSince(f))
	}
	return err
}

// pointOf returns the description of a backup as a restore point, leaving the list of volumes empty.
func (j *Job) pointOf(f *openedBackup) restore.Point {
	p := restore.Point{Name: app.BackupPoint(f.snapshot.ID), Owner: j.owner(), Reason: restore.Backup, Time: f.Time, Joint: true}
	for _, a := range f.Apps {
		p.Apps = append(p.Apps, restore.App{Name: a.Name, Version: a.Version, Image: a.Image, Digest: a.Digest, Upstream: a.Upstream != ""})
	}
	return p
}

// createRestorePoint makes a backup a restore point of the given live volumes. It downloads the data for each live volume into a spare: a separate
// volume whose snapshots count as snapshots of the live one. It reuses the downloads that an earlier apply has completed.
func (j *Job) createRestorePoint(ctx context.Context, f *openedBackup, liveVolumes []volume.Stored) (restore.Point, error) {
	p := j.pointOf(f)
	complete, err := j.Engine.Volumes(nil).Where(ctx, nil, mayBeDownload, func(v volume.Stored) bool { return v.Config[app.KeyDownload] == j.owner() })

	spares, missing := map[string]string{}, map[string]volume.Partial{}
	for _, v := range f.Volumes {
		live := findCounterpart(liveVolumes, v)
		if live == nil {
			continue
		}

		spare := volume.SpareFor(*live, j.owner(), "-"+p.Name)
		spare.Config = inventory.Patched(spare.Config, map[string]string{incus.ShiftedKey: cmp.Or(live.Config[incus.ShiftedKey], v.Config[incus.ShiftedKey])})
		spare.Config[app.KeyDownload], spares[live.Name] = j.owner(), spare.Final
		p.Volumes = append(p.Volumes, restore.Volume{App: v.Holder(), Name: live.Name, Pool: live.Pool, Node: live.Node})
		if !slices.ContainsFunc(complete, func(have volume.Stored) bool { return have.Name == spare.Final && have.Location == spare.Location }) {
			missing[v.Folder] = spare
		}
	}

	if err == nil {
		err = j.fillVolumes(ctx, f, missing)
	}
	if err != nil {
		return p, err
	}
	return p, j.Engine.Points().TakeOfSpares(ctx, p, func(name string) string { return spares[name] })
}
