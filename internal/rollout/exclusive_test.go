package rollout_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestUpdatedReplicasWithVolumesAreKeptIfAnotherFails(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Desired.Endpoint, s.Desired.Rollout.AllowDowntime = nil, true
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.MustCreate()
		s.Unhealthy("web-1-g1")
		result, err := s.Upgrade("1.1.0")
		if err == nil || errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, rollout.ErrGate) {
			t.Errorf("want a failed health gate and no rollback: %v", err)
		}
		for _, part := range []string{`Replica "0" runs version 1.1.0 (web-0).`, `Replica "1" runs version 1.0.0 (web-1), as before.`, `Replica "2" runs version 1.0.0 (web-2), as before.`} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("the error does not contain %q: %v", part, err)
			}
		}
		if len(result.Downtime) != 2 {
			t.Errorf("the downtimes are %v, want one for each of the two replicas that were stopped", result.Downtime)
		}
		s.Expect("afterwards", "web-0 active 1.1.0 Running; web-1 active 1.0.0 Running; web-2 active 1.0.0 Running → nothing")
	})
}

func TestRecreateNeedsAllowDowntime(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Desired.Rollout.AllowDowntime = false
		before := s.Server.Count(incustest.Mutating)
		_, err := s.Upgrade("1.1.0")
		for _, part := range []string{"would stop web,", "static address 10.99.0.77", "volume data", "rollout.allow_downtime = true"} {
			if !errors.Is(err, inventory.ErrRefused) || !strings.Contains(err.Error(), part) {
				t.Errorf("want a refusal that contains %q, got: %v", part, err)
			}
		}
		if n := s.Server.Count(incustest.Mutating) - before; n != 0 {
			t.Errorf("%d API calls changed something, want none", n)
		}
	})
}

// killDuringGate kills an update of an exclusive App during the health gate. The old instance is stopped and tagged as
// suspended, and the new one runs.
func (s *sim) killDuringGate() {
	s.T.Helper()
	s.Exclusive()
	s.MustCreate()
	s.Fill("before")
	s.Server.Kill(1, promotionOf("web"), false)
	s.Killed(s.Upgrade("1.1.0"))
	s.Expect("after the kill", "web candidate 1.1.0 Running; web-g0 active 1.0.0 Stopped → nothing")
}

func TestDataWrittenAfterManualStartIsKept(t *testing.T) {
	for name, stopped := range map[string]bool{"still running": false, "stopped again": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.killDuringGate()
				time.Sleep(time.Hour)
				s.Server.Remove("web")
				state := func(action string) {
					op, err := s.Incus.UpdateInstanceState(t.Context(), "web-g0", incus.InstanceStatePut{Action: action})
					if err == nil {
						err = op.Wait(t.Context())
					}
					must(t, err)
				}
				state("start")
				s.Fill("written after the manual start")
				if stopped {
					state("stop")
				}
				result, err := s.Upgrade("1.0.0")
				if err != nil || result.Plan.Empty() {
					t.Errorf("the plan is %v (%v), want it to update the tags of web-g0", result.Plan.Describe(), err)
				}
				s.CheckData("after an apply")
				s.Must(s.Upgrade("1.1.0"))
				s.Expect("after the upgrade", "web active 1.1.0 Running → nothing")
				s.CheckData("after the upgrade")
			})
		})
	}
}

func TestPlanSaysThatItRestoresSnapshots(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.killDuringGate()
		s.Fill("written by the new version")
		result := s.Must(s.Upgrade("1.0.0"))
		if p := result.Plan; p.Strategy != plan.Recreate || p.Downtime == "" ||
			!slices.Contains(p.Describe(), "restore the volumes of web-g0 to their state before the interrupted update (a snapshot keeps newer data)") {
			t.Errorf("the plan is %s with downtime %q and steps %v, want recreate with a downtime and a step that restores",
				p.Strategy, p.Downtime, p.Describe())
		}
		s.Data = "before"
		s.CheckData("afterwards")
	})
}

func TestSharedVolumeIsCreatedOnce(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Desired.Endpoint = nil
		s.Desired.App.Volumes = []renderer.Volume{{Name: "media", Path: "/media", Shared: true, ShareSafe: "read only"}}
		s.MustCreate()
		if volumes := s.Server.Volumes(); len(volumes) != 1 || volumes[0].Name != "web-media" {
			t.Errorf("volumes are %v, want only web-media", volumes)
		}
	})
}

func TestHealthChecksAreFrequentDuringDowntime(t *testing.T) {
	for name, prepare := range map[string]func(*sim){"renamed": (*sim).Machine, "recreated": (*sim).ExclusiveMachine} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				prepare(s)
				s.MustCreate()
				s.Health = func(_, _ string, age time.Duration) error {
					if age < 1050*time.Millisecond {
						return errors.New("connection refused")
					}
					return nil
				}
				result, err := s.Upgrade("1.1.0")
				if down := result.Downtime["0"]; err != nil || down < 1050*time.Millisecond || down > 1200*time.Millisecond {
					t.Errorf("the downtime is %s (%v), want it to end within 150 ms after the instance is healthy", down, err)
				}
			})
		})
	}
}

// connection is a table in the format of /proc/net/tcp with one open connection to port 8080.
const connection = "  sl  local_address rem_address   st tx_queue\n   0: 0100630A:1F90 0200630A:8A3C 01 00000000:00000000\n"

// connected is an incustest.Server.OnRead function for an instance with one open connection.
func connected(_, path string) []byte {
	if path != "/proc/1/net/tcp" {
		return nil
	}
	return []byte(connection)
}

// TestConnectionsEndBeforeAReplicaIsRecreated simulates a connection that stays open for longer than the healthy deadline. If
// another replica serves, the run must wait until the connection ends. Otherwise it must not wait, because clients would keep
// opening new connections.
func TestConnectionsEndBeforeAReplicaIsRecreated(t *testing.T) {
	for first, replicas := range map[string]int{"web-0": 2, "web": 1} {
		t.Run(first, func(t *testing.T) {
			bubble(t, replicas, func(t *testing.T, s *sim) {
				s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
				s.Desired.Rollout.AllowDowntime, s.Desired.Rollout.DrainTimeout = true, time.Minute
				s.MayStop = func(incus.Instance) bool { return replicas == 1 }
				s.MustCreate()
				began := time.Now()
				open := func() bool { return time.Since(began) < 30*time.Second }
				s.Server.OnRead = func(instance, path string) []byte {
					if instance == first && open() {
						return connected(instance, path)
					}
					return nil
				}
				stops := s.Server.OnStop
				s.Server.OnStop = func(i incus.Instance, put incus.InstanceStatePut) error {
					if i.Name == first && open() != (replicas == 1) {
						t.Errorf("%s was stopped with an open connection: %t, want %t", first, open(), replicas == 1)
					}
					return stops(i, put)
				}
				s.Must(s.Upgrade("1.1.0"))
			})
		})
	}
}
