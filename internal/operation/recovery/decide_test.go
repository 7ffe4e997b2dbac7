package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func stored(holder, name string) volume.Stored {
	config := map[string]string{app.KeyFormat: app.FormatTag, app.KeyApp: holder, app.KeyReplica: "0", app.KeyVolume: name}
	return volume.Stored{StorageVolume: incus.StorageVolume{Name: holder + "-0-" + name, Config: config}}
}

// onServer returns the situation of the App shop on the server "n". Each word is "serves", "folder", or a state and a volume.
func onServer(words string, p Policy) groupState {
	s := groupState{Policy: p, owner: "shop", localOrigin: "n"}
	for word := range strings.FieldsSeq(words) {
		switch state, name, _ := strings.Cut(word, ":"); state {
		case "serves":
			s.isServing = true
		case "folder":
			s.Folders = []string{"/srv/photos"}
		case "data":
			s.dataVolumes = append(s.dataVolumes, stored("shop", name))
		case "fresh":
			s.freshUpstreamVolumes = append(s.freshUpstreamVolumes, stored("pg", name))
		case "begun":
			v := stored("shop", name)
			v.Config[app.KeyRestoring] = "a1"
			s.restoringVolumes = append(s.restoringVolumes, v)
			s.configuredVolumes = append(s.configuredVolumes, desired(name))
		case "upstream":
			v := stored("pg", name)
			v.Config[app.KeyRestoring] = "a1"
			v.Config[app.KeyInBackup] = "true"
			s.restoringVolumes = append(s.restoringVolumes, v)
		case "excluded":
			s.Exclude = append(s.Exclude, name)
		case "missing":
			s.missingVolumes = append(s.missingVolumes, desired(name))
			s.configuredVolumes = append(s.configuredVolumes, desired(name))
		}
	}
	return s.withoutAbandonedRestore()
}

func desired(name string) desiredVolume {
	return desiredVolume{Volume: renderer.Volume{Name: name}, name: "shop-0-" + name, app: "shop", replica: "0"}
}

func TestWhichRestoreIsAbandoned(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ server, restore, want string }{ // the numbers of abandoned, missing and fresh volumes
		{"begun:db missing:media", "a2", "1 2 0"},
		{"begun:db upstream:rows", "a2", "2 1 1"},
		{"begun:db excluded:db", "a2", "1 0 0"},
		{"begun:db missing:media", "a1", "0 1 0"},
		{"begun:db missing:media", Latest, "0 1 0"},
		{"begun:db missing:media", None, "0 1 0"},
		{"begun:db missing:media", "", "0 1 0"},
		{"begun:db serves", "a2", "0 0 0"},
		{"data:db missing:media", "a2", "0 1 0"},
	} {
		s := onServer(c.server, Policy{Restore: c.restore})
		if got := fmt.Sprint(len(s.abandonedVolumes), len(s.missingVolumes), len(s.freshUpstreamVolumes)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestFailedRestoreContinuesOnlyWithTheSameData(t *testing.T) {
	t.Parallel()
	const id, moment, other = "5920097c", "2027-01-05T14:28:00Z", "2027-01-05T14:29:00Z"
	for _, c := range []struct {
		wanted, restored string
		want             bool
	}{
		{Latest, id + "@latest", true},
		{Latest, id + "@" + moment, false},
		{moment, id + "@" + moment, true},
		{other, id + "@" + moment, false},
		{moment, id + "@latest", false},
		{id, id + "@latest", false},
		{id, id + "@" + moment, false},
		{id + "@latest", id + "@latest", true},
		{id + "@latest", id, false},
	} {
		if got := asksFor(choiceOf(c.wanted), choiceOf(c.restored)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

// opened returns a backup with the volumes db and media of shop, and the volume rows of its upstream.
func opened(c catalog, s backup.Snapshot) *openedBackup {
	f := &openedBackup{snapshot: s, newest: c.ownedBy(s.Owner)[0], Manifest: backup.Manifest{Time: s.Time}}
	f.Apps = []backup.App{{Name: "shop"}, {Name: "pg", Upstream: "db"}}
	for _, v := range []volume.Stored{stored("shop", "db"), stored("shop", "media"), stored("pg", "rows")} {
		f.Volumes = append(f.Volumes, backup.Volume{Identity: v.Identity()})
	}
	return f
}

// decision returns the ID of the backup that is restored; empty for none.
func decision(s groupState, c catalog) (string, error) {
	if needed, err := s.needsBackupList(); !needed {
		return "", err
	}
	chosen, err := s.choose(c)
	if chosen == nil {
		return "", err
	}
	if accepted, err := s.shouldRestore(opened(c, *chosen)); !accepted {
		return "", err
	}
	return chosen.ID, nil
}

func TestWhatIsRestored(t *testing.T) {
	t.Parallel()
	const (
		empty = "missing:db missing:media"
		one   = "a1 a2"
		two   = "a1 a2 b3"
	)
	for _, c := range []struct{ name, server, restore, from, backups, want string }{
		{"an empty server", empty, Latest, "", one, "a2"},
		{"by its ID", empty, "a1", "", one, "a1"},
		{"an unknown ID", empty, "a7", "", one, "no complete backup a7"},
		{"an empty repository", empty, Latest, "", "", `no complete backup of "shop"`},
		{"a first start", empty, "", "", "", ""},
		{"restore is forgotten", empty, "", "", one, "it would start without its data"},
		{"an empty start", empty, None, "", two, ""},
		{"two origins", empty, Latest, "", two, asks},
		{"two origins, and restore is forgotten", empty, "", "", two, asks},
		{"two origins and an ID", empty, "a2", "", two, "a2"},
		{"it runs", "serves data:db missing:media", Latest, "", two, ""},
		{"its volumes exist", "data:db data:media", "a1", "", two, ""},
		{"a new volume", "data:db data:media missing:logs", Latest, "", two, ""},
		{"a new volume, without restore", "data:db data:media missing:logs", "", "", two, ""},
		{"one volume is lost", "data:db missing:media", Latest, "", two, "Data from two moments"},
		{"one volume is lost, and this server has a backup", "data:db missing:media", Latest, "", "n1 b2", "which is in backup n1"},
		{"other volumes", "missing:logs", Latest, "", one, "has none of its volumes"},
		{"other volumes of its upstream", "fresh:wal", Latest, "", one, "has none of its volumes"},
		{"a new volume, and an empty repository", "data:db missing:logs", Latest, "", "", `no complete backup of "shop"`},
		{"only its upstream has data", "fresh:rows", Latest, "", one, "a2"},
		{"an interrupted restore", "begun:db missing:media", Latest, "", two, "a1"},
		{"an interrupted restore, without restore", "begun:db missing:media", "", "", two, "a1"},
		{"an interrupted restore, by its ID", "begun:db missing:media", "a1", "", two, "a1"},
		{"an interrupted restore of another backup", "begun:db missing:media", "a2", "", two, "a2"},
		{"an interrupted restore, and none", "begun:db missing:media", None, "", one, "only a part of its data"},
		{"an interrupted restore beside a volume with data", "begun:db data:logs missing:media", "", "", one, "which is in backup a1"},
		{"a copy", empty, Latest, "blog", "", "c5"},
		{"a copy of a name with two origins", empty, Latest, "wiki", "", asks},
		{"a copy with its own backups", empty, Latest, "blog", one, `backups of both "shop" and "blog"`},
		{"a copy with its own backups, by ID", empty, "c4", "blog", one, "c4"},
	} {
		all := slices.Concat(history(t, "wiki", "c6 d7"), history(t, "blog", "c4 c5"), history(t, "shop", c.backups))
		got, err := decision(onServer(c.server, Policy{Restore: c.restore, From: c.from}), all)
		expect(t, c.name, got, err, c.want)
	}
}

func TestWhenTheRepositoryIsAsked(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		server, restore string
		asked           bool
	}{{"missing:db", "", true}, {"data:db", Latest, false}, {"begun:db", Latest, true}, {"begun:db", None, false}} {
		if got, err := onServer(c.server, Policy{Restore: c.restore}).needsBackupList(); got != c.asked || err != nil {
			t.Errorf("%+v: got %t, %v", c, got, err)
		}
	}
}

func TestOnlyABackupOfFoldersAloneMayLackAllVolumes(t *testing.T) {
	t.Parallel()
	c := history(t, "shop", "a1")
	for _, one := range []struct{ volumes, folders int }{{0, 1}, {1, 1}, {0, 0}} {
		f := opened(c, c[0])
		f.Volumes = f.Volumes[:one.volumes]
		f.Folders = make([]backup.Folder, one.folders)

		accepted, err := onServer("missing:logs", Policy{Restore: Latest}).shouldRestore(f)
		if mayLack := one.volumes == 0 && one.folders > 0; accepted || (err == nil) != mayLack {
			t.Errorf("%+v: got %t, %v", one, accepted, err)
		}
	}
}

func TestChangedRestoreWithoutEffectSaysSo(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ server, before, now, want string }{
		{"serves data:db", "", Latest, "set restore_point"},
		{"serves data:db", Latest, "a1", "its instances exist"},
		{"data:db", "", Latest, "the server has the volumes shop-0-db"},
		{"data:db missing:logs", "", "a1", "rename or delete them"},
		{"", "", Latest, "it has no volumes"},
		{"serves data:db", Latest, Latest, ""},
		{"serves data:db", Latest, "", ""},
		{"missing:db", "", Latest, ""},
		{"folder data:db", "", Latest, ""},
		{"begun:db", "", Latest, ""},
		{"fresh:rows", "", Latest, ""},
	} {
		var got error
		for _, notice := range onServer(c.server, Policy{Restore: c.now}).noEffectWarnings(Policy{Restore: c.before}) {
			got = notice.Err
		}
		expect(t, c.server+" "+c.before+" "+c.now, "", got, c.want)
	}
}

func TestEachNoticeOfARecoveryHasItsOwnTitle(t *testing.T) {
	t.Parallel()
	c, s := history(t, "shop", "a1 a2"), onServer("missing:db missing:logs fresh:rows fresh:wal", Policy{Restore: "a1"})
	s.configuredVolumes = s.missingVolumes
	want := []string{
		"backup a1 of shop (2026-01-01 03:30:00 UTC, 2.0 KiB). That replaces volume pg-0-rows", "lacks volume shop-0-logs, which starts empty",
		"volume shop-0-media was in use", "lacks volume pg-0-wal of its upstream", "the newest is a2",
	}
	all, seen := slices.Concat(s.restoreWarnings(opened(c, c[1]), planTitles), s.restoreWarnings(opened(c, c[1]), applyTitles)), map[string]bool{}
	for n, notice := range all {
		expect(t, notice.WarningTitle, "", notice.Err, want[n%len(want)])
		seen[notice.WarningTitle] = true
	}
	if len(seen) != 2*len(want) {
		t.Errorf("the titles are %v", seen)
	}
}

func TestBackupFromBeforeAnAdoptionNeedsItsFolder(t *testing.T) {
	t.Parallel()
	c := history(t, "shop", "a1")
	for _, one := range []struct {
		what, adopted       string
		folder              backup.Folder
		hasVolume, isListed bool
		isRefused           bool
	}{
		{what: "a part of the folder is adopted", adopted: "/srv/photos/db", folder: backup.Folder{Path: "/srv/photos"}, isRefused: true},
		{what: "its parent is adopted", adopted: "/srv", folder: backup.Folder{Path: "/srv/photos"}, isRefused: true},
		{what: "another folder is adopted", adopted: "/srv/db", folder: backup.Folder{Path: "/srv/photos"}},
		{what: "no folder is adopted", folder: backup.Folder{Path: "/srv/photos"}},
		{what: "the folder was empty", adopted: "/srv/photos", folder: backup.Folder{Path: "/srv/photos", Empty: true}},
		{what: "the folder is restored first", adopted: "/srv/photos", folder: backup.Folder{Path: "/srv/photos"}, isListed: true},
		{what: "the backup has the volume", adopted: "/srv/photos", folder: backup.Folder{Path: "/srv/photos"}, hasVolume: true},
	} {
		f := opened(c, c[0])
		f.Folders = []backup.Folder{one.folder}
		if one.hasVolume {
			tags := map[string]string{app.KeyStack: "shop", app.KeyVolume: "srv"}
			f.Volumes = append(f.Volumes, backup.Volume{Identity: volume.Identity{Name: "shop-srv", Config: tags}})
		}
		s := onServer("missing:db", Policy{Restore: Latest})
		common := &renderer.CommonVolume{Owner: "shop", Key: "srv", Folder: one.adopted}
		s.missingVolumes = append(s.missingVolumes, desiredVolume{Volume: renderer.Volume{Common: common}})
		if one.isListed {
			s.Folders = []string{one.folder.Path}
		}

		if accepted, err := s.shouldRestore(f); accepted == one.isRefused || (err != nil) != one.isRefused {
			t.Errorf("%s: got %t, %v", one.what, accepted, err)
		}
	}
}
