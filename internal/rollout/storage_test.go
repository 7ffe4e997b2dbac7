package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// duringFailure calls do once, while version 2.0.0 runs and fails its health checks.
func (s *sim) duringFailure(do func()) {
	once := sync.OnceFunc(do)
	s.Health = func(_, version string, _ time.Duration) error {
		if version != "2.0.0" {
			return nil
		}
		once()
		return errors.New("500")
	}
}

// configureVolume sets a key of the App's volume.
func (s *sim) configureVolume(pool, key, value string) {
	s.T.Helper()
	have, _, err := s.Incus.GetStoragePoolVolume(s.T.Context(), pool, s.Volume())
	must(s.T, err)
	have.Config[key] = value
	must(s.T, s.Incus.UpdateStoragePoolVolume(s.T.Context(), pool, s.Volume(), have.Put(), ""))
}

// await ends the test if an operation fails.
func (s *sim) await(op incus.Operation, err error) {
	s.T.Helper()
	must(s.T, err)
	must(s.T, op.Wait(s.T.Context()))
}

// snapshotAsBefore takes a snapshot as earlier releases did: with its full name, and with the volume's expiry.
func (s *sim) snapshotAsBefore(volume, name string) {
	s.T.Helper()
	url := "http://incus/1.0/storage-pools/default/volumes/custom/" + volume + "/snapshots"
	request, err := http.NewRequestWithContext(s.T.Context(), http.MethodPost, url, strings.NewReader(fmt.Sprintf(`{"name": %q}`, name)))
	must(s.T, err)
	response, err := s.Server.Transport().RoundTrip(request)
	must(s.T, err)
	must(s.T, response.Body.Close())
	time.Sleep(time.Second)
}

func TestSnapshotsDoNotExpire(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.Rollout.KeepSnapshots = 2
		s.MustCreate()
		s.Fill("precious")
		s.configureVolume("default", "snapshots.expiry", "1d")
		s.duringFailure(s.Server.ExpireSnapshots)
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		s.CheckData("after the rollback")

		for _, name := range []string{"web-g7-0.8.0", "web-g8-0.9.0", "daily"} {
			s.snapshotAsBefore(s.Volume(), name)
		}
		s.Must(s.Upgrade("1.1.0"))
		s.Server.ExpireSnapshots()
		if got := s.snapshots(); got != "web-failed web-g8-0.9.0 web-g0-1.0.0" {
			t.Errorf("the snapshots are %q", got)
		}
	})
}

func TestOldVersionNeverStartsWithoutItsSnapshot(t *testing.T) {
	lost := func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Fill("precious")
		s.duringFailure(func() {
			s.await(s.Incus.DeleteStoragePoolVolumeSnapshot(t.Context(), "default", s.Volume(), "web-g0-1.0.0"))
		})
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRollbackFailed, "snapshot web-g0-1.0.0 of volume web-0-data is missing")
		if _, err := s.Upgrade("1.0.0"); !strings.Contains(fmt.Sprint(err), "snapshot create default web-0-data web-g0-1.0.0") {
			t.Errorf("the next apply returns %v", err)
		}
		s.Expect("without the snapshot", "web-g0 active 1.0.0 Stopped → nothing")
	}
	bubble(t, 1, func(t *testing.T, s *sim) {
		lost(t, s)
		must(t, s.Server.SetVolumeContent("default", s.Volume(), "precious"))
		s.await(s.Incus.CreateStoragePoolVolumeSnapshot(t.Context(), "default", s.Volume(), "web-g0-1.0.0"))
		s.Must(s.Upgrade("1.0.0"))
		s.CheckData("after following the advice")
	})
	bubble(t, 1, func(t *testing.T, s *sim) {
		lost(t, s)
		if result := s.Must(s.DestroyApp()); !warned(result, "web-g0-1.0.0 of volume web-0-data is missing") {
			t.Errorf("the destroy warns %v", result.Warnings)
		}
	})
}

// besideSanoid creates an App with data on ZFS. Another tool takes a snapshot while version 2.0.0 runs.
func besideSanoid(t *testing.T, existing string, test func(*testing.T, *sim)) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Volumes[0].Pool, s.Desired.App.Volumes[0].Existing = "tank", existing
		if existing != "" {
			must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "tank", incus.StorageVolume{Name: existing}))
		}
		s.MustCreate()
		s.Fill("precious")
		s.duringFailure(func() { s.Server.TakeForeignSnapshot("tank", s.Volume()) })
		test(t, s)
		if kept := s.Server.WithForeignSnapshot(); len(kept) != 1 {
			t.Errorf("the other tool's snapshot is on the volumes %v", kept)
		}
	}, incustest.WithPool("tank", "zfs"))
}

// expectOneVolume checks that the App has only its usual volume, with the data from before the update.
func (s *sim) expectOneVolume() {
	s.T.Helper()
	for _, v := range s.Server.Volumes() {
		if (v.Config[app.KeyApp] == "web") != (v.Name == s.Volume()) || v.Config[app.KeyCopyOf] != "" {
			s.T.Errorf("volume %s has the configuration %v", v.Name, v.Config)
		}
	}
	if got, _ := s.Server.VolumeContent("tank", s.Volume()); got != "precious" {
		s.T.Errorf("the volume contains %q", got)
	}
}

func TestRollbackOnZFSKeepsTheSnapshotOfAnotherTool(t *testing.T) {
	besideSanoid(t, "", func(t *testing.T, s *sim) {
		result, err := s.Upgrade("2.0.0")
		s.Fails(result, err).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		if !warned(result, "The original is now the volume web-0-data-2000") {
			t.Errorf("the warnings are %v", result.Warnings)
		}
		s.Expect("after the rollback", "web active 1.0.0 Running → nothing")
		s.expectOneVolume()
		if again := s.Must(s.Upgrade("1.0.0")); !again.Plan.Empty() {
			t.Errorf("the next plan has the steps %v", again.Plan.Describe())
		}
	})
	besideSanoid(t, "photos", func(_ *testing.T, s *sim) {
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRollbackFailed, "another tool has taken a later one")
	})
}

func TestRollbackBesideAnotherToolCanBeKilledAtEachRequest(t *testing.T) {
	for name, next := range map[string]func(*sim){
		"old version": func(s *sim) { s.Must(s.Upgrade("1.0.0")) },
		"new version": func(s *sim) { s.Must(s.Upgrade("1.1.0")) },
		"destroy":     func(s *sim) { s.Must(s.DestroyApp()) },
	} {
		for n, killed := 1, true; killed; n++ {
			t.Run(fmt.Sprint(name, " ", n), func(t *testing.T) {
				killed = false
				besideSanoid(t, "", func(_ *testing.T, s *sim) {
					s.duringFailure(func() {
						s.Server.TakeForeignSnapshot("tank", s.Volume())
						s.Server.Kill(n, incustest.Mutating, true)
					})
					s.Fails(s.Upgrade("2.0.0")).Because(rollouttest.BadVersion)
					if killed = s.Server.Killed(); killed {
						s.Server.Revive()
						time.Sleep(time.Minute)
						next(s)
					}
					s.expectOneVolume()
				})
			})
		}
	}
}

func TestRollbackMovesLaterSnapshotsInEachPoolThatNeedsIt(t *testing.T) {
	for _, driver := range []string{"linstor", "truenas"} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Exclusive()
			s.Desired.App.Volumes[0].Pool = "tank"
			s.MustCreate()
			s.Fill("precious")
			s.duringFailure(func() { s.await(s.Incus.CreateStoragePoolVolumeSnapshot(t.Context(), "tank", s.Volume(), "hourly")) })
			s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
			s.expectOneVolume()
			s.expectMovedSnapshot()
		}, incustest.WithPool("tank", driver))
	}
}

func TestOnlyOneOfTwoNewAppsGetsAnExistingVolume(t *testing.T) {
	for name, separate := range map[string]bool{"one apply": false, "two applies": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.Desired.App.Devices, s.Desired.App.Volumes[0].Existing = nil, "photos"
				must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "photos"}))
				rival, other := *s.Engine, s.Desired
				other.App.Name = "other"
				if separate {
					s.Leases = s.NewLeases("ann@desk")
					rival.Leases = s.NewLeases("bob@desk")
					rival.Locks = &rollout.Locks{}
				}
				s.Server.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances"), func(context.Context) bool {
					s.Fails(rival.Apply(t.Context(), rollouttest.ToCreate(other))).As(inventory.ErrRefused, `existing volume "photos"`, "Nothing was changed")
					return true
				})
				s.MustCreate()
				if names := s.Server.Names(); !slices.Equal(names, []string{"web"}) {
					t.Errorf("the instances are %v", names)
				}
			})
		})
	}
}

func TestLongNamesWorkThroughUpdateRollbackAndMove(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Server.SetVersion("7.0.2")
		s.Exclusive()
		s.Desired.App.Name = strings.Repeat("a", 51)
		s.Desired.App.Version = "1.0.0-aa-2025-01-01"
		s.Desired.Rollout.KeepSnapshots = 1
		volume := s.Desired.App.Name + "-0-data"
		s.MustCreate()
		must(t, s.Server.SetVolumeContent("default", volume, "precious"))
		s.duringFailure(func() { must(t, s.Server.SetVolumeContent("default", volume, "spoiled")) })
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		s.Must(s.Upgrade("1.1.0"))
		s.Must(s.Upgrade("1.2.0"))
		if all, err := s.Incus.GetStoragePoolVolumeSnapshots(t.Context(), "default", volume); err != nil || len(all) != 2 {
			t.Errorf("the snapshots are %v (%v), want one of the failed version and one of the last update", all, err)
		}
		s.Desired.App.Volumes[0].Pool = "fast"
		s.Must(s.Upgrade("1.2.0"))
		if got, _ := s.Server.VolumeContent("fast", volume); got != "precious" {
			t.Errorf("the volume contains %q", got)
		}
		s.Desired.App.Volumes = append(s.Desired.App.Volumes, renderer.Volume{Name: "uploaded-pictures", Path: "/uploads"})
		s.expectRefusal("1.2.0", "Shorten the name of the App or of the volume by 7")
	}, incustest.WithPool("fast", "btrfs"))
}

func TestLongNamesOfEarlierReleasesAreRestored(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		name, old := strings.Repeat("a", 51), "1.0.0-aa-2025-01-01"
		s.Desired.App.Name = name
		s.Desired.App.Version = old
		s.Desired.App.Volumes[0].Name = "uploaded-pictures"
		volume := name + "-0-uploaded-pictures"
		s.expectFinding("1.0.0", "Volume name too long", volume)
		s.MustCreate()
		must(t, s.Server.SetVolumeContent("default", volume, "precious"))
		s.duringFailure(func() {
			s.await(s.Incus.DeleteStoragePoolVolumeSnapshot(t.Context(), "default", volume, name+"-g0-1.0.0-aa"))
			s.snapshotAsBefore(volume, name+"-g0-"+old)
			s.Server.SetVersion("7.0.2")
			must(t, s.Server.SetVolumeContent("default", volume, "spoiled"))
		})
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		all, err := s.Incus.GetStoragePoolVolumeSnapshots(t.Context(), "default", volume)
		if got, _ := s.Server.VolumeContent("default", volume); got != "precious" || len(all) != 1 || !strings.Contains(all[0].Name, "-failed-") {
			t.Errorf("the volume contains %q and has the snapshots %v (%v)", got, all, err)
		}
		s.Incus = s.Server.Client(t) // a client remembers the version
		s.Must(s.Upgrade("1.1.0"))
	})
}

func TestReplicaMovesWithAVolumeThatOnlyOneNodeCanAttach(t *testing.T) {
	for _, driver := range []string{"ceph", "linstor", "lvmcluster", "truenas"} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.ExclusiveMachine()
			s.Desired.App.Devices = nil
			s.Desired.App.Volumes[0].Pool = "remote"
			s.Desired.Node = "m1"
			s.MustCreate()
			s.Fill("precious")
			expect := func(what, node string) {
				t.Helper()
				if i, _ := s.Server.Instance("web"); i.Location != node || !i.Running() || i.Devices["data"]["pool"] != "remote" {
					t.Errorf("%s, %s: the instance is %s on %s with %v", driver, what, i.Status, i.Location, i.Devices)
				}
				s.CheckData(what)
			}
			s.Desired.Node = "m2"
			s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, "500 Internal Server Error")
			expect("after a rollback", "m1")
			s.Server.Kill(1, promotionOf("web"), false)
			s.Killed(s.Upgrade("1.1.0"))
			s.Desired.Node = "m1"
			s.Must(s.Upgrade("1.0.0"))
			expect("after an interrupted move", "m1")
			s.Desired.Node = "m2"
			s.Must(s.Upgrade("1.1.0"))
			expect("after the move", "m2")
		}, incustest.WithMembers("m1", "m2"), incustest.WithPool("remote", driver))
	}
}

func TestSharedVolumeNeedsAPoolThatSeveralNodesCanAttach(t *testing.T) {
	for _, one := range []struct {
		driver, group string
		works         bool
	}{{"ceph", "", false}, {"ceph", "one", true}, {"cephfs", "", true}} {
		bubble(t, 2, func(_ *testing.T, s *sim) {
			s.Desired.Endpoint, s.Desired.Group = nil, one.group
			s.Desired.App.Volumes = []renderer.Volume{{Name: "media", Path: "/media", Pool: "remote", Shared: true, ShareSafe: "read only"}}
			if !one.works {
				s.expectFinding("1.0.0", "refused", "one node at a time")
				return
			}
			s.MustCreate()
			s.Must(s.Upgrade("1.1.0"))
		}, incustest.WithMembers("m1", "m2"), incustest.WithGroup("one", "m2"), incustest.WithPool("remote", one.driver))
	}
}

func TestSizeOnZFSExcludesSnapshots(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Volumes[0].Pool, s.Desired.App.Volumes[0].Size = "tank", "1GiB"
		expect := func(what, want string) {
			t.Helper()
			if got := s.Server.Volumes()[0].Config["zfs.use_refquota"]; got != want {
				t.Errorf("%s: zfs.use_refquota is %q, want %q", what, got, want)
			}
		}
		s.MustCreate()
		expect("new volume", "true")
		s.configureVolume("tank", "zfs.use_refquota", "")
		s.Must(s.Upgrade("1.1.0"))
		expect("volume of an earlier release", "true")
		s.configureVolume("tank", "zfs.use_refquota", "false")
		s.Must(s.Upgrade("1.2.0"))
		expect("set by the user", "false")
	}, incustest.WithPool("tank", "zfs"))
}

func TestFirstSizeDoesNotShrinkABlockDevice(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Volumes[0].Pool = "thin"
		s.MustCreate()
		s.Desired.App.Volumes[0].Size = "5GiB"
		s.expectRefusal("1.0.0", "from 10GiB to 5GiB")
		s.expectRefusal("1.1.0", "from 10GiB to 5GiB")
		s.Desired.App.Volumes[0].Size = "10GiB"
		s.Must(s.Upgrade("1.0.0"))
		if size := s.Server.Volumes()[0].Config["size"]; size != "10GiB" {
			t.Errorf("the size is %q", size)
		}
	}, incustest.WithPool("thin", "lvm"))
}

func TestPlanSaysThatDowntimeOnADirPoolDependsOnTheData(t *testing.T) {
	for _, pool := range []string{"plain", "default"} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Exclusive()
			s.Desired.App.Volumes[0].Pool = pool
			s.MustCreate()
			if found := s.findings("1.1.0"); strings.HasPrefix(found, "Downtime depends on the size of the data: ") != (pool == "plain") {
				t.Errorf("in pool %s, the plan reports %q", pool, found)
			}
		}, incustest.WithPool("plain", "dir"))
	}
}
