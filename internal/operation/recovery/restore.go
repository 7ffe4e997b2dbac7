package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func (j *Job) situation() situation {
	s := situation{Policy: j.Policy, owner: j.owner(), origin: j.origin(), serves: j.serves(), configured: j.wanted()}
	for _, v := range j.live.Volumes {
		switch own := j.owns(v.Identity()); {
		case own && j.Excludes(v.Config[app.KeyVolume]) && v.Config[app.KeyRestoring] == "": // it needs no moment
		case !own && v.Config[app.KeyInBackup] == "":
			s.fresh = append(s.fresh, v)
		case v.Config[app.KeyRestoring] != "":
			s.begun = append(s.begun, v)
		default:
			s.data = append(s.data, v)
		}
	}
	s.missing = slices.DeleteFunc(j.wanted(), func(w wanted) bool {
		return j.Excludes(w.key()) || slices.ContainsFunc(j.live.Volumes, func(v volume.Stored) bool { return w.is(v.Identity()) })
	})
	return s
}

func (j *Job) serves() bool {
	return !j.LostData && slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool {
		return !j.Wants[0].App.Restore[raw.Config[app.KeyApp]] && app.Current(raw.Config)[app.KeyPhase] == string(app.Active)
	})
}

// decide returns the backup that the group starts with; nil for none.
func (j *Job) decide(ctx context.Context, s situation) (*found, error) {
	if needed, err := s.asksRepository(); !needed {
		return nil, err
	}
	c, err := j.catalog(ctx, cmp.Or(j.Restore, Latest))
	if err != nil {
		return nil, fmt.Errorf("%w\nTo start without a look at the repository, set backup.restore = %q", err, None)
	}
	chosen, err := s.choose(c)
	if chosen == nil {
		return nil, err
	}
	f, err := j.open(ctx, c, *chosen)
	if err != nil {
		return nil, err
	}
	if err := checkStorage(f, s.missing, nil); err != nil {
		return nil, err
	}
	if accepted, err := s.accepts(f); !accepted {
		return nil, err
	}
	return f, j.checkImages(ctx, f)
}

// restore gives a group without instances the volumes and the folders of a backup, as backup.restore says.
func (j *Job) restore(ctx context.Context) error {
	s := j.situation()
	f, err := j.decide(ctx, s)
	if err != nil {
		return err
	}
	folders, err := j.chooseFolders(ctx, s, f)
	if err != nil {
		return err
	}
	if err := j.fetchFolders(ctx, folders); err != nil {
		return err
	}
	if f != nil {
		if err := j.restoreVolumes(ctx, s, f); err != nil {
			return err
		}
	} else if len(s.data) == 0 {
		j.restored = folders.from
	}
	return j.publishFolders(ctx, folders)
}

func (j *Job) restoreVolumes(ctx context.Context, s situation, f *found) error {
	volumes, err := j.place(ctx, f)
	if err != nil {
		return err
	}
	ofRemoved, err := j.Engine.Volumes(nil).Where(ctx, nil, volume.NamesOf(j.owner()), func(v volume.Stored) bool { return !j.hasHolder(v.Identity()) })
	if err != nil {
		return err
	}
	for _, v := range f.Volumes {
		switch {
		case !j.owns(v.Identity), counterpart(j.live.Volumes, v) != nil, counterpart(ofRemoved, v) != nil:
			delete(volumes, v.Folder)
		case j.Excludes(v.Config[app.KeyVolume]) && !isWanted(s.configured, v):
			delete(volumes, v.Folder)
		case j.hasHolder(v.Identity): // nothing would remove the tag from any other
			volumes[v.Folder].Config[app.KeyRestoring] = f.snapshot.ID
		}
	}
	if err := j.fill(ctx, f, volumes); err != nil {
		return err
	}
	if err := j.restoreUpstreams(ctx, f, s.fresh); err != nil {
		return err
	}
	for _, p := range s.notices(f, inApply) {
		j.warnings = append(j.warnings, p.Warning())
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
	j.warnings = append(j.warnings, warnings...)
	if err != nil {
		return fmt.Errorf("%w. Its upstreams may be stopped until the next apply", err)
	}
	return nil
}
