package recovery

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func TestWhichFolderGetsItsMissingFiles(t *testing.T) {
	t.Parallel()
	var (
		vacant = folderState{isVacant: true}
		marked = folderState{Gap: backup.Gap{Files: 4, Bytes: 301, Missing: 3, MissingBytes: 300}}
		used   = folderState{Gap: backup.Gap{Files: 4, Bytes: 301, Missing: 1, MissingBytes: 100}}
		whole  = folderState{Gap: backup.Gap{Files: 4, Bytes: 301}}

		former = backup.Snapshot{Owner: "shop", Origin: "a"}
		own    = backup.Snapshot{Owner: "shop", Origin: "n"}
		blog   = backup.Snapshot{Owner: "blog", Origin: "n"}
	)
	for _, c := range []struct {
		name, server, restore string
		folder                folderState
		from                  backup.Snapshot
		want                  folderAction
	}{
		{"a new server", "missing:db", Latest, vacant, former, restoreFolder},
		{"another stack has written a file", "missing:db", Latest, marked, former, restoreFolder},
		{"the folder has survived the server", "missing:db", Latest, used, former, restoreFolder},
		{"the folder has survived the pool", "missing:db", Latest, used, own, restoreFolder},
		{"a new server, and no volumes", "", Latest, used, former, restoreFolder},
		{"an interrupted restore, without restore", "begun:db", "", used, former, restoreFolder},
		{"only its disk is lost", "data:db", Latest, marked, own, restoreFolder},
		{"-replace", "data:db", Latest, whole, own, leaveFolder},
		{"-replace after a deletion", "data:db", Latest, used, own, warnAboutFolder},
		{"-replace after a deletion, and no volumes", "", Latest, used, own, warnAboutFolder},
		{"-replace soon after a recovery", "data:db", Latest, used, former, warnAboutFolder},
		{"-replace with an ID", "data:db", "n1", used, own, restoreFolder},
		{"-replace without restore", "data:db", "", used, own, leaveFolder},
		{"restore is forgotten", "", "", vacant, former, rejectFolder},
		{"restore is forgotten, and another stack has written a file", "", "", marked, former, rejectFolder},
		{"a copy from another server", "missing:db", "a1", used, backup.Snapshot{Owner: "blog", Origin: "a"}, restoreFolder},
		{"a copy beside its original", "missing:db", "n1", used, blog, warnAboutFolder},
	} {
		s := onServer(c.server, Policy{Restore: c.restore})
		if got := s.actionFor(c.folder, c.from, len(s.missingVolumes)+len(s.restoringVolumes) > 0); got != c.want {
			t.Errorf("%s: the action is %d, want %d", c.name, got, c.want)
		}
	}
}

func TestOnlyARecoveryWaitsForTheRepository(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		server, restore string
		vacant, want    bool
	}{
		{"data:db", "", true, true}, {"data:db", "", false, false}, {"data:db", Latest, false, false}, {"data:db", "a1", false, true},
		{"", Latest, false, true}, {"", "", false, false},
	} {
		if got := onServer(c.server, Policy{Restore: c.restore}).requiresFolderComparison(c.vacant); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestLatestAsksAfterALoss(t *testing.T) {
	t.Parallel()
	for backups, here := range map[string]string{"a1 a2 a3": "n", "a1 b2 b40": "b", "a1 b2 b3": "n"} {
		c := history(t, "shop", backups)
		c[0].LastBeforeLoss = "a1"
		c[0].Size = 746
		_, err := c.choose(choiceOf(Latest), time.Time{}, here, "shop")
		expect(t, backups, "", err, "has lost most of its data")
		expect(t, backups, "", err, "- a1: 2026-01-01 03:30:00 UTC, 2.0 KiB")

		got, err := c.choose(choiceOf(c[0].ID), time.Time{}, here, "shop")
		expect(t, backups, got.ID, err, c[0].ID)
	}
}
