package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// This file has backup.restore. It acts only for a group without instances, and never changes a volume that has the group's data.

// stock is what a group without instances finds on the server.
type stock struct {
	data    []volume.Stored // its own, or that of an upstream with which it has run
	fresh   []volume.Stored // of upstreams that Terraform has created before it
	begun   []volume.Stored // from a restore that no successful apply has followed
	missing []wanted
}

func (j *Job) stock() (s stock) {
	for _, v := range j.live.Volumes {
		switch own := v.Identity().Holder() == j.owner(); {
		case !own && v.Config[app.KeyInBackup] == "":
			s.fresh = append(s.fresh, v)
		case v.Config[app.KeyRestoring] != "":
			s.begun = append(s.begun, v)
		default:
			s.data = append(s.data, v)
		}
	}
	s.missing = slices.DeleteFunc(j.wanted(), func(w wanted) bool {
		return slices.ContainsFunc(j.live.Volumes, func(v volume.Stored) bool { return w.is(v.Identity()) })
	})
	return s
}

// needs reports whether a volume of a backup has data that the server lacks.
func (s stock) needs(v backup.Volume) bool {
	return slices.ContainsFunc(s.missing, func(w wanted) bool { return w.is(v.Identity) }) || counterpart(s.fresh, v) != nil
}

func counterpart(all []volume.Stored, v backup.Volume) *volume.Stored {
	if at := slices.IndexFunc(all, func(have volume.Stored) bool { return have.Identity().Same(v.Identity) }); at >= 0 {
		return &all[at]
	}
	return nil
}

func names(all []volume.Stored) string {
	var texts []string
	for _, v := range all {
		texts = append(texts, v.Name+" in "+v.String())
	}
	return strings.Join(texts, ", ")
}

func (j *Job) serves() bool {
	return slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool {
		return !j.Wants[0].App.Restore[raw.Config[app.KeyApp]] && app.Current(raw.Config)[app.KeyPhase] == string(app.Active)
	})
}

// decide returns the backup that the group starts with; nil for none.
func (j *Job) decide(ctx context.Context, s stock) (*found, error) {
	switch lacks := len(s.missing)+len(s.fresh) > 0; {
	case j.serves(), !lacks && len(s.begun) == 0:
		return nil, nil
	case j.Restore == None && lacks && len(s.begun) > 0:
		return nil, refuse("an earlier apply has restored only a part of its data. Set backup.restore = %q, or delete the volumes %s", Latest, names(s.begun))
	case j.Restore == None:
		return nil, nil
	}
	c, err := j.catalog(ctx, cmp.Or(j.Restore, Latest))
	id, from, known := cmp.Or(j.Restore, Latest), cmp.Or(j.From, j.owner()), len(c.of(j.owner())) > 0
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w\nTo start without a look at the repository, set backup.restore = %q", err, None)
	case len(s.begun) > 0:
		if begun := s.begun[0].Config[app.KeyRestoring]; id == Latest {
			id = begun
		} else if !strings.HasPrefix(id, begun) {
			return nil, refuse("an earlier apply has restored backup %s. To use another one, first delete the volumes %s", begun, names(s.begun))
		}
	case !known && !j.Restores():
		return nil, nil
	case known && len(s.data) > 0:
		id, from = Latest, j.owner()
	case known && from != j.owner() && id == Latest:
		return nil, refuse("the repository has backups of both %q and %q. Remove backup.from, or set backup.restore to the ID of a backup", j.owner(), from)
	}
	f, err := j.open(ctx, c, id, from)
	if err != nil {
		return nil, err
	}
	return j.accept(f, s)
}

func (j *Job) accept(f *found, s stock) (*found, error) {
	at := slices.IndexFunc(f.Volumes, s.needs)
	switch {
	case len(s.data) > 0 && at < 0:
		return nil, nil
	case len(s.data) > 0:
		return nil, refuse("the server has the volumes %s, but not the data of %s, which is in %s. Data from two moments may not fit together. "+
			"To restore all, rename or delete these volumes. To go on without the backup, set backup.restore = %q", names(s.data), f.Volumes[at].Name, f, None)
	case len(s.begun) > 0:
	case !j.Restores():
		return nil, refuse("it would start without its data, but the repository has %s. Set backup.restore = %q to restore that, or %q to start empty",
			f, Latest, None)
	case at < 0:
		return nil, refuse("%s has none of its volumes. Use the configuration of that time", f)
	}
	return f, j.checkVersions(f)
}

// notices says what a backup gives a group, and what not.
func (j *Job) notices(f *found, s stock) []inventory.Problem {
	all := []inventory.Problem{inventory.Notice("Restore from a backup", "it starts with the data of %s", f)}
	for _, w := range s.missing {
		if !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return w.is(v.Identity) }) {
			all = append(all, inventory.Notice(notCovered, "backup %s lacks volume %s, which starts empty", f.snapshot.ID, w.name))
		}
	}
	for _, have := range s.fresh {
		if slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return v.Same(have.Identity()) }) {
			all[0].Err = fmt.Errorf("%w. That replaces volume %s of its upstream, which is kept under another name", all[0].Err, have.Name)
		} else {
			all = append(all, inventory.Notice(notCovered, "backup %s lacks volume %s of its upstream, which stays as it is", f.snapshot.ID, have.Name))
		}
	}
	return all
}

func (j *Job) restore(ctx context.Context) error {
	s := j.stock()
	f, err := j.decide(ctx, s)
	if f == nil || err != nil {
		return err
	}
	volumes, err := j.place(ctx, f)
	if err != nil {
		return err
	}
	for _, v := range f.Volumes {
		if v.Holder() != j.owner() || counterpart(j.live.Volumes, v) != nil {
			delete(volumes, v.Folder)
		}
	}
	for v := range maps.Values(volumes) {
		v.Config[app.KeyRestoring] = f.snapshot.ID
	}
	if err := j.fill(ctx, f, volumes); err != nil {
		return err
	}
	if err := j.restoreUpstreams(ctx, f, s.fresh); err != nil {
		return err
	}
	for _, p := range j.notices(f, s) {
		j.warnings = append(j.warnings, plan.Warning{Title: p.Notice, Text: p.Err.Error() + "."})
	}
	j.restored = f
	return j.tagVolumes(ctx, f.snapshot.ID)
}

// restoreUpstreams replaces the data with which the upstreams have started. Their own applies don't know of the backup.
func (j *Job) restoreUpstreams(ctx context.Context, f *found, fresh []volume.Stored) error {
	p, err := j.asPoint(ctx, f, fresh)
	if err != nil || len(p.Volumes) == 0 {
		return err
	}
	warnings, err := j.Engine.RestoreOwned(ctx, j.Wants[0].App.Owned(), p)
	if j.warnings = append(j.warnings, warnings...); err != nil {
		return fmt.Errorf("%w. Its upstreams may be stopped until the next apply", err)
	}
	return nil
}
