package rollout_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// databases are the two kinds of a major upgrade, with their numbers of replicas.
var databases = map[string]int{"one server": 1, "cluster": 2}

// mustCreateDatabase creates a database that has rows.
func (s *sim) mustCreateDatabase(replicas int) {
	s.t.Helper()
	s.asDatabase(replicas)
	s.mustCreate()
	s.database.check()
}

// checkDatabase checks that the App consists of one running instance for each replica, with the version and all rows.
func (s *sim) checkDatabase(version string) {
	var want, got []string
	for _, m := range s.desired.ReplicaList() {
		want = append(want, m.Key+" active Running "+version)
	}
	for _, i := range s.server.Instances() {
		got = append(got, fmt.Sprint(i.Config[app.KeyReplica], " ", i.Config[app.KeyPhase], " ", i.Status, " ", i.Config[app.KeyVersion]))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.violated("the instances are %q, want %q", got, want)
	}
	forward, _ := s.server.Forward(incustest.DefaultNetwork, listen)
	if len(forward.Ports) == 0 || !slices.ContainsFunc(s.names(), func(name string) bool { return s.server.Address(name) == forward.Ports[0].TargetAddress }) {
		s.violated("the endpoint points to no instance: %s", s.has())
	}
	s.database.check()
}

func TestMajorUpgradeKeepsAllRowsAndTheOldData(t *testing.T) {
	for name, replicas := range databases {
		t.Run(name, func(t *testing.T) {
			bubble(t, replicas, func(t *testing.T, s *sim) {
				s.mustCreateDatabase(replicas)
				s.must(s.upgrade(newMajor))
				s.checkDatabase(newMajor)
				s.checkVolumes("after the upgrade")
				if all := s.server.Volumes(); len(all) != replicas+1 {
					t.Errorf("%d volumes exist, want one for each replica and one with the old data: %+v", len(all), all)
				}
				s.fails(s.upgrade(oldMajor)).as(inventory.ErrRefused)
				s.must(s.upgrade(newMajorPatched))
				s.checkDatabase(newMajorPatched)
			})
		})
	}
}

func TestFailedMajorUpgradeReturnsToTheOldVersion(t *testing.T) {
	for name, replicas := range databases {
		for version, texts := range map[string][]string{
			failsRehearsal:  {"a table has an unknown type", "There was no downtime"},
			failsConversion: {"a table has an unknown type", "The old version runs again with all its data"},
			failsGate:       {"the server has crashed", "The old version runs again with all its data"},
		} {
			t.Run(name+"/"+version, func(t *testing.T) {
				bubble(t, replicas, func(t *testing.T, s *sim) {
					s.mustCreateDatabase(replicas)
					before := s.names()
					s.fails(s.upgrade(version)).as(rollout.ErrRolledBack, texts...)
					if after := s.names(); !slices.Equal(after, before) {
						t.Errorf("the instances are %v, want %v", after, before)
					}
					s.checkDatabase(oldMajor)
					s.checkVolumes("after the rollback")
					s.must(s.upgrade(newMajor))
					s.checkDatabase(newMajor)
				})
			})
		}
	}
}

// upgradeScenarios returns major upgrades of a database.
func upgradeScenarios(name string, replicas int) []scenario {
	ready := func(s *sim) { s.mustCreateDatabase(replicas) }
	then := func(version string) func(*sim, bool) error {
		return func(s *sim, _ bool) error {
			_, err := s.upgrade(version)
			s.checkDatabase(version)
			return err
		}
	}
	back := func(s *sim, tracked bool) error {
		version := s.database.usableVersion()
		if version != oldMajor {
			if _, err := s.upgrade(oldMajor); !errors.Is(err, inventory.ErrRefused) {
				s.violated("the new version was promoted, but the return to the old one ended with: %v", err)
			}
		}
		return then(version)(s, tracked)
	}
	anew := func(s *sim, _ bool) error {
		s.desired = s.to(s.database.usableVersion())
		err := createAgain(s, true)
		s.checkDatabase(s.desired.App.Version)
		return err
	}
	return []scenario{
		{name + ", upgrade", ready, upgradeTo(newMajor), then(newMajor), ""},
		{name + ", failing upgrade, then the old version again", ready, upgradeTo(failsGate), then(oldMajor), ""},
		{name + ", upgrade, then the old version again", ready, upgradeTo(newMajor), back, ""},
		{name + ", upgrade, then destroyed and created again", ready, upgradeTo(newMajor), anew, ""},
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
