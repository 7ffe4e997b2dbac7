package rollout_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// databases are the two kinds of a major upgrade, with their numbers of replicas.
var databases = map[string]int{"one server": 1, "cluster": 2}

func TestMajorUpgradeKeepsAllRowsAndTheOldData(t *testing.T) {
	for name, replicas := range databases {
		t.Run(name, func(t *testing.T) {
			bubble(t, replicas, func(t *testing.T, s *sim) {
				s.MustCreateDatabase(replicas)
				s.Must(s.Upgrade(rollouttest.NewMajor))
				s.CheckDatabase(rollouttest.NewMajor)
				s.CheckVolumes("after the upgrade")
				if all := s.Server.Volumes(); len(all) != replicas+1 {
					t.Errorf("%d volumes exist, want one for each replica and one with the old data: %+v", len(all), all)
				}
				s.Fails(s.Upgrade(rollouttest.OldMajor)).As(inventory.ErrRefused)
				s.Must(s.Upgrade(rollouttest.NewMajorPatched))
				s.CheckDatabase(rollouttest.NewMajorPatched)
			})
		})
	}
}

func TestFailedMajorUpgradeReturnsToTheOldVersion(t *testing.T) {
	for name, replicas := range databases {
		for version, texts := range map[string][]string{
			rollouttest.FailsRehearsal:  {"a table has an unknown type", "There was no downtime"},
			rollouttest.FailsConversion: {"a table has an unknown type", "The old version runs again with all its data"},
			rollouttest.FailsGate:       {"the server has crashed", "The old version runs again with all its data"},
		} {
			t.Run(name+"/"+version, func(t *testing.T) {
				bubble(t, replicas, func(t *testing.T, s *sim) {
					s.MustCreateDatabase(replicas)
					before := s.Names()
					s.Fails(s.Upgrade(version)).As(rollout.ErrRolledBack, texts...)
					if after := s.Names(); !slices.Equal(after, before) {
						t.Errorf("the instances are %v, want %v", after, before)
					}
					s.CheckDatabase(rollouttest.OldMajor)
					s.CheckVolumes("after the rollback")
					s.Must(s.Upgrade(rollouttest.NewMajor))
					s.CheckDatabase(rollouttest.NewMajor)
				})
			})
		}
	}
}

// upgradeScenarios returns major upgrades of a database.
func upgradeScenarios(name string, replicas int) []scenario {
	ready := func(s *sim) { s.MustCreateDatabase(replicas) }
	then := func(version string) func(*sim, bool) error {
		return func(s *sim, _ bool) error {
			_, err := s.Upgrade(version)
			s.CheckDatabase(version)
			return err
		}
	}
	back := func(s *sim, tracked bool) error {
		version := s.Database.UsableVersion()
		if version != rollouttest.OldMajor {
			if _, err := s.Upgrade(rollouttest.OldMajor); !errors.Is(err, inventory.ErrRefused) {
				s.Violated("the new version was promoted, but the return to the old one ended with: %v", err)
			}
		}
		return then(version)(s, tracked)
	}
	recreated := func(s *sim, _ bool) error {
		s.Desired = s.To(s.Database.UsableVersion())
		err := createAgain(s, true)
		s.CheckDatabase(s.Desired.App.Version)
		return err
	}
	return []scenario{
		{name + ", upgrade", ready, upgradeTo(rollouttest.NewMajor), then(rollouttest.NewMajor), ""},
		{name + ", failing upgrade, then the old version again", ready, upgradeTo(rollouttest.FailsGate), then(rollouttest.OldMajor), ""},
		{name + ", upgrade, then the old version again", ready, upgradeTo(rollouttest.NewMajor), back, ""},
		{name + ", upgrade, then destroyed and created again", ready, upgradeTo(rollouttest.NewMajor), recreated, ""},
	}
}

// TestEveryWriteOfAMajorUpgradeMayFail injects faults into each API call of a major upgrade that changes something. A kill before a call, or
// at a call that only reads, leaves the same behind as a kill after the previous change.
func TestEveryWriteOfAMajorUpgradeMayFail(t *testing.T) {
	var all []scenario
	for name, replicas := range databases {
		all = append(all, upgradeScenarios(name, replicas)...)
	}
	faultTable{calls: incustest.Mutating, faults: []fault{failsWithError, losesResponse, killedAfter}, usualStride: 17}.run(t, all)
}

// TestEveryReadOfAMajorUpgradeMayFail is the same for the other calls, but only with errors, and only for an upgrade that is repeated.
func TestEveryReadOfAMajorUpgradeMayFail(t *testing.T) {
	var all []scenario
	for name, replicas := range databases {
		all = append(all, upgradeScenarios(name, replicas)[0])
	}
	reads := func(r incustest.Request) bool { return !r.Mutating() }
	faultTable{calls: reads, faults: []fault{failsWithError}, usualStride: 47}.run(t, all)
}

func TestNewMajorVersionIsRefusedAfterADestroyThatLeftOnlyTheHelper(t *testing.T) {
	for name, replicas := range databases {
		t.Run(name, func(t *testing.T) {
			bubble(t, replicas, func(t *testing.T, s *sim) {
				s.MustCreateDatabase(replicas)
				old := s.Names()
				s.Server.Kill(1, func(r incustest.Request) bool { return strings.Contains(string(r.Body), `"convert"`) }, true)
				_, _ = s.Upgrade(rollouttest.NewMajor)
				s.Server.Revive()
				for _, name := range old {
					s.Server.Remove(name)
				}
				s.Fails(s.Upgrade(rollouttest.NewMajor)).As(inventory.ErrRefused, "data of the old version")
				s.Must(s.Upgrade(rollouttest.OldMajor))
				s.Must(s.Upgrade(rollouttest.NewMajor))
				s.CheckDatabase(rollouttest.NewMajor)
			})
		})
	}
}

func TestOldMembersStayStoppedIfAnUpgradeIsKilledAfterThePromotion(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.MustCreateDatabase(3)
		deletesOldMember := func(r incustest.Request) bool {
			return r.Method == http.MethodDelete && strings.HasSuffix(r.Path, "/instances/web-1-g0")
		}
		s.Server.Kill(1, deletesOldMember, false)
		if _, err := s.Upgrade(rollouttest.NewMajor); err == nil {
			t.Fatal("the upgrade was not killed")
		}
		s.Server.Revive()

		s.Must(s.Upgrade(rollouttest.NewMajor))
		s.CheckDatabase(rollouttest.NewMajor)
	})
}
