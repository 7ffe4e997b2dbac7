package recovery

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file decides, without I/O, whether backup.restore acts and with which backup. It acts only for a group without instances, and never changes
// a volume that has the group's data.

// situation holds a group's arguments for backups, and its state on the server.
type situation struct {
	Policy
	owner   string
	origin  string // of this server; empty without an agent
	serves  bool
	data    []volume.Stored // its own, or that of an upstream with which it has run
	fresh   []volume.Stored // of upstreams that Terraform has created before it
	begun   []volume.Stored // from a restore that no successful apply has followed
	missing []wanted

	configured []wanted
}

func (s situation) lacksData() bool { return len(s.missing)+len(s.fresh) > 0 }

// obstacle says why no value of backup.restore would restore anything; empty if one would.
func (s situation) obstacle() string {
	switch {
	case s.serves:
		return "its instances exist"
	case len(s.begun) > 0, len(s.Folders) > 0:
		return ""
	case len(s.data) > 0:
		return "the server has the volumes " + names(s.data)
	case !s.lacksData():
		return "it has no volumes"
	}
	return ""
}

// asksRepository reports whether the decision depends on the backups. If not, nothing is restored.
func (s situation) asksRepository() (bool, error) {
	switch {
	case s.serves, !s.lacksData() && len(s.begun) == 0:
		return false, nil
	case s.Restore == None && s.lacksData() && len(s.begun) > 0:
		return false, refuse("an earlier apply has restored only a part of its data. Set backup.restore = %q, or delete the volumes %s",
			Latest, names(s.begun))
	}
	return s.Restore != None, nil
}

// choose returns the backup that accepts must judge; nil for none.
func (s situation) choose(c catalog) (*backup.Snapshot, error) {
	id := cmp.Or(s.Restore, Latest)
	from := cmp.Or(s.From, s.owner)
	own := c.of(s.owner)
	switch {
	case len(s.begun) > 0:
		if begun := s.begun[0].Config[app.KeyRestoring]; id == Latest {
			id = begun
		} else if !strings.HasPrefix(id, begun) {
			return nil, refuse("an earlier apply has restored backup %s. To use another one, first delete the volumes %s", begun, names(s.begun))
		}
	case len(own) == 0 && !s.Restores():
		return nil, nil
	case len(own) > 0 && len(s.data) > 0: // it is never restored, and only shows whether a missing volume has had data
		return &slices.Concat(own.from(s.origin), own)[0], nil
	case len(own) > 0 && from != s.owner && id == Latest:
		return nil, refuse("the repository has backups of both %q and %q. Remove backup.from, or set backup.restore to the ID of a backup", s.owner, from)
	}
	chosen, err := c.choose(id, s.origin, from)
	if err != nil {
		return nil, err
	}
	return &chosen, nil
}

// accepts reports whether the group starts with the chosen backup.
func (s situation) accepts(f *found) (bool, error) {
	at := slices.IndexFunc(f.Volumes, s.needs)
	switch {
	case len(s.data) > 0 && at < 0:
		return false, nil
	case len(s.data) > 0:
		return false, refuse("the server has the volumes %s, but not the data of %s, which is in %s. Data from two moments may not fit together. "+
			"To restore all, rename or delete these volumes. To go on without the backup, set backup.restore = %q", names(s.data), f.Volumes[at].Name, f, None)
	case len(s.begun) > 0:
	case !s.Restores():
		return false, refuse("it would start without its data, but the repository has %s. Set backup.restore = %q to restore that, or %q to start empty",
			f, Latest, None)
	case s.adoptedSince(f) != "":
		return false, refuse("%s has %s as a folder, and no volume in its place. Restore it without adopt_folders, and with that path in "+
			"backup.folders. Then adopt the folder again. If the folder still has its files, backup.restore = %q copies these", f, s.adoptedSince(f), None)
	case len(f.Volumes) == 0 && len(f.Folders) > 0: // all volumes are newer than it
		return false, nil
	case at < 0:
		return false, refuse("%s has none of its volumes. Use the configuration of that time", f)
	}
	return true, nil
}

// adoptedSince returns a folder of a backup that a missing volume has taken the place of, and which nothing would restore; empty for none.
func (s situation) adoptedSince(f *found) string {
	for _, w := range s.missing {
		if w.Common == nil || slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return w.is(v.Identity) }) {
			continue
		}
		for _, folder := range f.Folders {
			overlaps := app.Within(w.Common.Folder, folder.Path) || app.Within(folder.Path, w.Common.Folder)
			if overlaps && !folder.Empty && !slices.Contains(s.Folders, folder.Path) {
				return folder.Path
			}
		}
	}
	return ""
}

// needs reports whether a volume of a backup has data that the server lacks.
func (s situation) needs(v backup.Volume) bool {
	return isWanted(s.missing, v) || counterpart(s.fresh, v) != nil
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
