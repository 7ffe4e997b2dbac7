package clusters_test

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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// shopWithBackup has a backup, and a further row.
func shopWithBackup(t *testing.T) (*Shop, *Offsite) {
	t.Helper()
	s := WrittenShop(t)
	o := s.RunningOffsite(backuptest.NewRepository())
	s.Config = BackedUp(s.Config)
	s.MustApply(s.Config)
	s.PassUntil(3, 30)
	s.Must(o.Agents.RunScheduled(t.Context(), TheAgent+"-m2"))
	s.Appends("shop-db", Rows, "c")
	return s, o
}

// lostShop is shopWithBackup whose node has died some hours later.
func lostShop(t *testing.T) (*Shop, *Offsite) {
	t.Helper()
	s, o := shopWithBackup(t)
	s.Pass(5 * time.Hour)
	s.Incus.OfflineMember("m2")
	s.MustNot("refresh", s.Refresh())
	return s, o
}

func TestStackStartsFromItsBackupWhileItsNodeIsOffline(t *testing.T) {
	t.Parallel()
	s, o := lostShop(t)
	Says(t, s.Plan(s.On("m3")).Diagnostics, "Change refused", `Set backup.restore = "latest"`)
	s.Config = s.RecoversOn("m3")
	Warns(t, s.Plan(s.Config).Diagnostics, "Node is given up", "shop-db")
	s.AppliesWith(s.Config, "Restore from a backup", "age is 5 hours")
	s.Sees("shop-db-on-m3", Rows, "ab")
	s.Resolves("shop-web-on-m3", "db", "shop-db-on-m3")
	s.Expect("services.web.instance", "shop-web-on-m3")
	s.MustBeSettled(s.Config)
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	s.Config = s.Tag("1.0.0")
	s.MustApply(s.Config)
	s.Appends("shop-db-on-m3", Rows, "d")

	t.Log("the node returns")
	s.Incus.BootMember("m2")
	s.Runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
	s.PassUntil(3, 30)
	before := len(o.Repository.Snapshots())
	s.Must(o.Agents.RunScheduled(t.Context(), TheAgent+"-m2"))
	if len(o.Repository.Snapshots()) != before {
		t.Error("its agent has backed up the old copy")
	}
	s.Must(o.Agents.RunScheduled(t.Context(), TheAgent+"-m3"))
	if len(o.Repository.Snapshots()) != before+1 {
		t.Error("the agent of the new node has made no backup")
	}
	s.MustNot("refresh", s.Refresh())
	s.AppliesWith(s.Config, "Old copy is deleted")
	s.Stores("shop-media", "old-shop-media@m2 shop-media@m3")
	s.MustBeSettled(s.Config)
	s.MustApply(s.On("m2"))
	s.Runs(shopOn("m2"))
	s.Sees("shop-db", Rows, "abd")
	s.MustNot("destroy", s.Destroy())
	if profiles := s.Incus.Profiles("default"); len(profiles) != 1 {
		t.Errorf("the profiles are %v", profiles)
	}
}

func TestOldCopyOfANodeThatWasOnlyCutOffIsStopped(t *testing.T) {
	t.Parallel()
	s, _ := lostShop(t)
	s.Config = s.RecoversOn("m3")
	s.MustApply(s.Config)
	s.Incus.OnlineMember("m2")
	s.MustNot("refresh", s.Refresh())
	s.AppliesWith(s.Config, "Old copy is deleted", "STILL RUN")
	s.Runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
	s.Stores("shop-media", "old-shop-media@m2 shop-media@m3")
}

func TestOldCopyStartsAgainIfTheStackCouldNotStartWithoutIt(t *testing.T) {
	t.Parallel()
	s, _ := lostShop(t)
	Says(t, s.Apply(With(s.RecoversOn("m3"), "variables", Values{"TAG": "2.0.0-bad"})), "Health check timed out")
	s.Incus.BootMember("m2")
	s.Runs(shopOn("m2"))
	s.MustNot("refresh", s.Refresh())
	s.MustApply(s.Config)
	s.Sees("shop-db", Rows, "abc")
	s.HasOnly("shop-db", "m2")
	s.MustBeSettled(s.Config)
}

func TestStackWithoutAnyBackupIsNotStartedEmpty(t *testing.T) {
	t.Parallel()
	s := WrittenShop(t)
	s.RunningOffsite(backuptest.NewRepository())
	s.Incus.OfflineMember("m2")
	s.MustNot("refresh", s.Refresh())
	Says(t, s.Apply(s.RecoversOn("m3")), "Change refused", "no complete backup")
	s.Incus.BootMember("m2")
	s.Runs(shopOn("m2"))
	s.MustBeSettled(s.Config)
}

func TestStartFromABackupConvergesAfterAKill(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, OnlyShop(lostShop), func(s *Shop, write int) bool {
		config := s.RecoversOn("m3")
		if !s.KilledAt(write, config) {
			return true
		}
		s.MustNot("refresh", s.Refresh())
		s.MustApply(config)
		s.Sees("shop-db-on-m3", Rows, "ab")
		s.MustBeSettled(config)
		s.Incus.BootMember("m2")
		s.Runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
		return false
	})
}

func TestStackOfAnEarlierReleaseCanLeaveItsNodeAfterItsNextUpdate(t *testing.T) {
	t.Parallel()
	s := ShopOnM2(t)
	for _, name := range s.Incus.Names() {
		s.Edit(name, func(i *incus.Instance) { i.Profiles = slices.DeleteFunc(i.Profiles, app.IsFence) })
	}
	s.MustBeSettled(s.Config)
	s.Incus.OfflineMember("m2")
	s.MustNot("refresh", s.Refresh())
	Says(t, s.Plan(s.On("m3")).Diagnostics, "Change refused", "an earlier provider", "incus cluster remove --force m2")
	s.Incus.OnlineMember("m2")
	s.MustNot("refresh", s.Refresh())
	s.RunningOffsite(backuptest.NewRepository())
	s.Config = BackedUp(s.Tag("1.1.0"), "restore", "none")
	s.MustApply(s.Config)
	s.Incus.OfflineMember("m2")
	s.MustNot("refresh", s.Refresh())
	s.MustApply(s.On("m3"))
}

func TestStackStartsFromItsBackupIfItsOldNodeDiesDuringAMove(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, OnlyShop(shopWithBackup), func(s *Shop, write int) bool {
		if !s.KilledAt(write, s.On("m3")) || s.Incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != "" {
			return true
		}
		s.Incus.OfflineMember("m2")
		s.MustNot("refresh", s.Refresh())
		s.Config = s.RecoversOn("m3")
		said := s.Apply(s.Config)
		s.MustNot("apply", said)
		if data, _ := s.Incus.Append(s.InstanceOf("db"), Rows, ""); data != "ab" && data != "abc" {
			s.T.Errorf("the database has %q", data)
		}
		if slices.ContainsFunc(s.Incus.Volumes(), func(v incus.StorageVolume) bool { return strings.HasPrefix(v.Name, "old-") }) {
			Mentions(t, said, "Newer data than the backup")
		}
		s.MustBeSettled(s.Config)
		return false
	})
}

func TestStackReturnsToItsFirstNodeWithItsLatestBackup(t *testing.T) {
	t.Parallel()
	s, o := lostShop(t)
	s.MustApply(s.RecoversOn("m3"))
	s.Appends("shop-db-on-m3", Rows, "d")
	s.PassUntil(3, 30)
	s.Must(o.Agents.RunScheduled(t.Context(), TheAgent+"-m3"))
	s.Incus.BootMember("m2")
	s.Incus.OfflineMember("m3")
	s.MustNot("refresh", s.Refresh())
	Mentions(t, s.Apply(s.RecoversOn("m2")), "volume shop-media on node m2 is kept as old-shop-media-")
	s.Sees(s.InstanceOf("db"), Rows, "abd")
	s.MustBeSettled(s.RecoversOn("m2"))
}

func TestAdviceLeadsBackToTheOldNodeAfterAKilledStartElsewhere(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, OnlyShop(lostShop), func(s *Shop, write int) bool {
		if !s.KilledAt(write, s.RecoversOn("m3")) {
			return true
		}
		s.Incus.BootMember("m2")
		s.MustNot("refresh", s.Refresh())
		advice := Texts(s.Plan(s.Config).Diagnostics)
		if strings.Contains(advice, "Data moves") { // the start on m3 was complete
			return true
		}
		if command := regexp.MustCompile("incus delete --force --project default (.*?)`").FindStringSubmatch(advice); command != nil {
			for name := range strings.FieldsSeq(command[1]) {
				s.Incus.Remove(name)
			}
		}
		if strings.Contains(advice, "incus profile set") {
			open := inventory.OpenFence("default", "shop", "m2")
			s.Must(s.Incus.Client(s.T).UpdateProfile(s.T.Context(), open.Name, open, ""))
		}
		s.MustNot("refresh", s.Refresh())
		s.MustApply(s.Config)
		s.Runs(shopOn("m2"))
		s.Sees("shop-db", Rows, "abc")
		s.MustBeSettled(s.Config)
		return false
	})
}

func TestServiceNeverStartsOnTheEmptyFolderOfAnotherNode(t *testing.T) {
	t.Parallel()
	lostFolder := func(t *testing.T) *Shop {
		s := NewShop(t, incustest.WithMembers("m1", "m2", "m3"))
		s.Compose("services:\n  db: {SERVICE, restart: always, volumes: [/srv/pg:/data]}\n")
		s.MustApply(s.On("m2"))
		s.HasEmptyFoldersOn("m3")
		s.Incus.OfflineMember("m2")
		s.MustNot("refresh", s.Refresh())
		return s
	}
	AfterEachWrite(t, 3, lostFolder, func(s *Shop, write int) bool {
		killed := s.KilledAt(write, s.On("m3"))
		s.MustNot("refresh", s.Refresh())
		Says(t, s.Apply(s.On("m3")), "Change refused", "uses /srv/pg of node m2, but on node m3 that is missing or empty")
		if !killed {
			s.Incus.BootMember("m2")
			s.Runs("shop-db@m2")
		}
		return !killed
	})
}

func TestStackGetsItsAddressesOnANodeThatItHasLeftBefore(t *testing.T) {
	t.Parallel()
	s, _ := shopWithBackup(t)
	s.MustApply(s.On("m3"))
	s.Incus.OfflineMember("m3")
	s.MustNot("refresh", s.Refresh())
	s.MustApply(s.RecoversOn("m2"))
	s.Resolves("shop-web-on-m2", "db", "shop-db-on-m2")
}
