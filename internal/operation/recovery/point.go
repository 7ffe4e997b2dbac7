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

// target returns the backup that restore_point names, if the group can return to it. The engine would find that out only after the download.
func (j *Job) target(ctx context.Context, id string) (*found, error) {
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
		return nil, refuse("set restore_point = %q for %s", app.BackupPoint(f.snapshot.ID), f)
	}
	if err := j.checkReturn(f); err != nil {
		return nil, err
	}
	if err := j.checkImages(ctx, f); err != nil || j.source == nil {
		return f, err
	}
	return f, inventory.Errors(restore.SpaceProblems(ctx, j.Engine.Incus, j.copiesNeeded(f.Volumes[0])))
}

// checkReturn refuses a backup that has other images than the configuration, or lacks one of its volumes.
func (j *Job) checkReturn(f *found) error {
	for _, want := range j.Wants {
		then, _ := f.App(want.App.Name)
		goesByVersion := j.source != nil && then.Version != "" && want.App.Version != "" // see checkVersions
		if then.Image != "" && len(want.ReplicaList()) > 0 && !want.HasImage(then.Image) && !goesByVersion {
			return refuse("%s has the data of %s, but %s has the image %q. Change that image too. `homelabops history %s %s` lists all edits",
				f, then.Image, want.App.Name, want.App.Image, rollout.OwnerOf(j.Wants), want.RestorePoint)
		}
	}
	for _, w := range j.wanted() {
		excluded := slices.Contains(f.Exclude, w.key()) || (w.ofCluster && j.Excludes(w.key())) // the return doesn't need it
		if !w.IsFile() && !w.isAdopted() && !excluded && !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return w.is(v.Identity) }) {
			return refuse("%s lacks volume %s. Choose another backup, or return to the volumes of that time", f, w.name)
		}
	}
	if len(f.Volumes) == 0 {
		return refuse("%s has no volumes, and a return never changes a folder of the server", f)
	}
	return nil
}

// download makes a backup a restore point of the running group.
func (j *Job) download(ctx context.Context, id string) error {
	f, err := j.target(ctx, id)
	if err != nil {
		return err
	}

	if j.source != nil {
		err = j.asSeed(ctx, f)
	} else {
		_, err = j.asPoint(ctx, f, j.live.Volumes)
	}
	if err == nil {
		j.warn("Backup was downloaded", "restore point %s has the data of %s%s.", app.BackupPoint(id), f, f.without()+j.adoptedAfter(f))
	}
	return err
}

// pointOf returns the restore point of a backup, without its volumes.
func (j *Job) pointOf(f *found) restore.Point {
	p := restore.Point{Name: app.BackupPoint(f.snapshot.ID), Owner: j.owner(), Reason: restore.Backup, Time: f.Time, Joint: true}
	for _, a := range f.Apps {
		p.Apps = append(p.Apps, restore.App{Name: a.Name, Version: a.Version, Image: a.Image, Digest: a.Digest, Upstream: a.Upstream != ""})
	}
	return p
}

// asPoint restores a backup into spares of some volumes, and makes these a restore point. It reuses what an earlier apply has completed.
func (j *Job) asPoint(ctx context.Context, f *found, of []volume.Stored) (restore.Point, error) {
	p := j.pointOf(f)
	complete, err := j.Engine.Volumes(nil).Where(ctx, nil, mayBeDownload, func(v volume.Stored) bool { return v.Config[app.KeyDownload] == j.owner() })
	spares, missing := map[string]string{}, map[string]volume.Partial{}
	for _, v := range f.Volumes {
		live := counterpart(of, v)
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
		err = j.fill(ctx, f, missing)
	}
	if err != nil {
		return p, err
	}
	return p, j.Engine.Points().TakeOfSpares(ctx, p, func(name string) string { return spares[name] })
}
