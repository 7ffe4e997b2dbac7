package provider_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// shopWithBackup has a backup, and a further row.
func shopWithBackup(t *testing.T) (*shop, *offsite) {
	t.Helper()
	s := writtenShop(t)
	o := s.runningOffsite(backuptest.NewRepository())
	s.config = backedUp(s.config)
	s.mustApply(s.config)
	s.passUntil(3, 30)
	s.must(o.agents.RunScheduled(t.Context(), theAgent+"-m2"))
	s.appends("shop-db", rows, "c")
	return s, o
}

// lostShop is shopWithBackup whose node has died some hours later.
func lostShop(t *testing.T) (*shop, *offsite) {
	t.Helper()
	s, o := shopWithBackup(t)
	s.pass(5 * time.Hour)
	s.incus.OfflineMember("m2")
	s.mustNot("refresh", s.refresh())
	return s, o
}

func (s *shop) recoversOn(node string) values { return backedUp(s.on(node), "restore", "latest") }

func TestStackStartsFromItsBackupWhileItsNodeIsOffline(t *testing.T) {
	t.Parallel()
	s, o := lostShop(t)
	says(t, s.plan(s.on("m3")).diagnostics, "Change refused", `Set backup.restore = "latest"`)
	s.config = s.recoversOn("m3")
	warns(t, s.plan(s.config).diagnostics, "Node is given up", "shop-db")
	s.appliesWith(s.config, "Restore from a backup", "age is 5 hours")
	s.sees("shop-db-on-m3", rows, "ab")
	s.resolves("shop-web-on-m3", "db", "shop-db-on-m3")
	s.expect("services.web.instance", "shop-web-on-m3")
	s.mustBeSettled(s.config)
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
	s.config = s.tag("1.0.0")
	s.mustApply(s.config)
	s.appends("shop-db-on-m3", rows, "d")

	t.Log("the node returns")
	s.incus.BootMember("m2")
	s.runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
	s.passUntil(3, 30)
	before := len(o.repository.Snapshots())
	s.must(o.agents.RunScheduled(t.Context(), theAgent+"-m2"))
	if len(o.repository.Snapshots()) != before {
		t.Error("its agent has backed up the old copy")
	}
	s.must(o.agents.RunScheduled(t.Context(), theAgent+"-m3"))
	if len(o.repository.Snapshots()) != before+1 {
		t.Error("the agent of the new node has made no backup")
	}
	s.mustNot("refresh", s.refresh())
	s.appliesWith(s.config, "Old copy is deleted")
	s.stores("shop-media", "old-shop-media@m2 shop-media@m3")
	s.mustBeSettled(s.config)
	s.mustApply(s.on("m2"))
	s.runs(shopOn("m2"))
	s.sees("shop-db", rows, "abd")
	s.mustNot("destroy", s.destroy())
	if profiles := s.incus.Profiles("default"); len(profiles) != 1 {
		t.Errorf("the profiles are %v", profiles)
	}
}

func TestOldCopyOfANodeThatWasOnlyCutOffIsStopped(t *testing.T) {
	t.Parallel()
	s, _ := lostShop(t)
	s.config = s.recoversOn("m3")
	s.mustApply(s.config)
	s.incus.OnlineMember("m2")
	s.mustNot("refresh", s.refresh())
	s.appliesWith(s.config, "Old copy is deleted", "STILL RUN")
	s.runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
	s.stores("shop-media", "old-shop-media@m2 shop-media@m3")
}

func TestOldCopyStartsAgainIfTheStackCouldNotStartWithoutIt(t *testing.T) {
	t.Parallel()
	s, _ := lostShop(t)
	says(t, s.apply(with(s.recoversOn("m3"), "variables", values{"TAG": "2.0.0-bad"})), "Health check timed out")
	s.incus.BootMember("m2")
	s.runs(shopOn("m2"))
	s.mustNot("refresh", s.refresh())
	s.mustApply(s.config)
	s.sees("shop-db", rows, "abc")
	s.hasOnly("shop-db", "m2")
	s.mustBeSettled(s.config)
}

func TestStackWithoutAnyBackupIsNotStartedEmpty(t *testing.T) {
	t.Parallel()
	s := writtenShop(t)
	s.runningOffsite(backuptest.NewRepository())
	s.incus.OfflineMember("m2")
	s.mustNot("refresh", s.refresh())
	says(t, s.apply(s.recoversOn("m3")), "Change refused", "no complete backup")
	s.incus.BootMember("m2")
	s.runs(shopOn("m2"))
	s.mustBeSettled(s.config)
}

func TestStartFromABackupConvergesAfterAKill(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, onlyShop(lostShop), func(s *shop, write int) bool {
		config := s.recoversOn("m3")
		if !s.killedAt(write, config) {
			return true
		}
		s.mustNot("refresh", s.refresh())
		s.mustApply(config)
		s.sees("shop-db-on-m3", rows, "ab")
		s.mustBeSettled(config)
		s.incus.BootMember("m2")
		s.runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
		return false
	})
}

func TestStackOfAnEarlierReleaseCanLeaveItsNodeAfterItsNextUpdate(t *testing.T) {
	t.Parallel()
	s := shopOnM2(t)
	for _, name := range s.incus.Names() {
		s.edit(name, func(i *incus.Instance) { i.Profiles = slices.DeleteFunc(i.Profiles, app.IsFence) })
	}
	s.mustBeSettled(s.config)
	s.incus.OfflineMember("m2")
	s.mustNot("refresh", s.refresh())
	says(t, s.plan(s.on("m3")).diagnostics, "Change refused", "an earlier provider", "incus cluster remove --force m2")
	s.incus.OnlineMember("m2")
	s.mustNot("refresh", s.refresh())
	s.runningOffsite(backuptest.NewRepository())
	s.config = backedUp(s.tag("1.1.0"), "restore", "none")
	s.mustApply(s.config)
	s.incus.OfflineMember("m2")
	s.mustNot("refresh", s.refresh())
	s.mustApply(s.on("m3"))
}

func TestStackStartsFromItsBackupIfItsOldNodeDiesDuringAMove(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, onlyShop(shopWithBackup), func(s *shop, write int) bool {
		if !s.killedAt(write, s.on("m3")) || s.incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != "" {
			return true
		}
		s.incus.OfflineMember("m2")
		s.mustNot("refresh", s.refresh())
		s.config = s.recoversOn("m3")
		said := s.apply(s.config)
		s.mustNot("apply", said)
		if data, _ := s.incus.Append(s.instanceOf("db"), rows, ""); data != "ab" && data != "abc" {
			s.t.Errorf("the database has %q", data)
		}
		if slices.ContainsFunc(s.incus.Volumes(), func(v incus.StorageVolume) bool { return strings.HasPrefix(v.Name, "old-") }) {
			mentions(t, said, "Newer data than the backup")
		}
		s.mustBeSettled(s.config)
		return false
	})
}

func TestStackReturnsToItsFirstNodeWithItsLatestBackup(t *testing.T) {
	t.Parallel()
	s, o := lostShop(t)
	s.mustApply(s.recoversOn("m3"))
	s.appends("shop-db-on-m3", rows, "d")
	s.passUntil(3, 30)
	s.must(o.agents.RunScheduled(t.Context(), theAgent+"-m3"))
	s.incus.BootMember("m2")
	s.incus.OfflineMember("m3")
	s.mustNot("refresh", s.refresh())
	mentions(t, s.apply(s.recoversOn("m2")), "volume shop-media on node m2 is kept as old-shop-media-")
	s.sees(s.instanceOf("db"), rows, "abd")
	s.mustBeSettled(s.recoversOn("m2"))
}

func TestAdviceLeadsBackToTheOldNodeAfterAKilledStartElsewhere(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, onlyShop(lostShop), func(s *shop, write int) bool {
		if !s.killedAt(write, s.recoversOn("m3")) {
			return true
		}
		s.incus.BootMember("m2")
		s.mustNot("refresh", s.refresh())
		advice := texts(s.plan(s.config).diagnostics)
		if strings.Contains(advice, "Data moves") { // the start on m3 was complete
			return true
		}
		if command := regexp.MustCompile("incus delete --force --project default (.*?)`").FindStringSubmatch(advice); command != nil {
			for name := range strings.FieldsSeq(command[1]) {
				s.incus.Remove(name)
			}
		}
		if strings.Contains(advice, "incus profile set") {
			open := inventory.OpenFence("default", "shop", "m2")
			s.must(s.incus.Client(s.t).UpdateProfile(s.t.Context(), open.Name, open, ""))
		}
		s.mustNot("refresh", s.refresh())
		s.mustApply(s.config)
		s.runs(shopOn("m2"))
		s.sees("shop-db", rows, "abc")
		s.mustBeSettled(s.config)
		return false
	})
}

func TestServiceNeverStartsOnTheEmptyFolderOfAnotherNode(t *testing.T) {
	t.Parallel()
	lostFolder := func(t *testing.T) *shop {
		s := newShop(t, incustest.WithMembers("m1", "m2", "m3"))
		s.compose("services:\n  db: {SERVICE, restart: always, volumes: [/srv/pg:/data]}\n")
		s.mustApply(s.on("m2"))
		s.hasEmptyFoldersOn("m3")
		s.incus.OfflineMember("m2")
		s.mustNot("refresh", s.refresh())
		return s
	}
	afterEachWrite(t, 3, lostFolder, func(s *shop, write int) bool {
		killed := s.killedAt(write, s.on("m3"))
		s.mustNot("refresh", s.refresh())
		says(t, s.apply(s.on("m3")), "Change refused", "uses /srv/pg of node m2, but on node m3 that is missing or empty")
		if !killed {
			s.incus.BootMember("m2")
			s.runs("shop-db@m2")
		}
		return !killed
	})
}

func TestStackGetsItsAddressesOnANodeThatItHasLeftBefore(t *testing.T) {
	t.Parallel()
	s, _ := shopWithBackup(t)
	s.mustApply(s.on("m3"))
	s.incus.OfflineMember("m3")
	s.mustNot("refresh", s.refresh())
	s.mustApply(s.recoversOn("m2"))
	s.resolves("shop-web-on-m2", "db", "shop-db-on-m2")
}
