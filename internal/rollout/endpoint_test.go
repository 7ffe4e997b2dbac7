package rollout_test

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// TestLostEndpointSwitchIsRepeatedBeforeAnythingStops simulates a race in Incus: if two network forwards change at the same time,
// Incus may store a change without applying it. Here the endpoint's change is lost. No instance may stop while the endpoint points to it.
func TestLostEndpointSwitchIsRepeatedBeforeAnythingStops(t *testing.T) {
	makes := incustest.To(http.MethodPost, "/1.0/networks/*/forwards")
	killed := func(s *sim) error {
		s.Server.Overtake(1, changesOfForwards)
		s.Server.Kill(1, changesOfForwards, true)
		if _, err := s.Upgrade("1.1.0"); err == nil {
			return errors.New("the run succeeded, want it killed")
		}
		s.Server.Revive()
		return nil
	}
	for name, tc := range map[string]struct {
		prepare func(s *sim)
		overtake,
		then func(s *sim) error
	}{
		"created": {
			overtake: func(s *sim) error { s.Server.Overtake(1, makes); _, err := s.Create(); return err },
		},
		"upgraded": {
			prepare:  (*sim).MustCreate,
			overtake: func(s *sim) error { s.Server.Overtake(1, changesOfForwards); _, err := s.Upgrade("1.1.0"); return err },
		},
		"upgraded, and two changes are lost": {
			prepare: func(s *sim) { s.MustCreate(); s.Server.OnRead = connected },
			overtake: func(s *sim) error {
				s.Server.Overtake(1, changesOfForwards)
				s.Server.Overtake(2, changesOfForwards)
				_, err := s.Upgrade("1.1.0")
				return err
			},
		},
		"upgraded replica by replica": {
			prepare:  func(s *sim) { s.Desired.App.Type = "quorum"; s.MustCreate() },
			overtake: func(s *sim) error { s.Server.Overtake(1, changesOfForwards); _, err := s.Upgrade("1.1.0"); return err },
		},
		"recreated": {
			prepare: func(s *sim) {
				s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
				s.Desired.Rollout.AllowDowntime = true
				s.MustCreate()
			},
			overtake: func(s *sim) error { s.Server.Overtake(1, changesOfForwards); _, err := s.Upgrade("1.1.0"); return err },
		},
		"repaired, and a candidate is deleted": {
			prepare: func(s *sim) {
				s.MustCreate()
				s.Server.Remove("web-0-g0")
				s.Desired.Prior.Generations = map[string]int{"0": 0}
				s.Server.Kill(1, patchOf("web-0-g1"), false)
				s.Killed(s.Upgrade("1.0.0"))
				s.switchEndpoint("web-0-g1")
			},
			overtake: func(s *sim) error { s.Server.Overtake(1, changesOfForwards); _, err := s.Upgrade("1.1.0"); return err },
		},
		"rolled back": {
			prepare:  (*sim).MustCreate,
			overtake: func(s *sim) error { return s.rollbackWithLostSwitch() },
		},
		"killed, and continued": {
			prepare:  (*sim).MustCreate,
			overtake: killed,
			then:     func(s *sim) error { _, err := s.Upgrade("1.1.0"); return err },
		},
		"killed, continued, and another change is lost": {
			prepare:  func(s *sim) { s.MustCreate(); s.Server.OnRead = connected },
			overtake: killed,
			then: func(s *sim) error {
				s.Server.Overtake(1, changesOfForwards)
				_, err := s.Upgrade("1.1.0")
				return err
			},
		},
		"killed before the switch, and the repair is lost": {
			prepare: (*sim).MustCreate,
			overtake: func(s *sim) error {
				s.Server.Kill(1, changesOfForwards, false)
				s.Killed(s.Upgrade("1.1.0"))
				s.Server.Overtake(1, changesOfForwards)
				_, err := s.Upgrade("1.1.0")
				return err
			},
		},
		"killed, and rolled back": {
			prepare:  (*sim).MustCreate,
			overtake: killed,
			then:     func(s *sim) error { _, err := s.Upgrade("1.0.0"); return err },
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, s *sim) {
				if tc.prepare != nil {
					tc.prepare(s)
				}
				must(t, tc.overtake(s))
				if tc.then != nil {
					must(t, tc.then(s))
				}
				shown, _ := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen)
				does, there := s.Server.ForwardInForce(incustest.DefaultNetwork, rollouttest.Listen)
				if !there || !slices.Equal(does.Ports, shown.Ports) {
					t.Errorf("the network applies %+v, but the API returns %+v", does.Ports, shown.Ports)
				}
			})
		})
	}
}

// rollbackWithLostSwitch makes an update fail at its second replica. Incus stores the endpoint's switch back to the old instance
// but doesn't apply it.
func (s *sim) rollbackWithLostSwitch() error {
	s.Unhealthy("web-1-g1")
	s.Server.Overtake(3, changesOfForwards) // after the switch to the new instance and its confirmation
	s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "connection refused")
	return nil
}

// TestEndpointSwitchIsConfirmedLateEnough checks when the engine confirms a switch of the endpoint by sending it a second
// time. If the engine does that too early, Incus may lose the second request too.
func TestEndpointSwitchIsConfirmedLateEnough(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Desired.Rollout.SettleTime = 0
		s.MustCreate()
		var changes []time.Time
		s.Server.Meanwhile(0, changesOfForwards, func(context.Context) bool { changes = append(changes, time.Now()); return true })
		s.Unhealthy("web-1-g1")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "connection refused")
		if len(changes) != 4 || changes[1].Sub(changes[0]) < retry.LateForward || changes[3].Sub(changes[2]) < retry.LateForward {
			t.Errorf("the endpoint was changed at %v, want two switches, each confirmed %s later", changes, retry.LateForward)
		}
	})
}

// TestEndpointReturnsToRunningReplicaAfterRollback deletes the instance to which the endpoint points. The next run creates a new
// instance, but fails. Afterwards the endpoint must point to a running replica.
func TestEndpointReturnsToRunningReplicaAfterRollback(t *testing.T) {
	const one = "web-1-g0 active 1.0.0 Running → web-1-g0"
	for name, tc := range map[string]struct {
		spoil func(s *sim) // makes the run fail
		want  string
	}{
		"the promotion fails": {
			spoil: func(s *sim) { s.Server.FailNth(1, patchOf("web-0-g1"), 400, "no") },
			want:  one,
		},
		"the endpoint's confirmation fails": {
			spoil: func(s *sim) { s.Server.FailNth(2, changesOfForwards, 400, "no") },
			want:  one,
		},
		"the switch back is lost": {
			spoil: func(s *sim) {
				s.Server.FailNth(1, patchOf("web-0-g1"), 400, "no")
				s.Server.Overtake(3, changesOfForwards)
			},
			want: one,
		},
		"the first switch back fails": {
			spoil: func(s *sim) {
				s.Server.FailNth(1, patchOf("web-0-g1"), 400, "no")
				s.Server.FailNth(3, changesOfForwards, 503, "busy")
			},
			want: one,
		},
		"another replica is added": {
			spoil: func(s *sim) {
				s.Scaled(3)
				s.Server.FailNth(1, patchOf("web-0-g1"), 400, "no")
			},
			want: one,
		},
		"the other replica was stopped": {
			spoil: func(s *sim) {
				s.byHand("web-1-g0", "stop")
				s.Server.FailNth(1, patchOf("web-0-g1"), 400, "no")
			},
			want: one,
		},
		"the other replica is updated too": {
			spoil: func(s *sim) {
				s.Desired = s.To("1.1.0")
				s.Server.FailNth(1, patchOf("web-0-g1"), 400, "no")
			},
			want: one,
		},
		"replicas are updated one at a time, and the endpoint was switched by hand": {
			spoil: func(s *sim) {
				s.Server.Meanwhile(1, patchOf("web-0-g1"), func(context.Context) bool { s.switchEndpoint("web-0-g1"); return true })
				s.Server.FailNth(1, patchOf("web-0-g1"), 400, "no")
			},
			want: "web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running → web-1-g0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				if strings.Contains(tc.want, "web-2") {
					s.Desired.App.Type = "quorum"
					s.Scaled(3)
				}
				s.MustCreate()
				s.Server.Remove("web-0-g0")
				s.Desired.Prior.Generations = map[string]int{"0": 0, "1": 0}
				tc.spoil(s)
				_, err := s.Apply(s.Context(), rollouttest.ToUpdate(s.Desired))
				if err == nil {
					t.Fatal("want a rollback")
				}
				s.Expect("afterwards", tc.want)
				shown, _ := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen)
				does, there := s.Server.ForwardInForce(incustest.DefaultNetwork, rollouttest.Listen)
				if !there || !slices.Equal(does.Ports, shown.Ports) {
					t.Errorf("the network applies %+v, but the API returns %+v", does.Ports, shown.Ports)
				}
			})
		})
	}
}

// TestOldEndpointReturnsToRunningInstance manually points the endpoint at a candidate that a killed run left behind, and then removes the
// endpoint from the configuration. The next run reuses the candidate, fails and rolls back. The endpoint must then point to a running
// instance.
func TestOldEndpointReturnsToRunningInstance(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Server.Remove("web-0-g0")
		s.Desired.Prior.Generations = map[string]int{"0": 0, "1": 0}
		s.Server.Kill(1, patchOf("web-0-g1"), false)
		s.Killed(s.Upgrade("1.0.0"))
		s.switchEndpoint("web-0-g1")
		s.Expect("after the kill", "web-0-g1 candidate 1.0.0 Running; web-1-g0 active 1.0.0 Running → web-0-g1")
		s.Desired.Endpoint = nil
		s.Server.FailNth(2, patchOf("web-0-g1"), 400, "no") // the first write only adopts the candidate
		s.Fails(s.Upgrade("1.0.0")).Because("promote web-0-g1: no")
		s.Expect("afterwards", "web-1-g0 active 1.0.0 Running → web-1-g0")
	})
}

// TestMissingImageErrorMentionsSwitchedEndpoint starts with an endpoint that points to a stopped instance. The run switches the
// endpoint before it finds that the image is missing.
func TestMissingImageErrorMentionsSwitchedEndpoint(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.MayStop = func(incus.Instance) bool { return true }
		s.byHand("web-0-g0", "stop")
		_, err := s.Upgrade("9.9.9")
		if !errors.Is(err, rollout.ErrImage) || strings.Contains(err.Error(), "Nothing was changed") || !strings.Contains(err.Error(), "The endpoint was switched to a running instance. Nothing else was changed.") {
			t.Errorf("the upgrade ended with %v, want an image error that mentions the switched endpoint", err)
		}
		s.Expect("afterwards", "web-0-g0 active 1.0.0 Stopped; web-1-g0 active 1.0.0 Running → web-1-g0")
	})
}

// TestConcurrentChangeOfForwardStays changes the endpoint's network forward between the engine's read and write. The engine
// must keep that change, although Incus doesn't check the ETags of network forwards.
func TestConcurrentChangeOfForwardStays(t *testing.T) {
	for n, write := range []string{"the switch", "the confirmation"} {
		t.Run(write, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.MustCreate()
				other := s.Server.Client(t)
				s.Server.Meanwhile(n+1, changesOfForwards, func(ctx context.Context) bool {
					note := incus.NetworkForward{Config: map[string]string{"user.note": "ask ann first"}}
					if err := other.PatchNetworkForward(ctx, incustest.DefaultNetwork, rollouttest.Listen, note); err != nil {
						t.Error(err)
					}
					return true
				})
				if _, err := s.Upgrade("1.1.0"); err != nil {
					t.Fatal(err)
				}
				if f, _ := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen); f.Config["user.note"] != "ask ann first" {
					t.Errorf("user.note was overwritten: %v", f.Config)
				}
				s.Expect("afterwards", "web-g1 active 1.1.0 Running → web-g1")
			})
		})
	}
}

var changesOfForwards = incustest.To(http.MethodPatch, "/1.0/networks/*/forwards/*")

// switchEndpoint points the endpoint to an instance, as a user would.
func (s *sim) switchEndpoint(instance string) {
	s.T.Helper()
	f, _ := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen)
	f.Ports[0].TargetAddress = s.Server.Address(instance)
	if err := s.Incus.PatchNetworkForward(s.T.Context(), incustest.DefaultNetwork, rollouttest.Listen, f); err != nil {
		s.Violated("%s", err)
	}
}

// TestRollbackKeepsThePreviousEndpoint changes the image and the endpoint in one update, which fails after the promotion.
func TestRollbackKeepsThePreviousEndpoint(t *testing.T) {
	for _, strategy := range []string{"blue-green", "recreate"} {
		for _, address := range []string{rollouttest.Listen, "203.0.113.99"} {
			t.Run(strategy+" "+address, func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					if endpoint := s.Desired.Endpoint; strategy == "recreate" {
						s.Exclusive()
						s.Desired.Endpoint, s.MayStop = endpoint, func(incus.Instance) bool { return true }
					}
					before, err := s.Create()
					s.Must(before, err)
					s.Desired.Prior.Config = new(s.Desired.DesiredState)
					s.Desired.Endpoint = &app.Endpoint{ListenAddress: address, Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: 9090}}}
					s.Health = func(_, version string, age time.Duration) error {
						if version == "2.0.0" && age > 5*time.Second {
							return errors.New("500")
						}
						return nil
					}
					after, err := s.Upgrade("2.0.0")
					s.Fails(after, err).As(rollout.ErrRolledBack, rollouttest.BadVersion)
					if !reflect.DeepEqual(after.App.Forwards, before.App.Forwards) {
						t.Errorf("the endpoints are %+v, want %+v: %v", after.App.Forwards, before.App.Forwards, err)
					}
					after, err = s.Upgrade("1.1.0")
					if f := after.App.Forwards; err != nil || len(f) != 1 || f[0].ListenAddress != address || f[0].Ports[0].Target != 9090 {
						t.Errorf("after a good update, the endpoints are %+v: %v", f, err)
					}
				})
			})
		}
	}
}
