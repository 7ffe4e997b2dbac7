package rollout_test

import (
	"context"
	"errors"
	"net/http"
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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// strategiesOnOVN set up an App for each way to replace its instances.
var strategiesOnOVN = map[string]func(s *sim){
	"blue-green": func(*sim) {},
	"quorum":     func(s *sim) { s.Desired.App.Type = "quorum" },
	"recreate": func(s *sim) {
		s.Desired.App.Volumes, s.Desired.Rollout.AllowDowntime = []renderer.Volume{{Name: "data", Path: "/data"}}, true
	},
}

// watchBackends checks before each write that the load balancer has enough running backends, and none that hasn't passed its gate.
func (s *sim) watchBackends(atLeast int) {
	s.Server.Meanwhile(0, incustest.Mutating, func(context.Context) bool {
		s.checkBackends(atLeast)
		return true
	})
}

func (s *sim) checkBackends(atLeast int) {
	_, targets, _ := strings.Cut(s.routes(), "→")
	running := 0
	for name := range strings.FieldsSeq(targets) {
		i, ok := s.Server.Instance(name)
		if ok {
			running++
		}
		if ok && i.Config[app.KeyPhase] != string(app.Active) && i.Config[app.KeyDemoted] != "true" {
			s.Violated("the candidate %s is a backend", name)
		}
	}
	if running < atLeast {
		s.Violated("the load balancer has too few running backends: %s of %s", s.routes(), s.Has())
	}
}

// servingReplicas returns the number of replicas that have a promoted instance that runs.
func (s *sim) servingReplicas() int {
	serving := map[string]bool{}
	for _, i := range s.Server.Instances() {
		if i.Running() && i.Config[app.KeyPhase] == string(app.Active) {
			serving[i.Config[app.KeyReplica]] = true
		}
	}
	return len(serving)
}

// expectAllReplicas checks that the App has only instances of one version, and that these are the backends.
func (s *sim) expectAllReplicas(what string, replicas int, version string) {
	s.T.Helper()
	s.expectRoutes(what, "80 → "+strings.Join(s.Names(), " "))
	if now := s.Has(); len(s.Names()) != replicas || strings.Count(now, "active "+version+" Running") != replicas {
		s.T.Errorf("%s: %s, want %d replicas of version %s", what, now, replicas, version)
	}
}

func (s *sim) failsWhileSettling(version string) {
	s.Health = func(_, is string, age time.Duration) error {
		if is == version && age > 5*time.Second {
			return errors.New("500")
		}
		return nil
	}
}

func TestLoadBalancerFollowsUpdatesAndRollbacks(t *testing.T) {
	for name, prepare := range strategiesOnOVN {
		t.Run(name, func(t *testing.T) {
			onNetwork(t, incustest.OverlayNetwork, 3, func(t *testing.T, s *sim) {
				prepare(s)
				s.MustCreate()
				s.expectAllReplicas("after the creation", 3, "1.0.0")
				if s.listener().Config["healthcheck"] != "true" {
					t.Errorf("the load balancer has no health checks: %v", s.listener().Config)
				}
				s.watchBackends(2)
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
				s.expectAllReplicas("after a failed gate", 3, "1.0.0")
				s.Desired.Rollout.SettleTime = 20 * time.Second
				s.failsWhileSettling("1.2.0")
				s.Fails(s.Upgrade("1.2.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
				s.expectAllReplicas("after a failure in the settle time", 3, "1.0.0")
				s.Must(s.Upgrade("1.1.0"))
				s.expectAllReplicas("after the update", 3, "1.1.0")
				for _, replicas := range []int{5, 3} {
					s.Scaled(replicas)
					s.Must(s.Apply(t.Context(), rollouttest.ToUpdateFrom("1.1.0", s.To("1.1.0"))))
					s.expectAllReplicas("after scaling", replicas, "1.1.0")
				}
			})
		})
	}
}

// OVN cuts off the open connections of an instance that is no backend of any port.
func TestOldInstanceStaysABackendOfAnUnusedPortUntilItHasStopped(t *testing.T) {
	for name, prepare := range strategiesOnOVN {
		t.Run(name, func(t *testing.T) {
			onNetwork(t, incustest.OverlayNetwork, 3, func(t *testing.T, s *sim) {
				s.Must(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("api", 65535, "1.0.0"))))
				prepare(s)
				s.MustCreate()
				stops, stopped := s.Server.OnStop, 0
				s.Server.OnStop = func(i incus.Instance, how incus.InstanceStatePut) error {
					if !slices.ContainsFunc(s.listener().Rules, func(r inventory.Rule) bool {
						own := func(to inventory.Target) bool { return to.Address == s.Server.Address(i.Name) }
						return r.Port == "65534" && slices.ContainsFunc(r.Targets, own)
					}) {
						s.Violated("%s left the load balancer before it stopped: %+v", i.Name, s.listener().Rules)
					}
					stopped++
					return stops(i, how)
				}
				s.Must(s.Upgrade("1.1.0"))
				s.Scaled(2)
				s.Must(s.Apply(t.Context(), rollouttest.ToUpdateFrom("1.1.0", s.To("1.1.0"))))
				s.expectRoutes("afterwards", "65535 → api-g0; 80 → "+strings.Join(s.Names(), " "))
				if stopped != 4 {
					t.Errorf("%d instances were stopped, want 4", stopped)
				}
			})
		})
	}
}

func TestLoadBalancerConvergesAfterAKill(t *testing.T) {
	for name, prepare := range strategiesOnOVN {
		for _, versions := range [][2]string{{"1.1.0", "1.1.0"}, {"1.1.0", "1.0.0"}, {"1.2.0", "1.0.0"}} {
			t.Run(name+" to "+versions[0]+", then "+versions[1], func(t *testing.T) {
				atEachWrite(t, 19, func(kill func(*sim)) (killed bool) {
					onNetwork(t, incustest.OverlayNetwork, 3, func(t *testing.T, s *sim) {
						prepare(s)
						s.MustCreate()
						s.Desired.Rollout.SettleTime = 6 * time.Second
						s.failsWhileSettling("1.2.0")
						s.watchBackends(2)
						kill(s)
						_, _ = s.Upgrade(versions[0])
						killed = s.Server.Killed()
						s.Server.Revive()
						time.Sleep(lease.DefaultDuration)
						s.watchBackends(s.servingReplicas() - 1) // the kill may have taken a replica out, and the next apply replaces another
						s.Must(s.Upgrade(versions[1]))
						s.expectAllReplicas("after the next apply", 3, versions[1])
					})
					return killed
				})
			})
		}
	}
}

func TestLoadBalancerOfAStackConvergesAfterAKill(t *testing.T) {
	for _, first := range []string{"1.1.0", "2.0.0"} {
		atEachWrite(t, 23, func(kill func(*sim)) (killed bool) {
			onNetwork(t, incustest.OverlayNetwork, 2, func(t *testing.T, s *sim) {
				s.Desired.App.Owner = "shop"
				s.MustCreate()
				s.watchBackends(0)
				kill(s)
				_, _ = s.Upgrade(first)
				killed = s.Server.Killed()
				s.Server.Revive()
				time.Sleep(lease.DefaultDuration)
				s.watchBackends(0)
				s.Must(s.Upgrade("1.0.0"))
				s.expectAllReplicas("after the next apply", 2, "1.0.0")
			})
			return killed
		})
	}
}

func TestOnlyReplicaWithDataGetsNoConnectionsBeforeItsGate(t *testing.T) {
	onNetwork(t, incustest.OverlayNetwork, 1, func(t *testing.T, s *sim) {
		strategiesOnOVN["recreate"](s)
		s.MustCreate()
		before := s.listener().Rules
		s.Server.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/storage-pools/*/volumes/custom/*/snapshots"), func(context.Context) bool {
			if now := s.routes(); now != "80 →" {
				t.Errorf("during the downtime: %s", now)
			}
			s.Fails(s.process("second", "").Apply(t.Context(), rollouttest.ToCreate(s.neighbour("api", 80, "1.0.0")))).As(inventory.ErrRefused)
			return true
		})
		s.watchBackends(0)
		s.Must(s.Upgrade("1.1.0"))
		s.expectRoutes("afterwards", "80 → web")
		if inventory.SameRules(before, s.listener().Rules) {
			t.Error("the backend is unchanged, so Incus would keep the health check of the old instance")
		}
	})
}

func TestWithdrawnInstanceIsABackendAgainIfItCannotBeStopped(t *testing.T) {
	onNetwork(t, incustest.OverlayNetwork, 2, func(t *testing.T, s *sim) {
		strategiesOnOVN["recreate"](s)
		s.MustCreate()
		s.Server.FailAfterNth(1, incustest.To(http.MethodPatch, "/1.0/networks/*/load-balancers/*"))
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "could not update the load balancer")
		s.expectAllReplicas("afterwards", 2, "1.0.0")
	})
}

func TestBackendsHaveTheTargetPortsOfTheirVersion(t *testing.T) {
	onNetwork(t, incustest.OverlayNetwork, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Desired.Prior.Config = new(s.Desired.DesiredState)
		s.Desired.Endpoint = &app.Endpoint{ListenAddress: rollouttest.Listen, Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: 9090}}}
		s.Server.Meanwhile(0, incustest.Mutating, func(context.Context) bool {
			for _, to := range s.listener().Rules[0].Targets {
				if strings.HasSuffix(to.Description, "-g0") != (to.Port == "8080") {
					s.Violated("%s has the port %s", to.Description, to.Port)
				}
			}
			return true
		})
		s.Unhealthy("web-1-g1")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "connection refused")
		s.expectAllReplicas("after the rollback", 2, "1.0.0")
		s.Unhealthy("")
		s.Must(s.Upgrade("1.1.0"))
		s.expectAllReplicas("after the update", 2, "1.1.0")
	})
}

func TestLoadBalancerMovesToAnotherAddressOrIsRemoved(t *testing.T) {
	for _, next := range []*app.Endpoint{nil, {ListenAddress: "10.99.1.2", Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: 8080}}}} {
		onNetwork(t, incustest.OverlayNetwork, 2, func(t *testing.T, s *sim) {
			s.MustCreate()
			s.Desired.Prior.Config = new(s.Desired.DesiredState)
			s.Desired.Endpoint = next
			s.Unhealthy("web-1-g1")
			result, _ := s.Upgrade("1.1.0")
			if s.expectAllReplicas("after the rollback", 2, "1.0.0"); len(result.App.Forwards) != 1 {
				t.Errorf("after the rollback, the App has the endpoints %+v", result.App.Forwards)
			}
			s.Unhealthy("")
			result = s.Must(s.Upgrade("1.1.0"))
			if f := result.App.Forwards; s.listener().Exists() || (len(f) == 1 && f[0].Serves(result.App)) != (next != nil) {
				t.Errorf("the App has the endpoints %+v, want %+v", f, next)
			}
		})
	}
}

func TestStoppedBackendOfAnotherAppDoesNotBlockAnUpdate(t *testing.T) {
	onNetwork(t, incustest.OverlayNetwork, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		api := s.neighbour("api", 81, "1.0.0")
		s.Must(s.Apply(t.Context(), rollouttest.ToCreate(api)))
		s.MayStop = func(i incus.Instance) bool { return i.Name == "api-g0" }
		s.byHand("api-g0", "stop")
		result := s.Must(s.Upgrade("1.1.0"))
		if len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0].Text, "default/api/api-g0:8080") {
			t.Errorf("the warnings %v don't name the removed backend", result.Warnings)
		}
		s.expectRoutes("after the update", "80 → web-g1; 81 →")

		s.byHand("api-g0", "start")
		seen, err := s.Observe(t.Context(), "api", inventory.App{})
		if err != nil || len(seen.Forwards) != 1 || seen.Forwards[0].Serves(seen) {
			t.Errorf("the plan of the other App shows no change: %+v (%v)", seen.Forwards, err)
		}
		s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(api)))
		s.expectRoutes("after the apply of the other App", "80 → web-g1; 81 → api-g0")
	})
}

// Incus refuses to change a load balancer while a node is offline.
func TestBackendOnAnOfflineNodeStays(t *testing.T) {
	onNetwork(t, incustest.OverlayNetwork, 3, func(t *testing.T, s *sim) {
		before := s.Must(s.Create())
		s.Server.OfflineMember(before.App.Replicas["2"].Active.Node)
		s.Server.ResetRequests()
		want := rollouttest.ToUpdate(s.Desired)
		want.Prior.App = before.App
		s.Must(s.Apply(t.Context(), want))
		if n := s.Server.Count(incustest.To(http.MethodPatch, "/1.0/networks/*/load-balancers/*")); n > 0 {
			t.Errorf("the load balancer was changed %d times: %s", n, s.routes())
		}
	}, incustest.WithMembers("n1", "n2", "n3"))
}

func TestUpdateBehindALoadBalancerIsRefusedWhileANodeIsOffline(t *testing.T) {
	onNetwork(t, incustest.OverlayNetwork, 2, func(t *testing.T, s *sim) {
		s.Must(s.Create())
		s.Server.OfflineMember("n3") // it has no replica
		s.Desired.App.Environment = map[string]string{"CHANGED": "1"}
		s.Fails(s.Apply(t.Context(), rollouttest.ToUpdate(s.Desired))).
			As(inventory.ErrRefused, "Incus changes no load balancer while a node is offline: n3", "Nothing was changed")
	}, incustest.WithMembers("n1", "n2", "n3"))
}

func TestUnusableAddressOnOVNIsRefused(t *testing.T) {
	for address, why := range map[string]string{
		"203.0.113.7": `outside the routes of uplink "incusbr0" (ipv4.routes = "10.99.1.0/24")`,
		"10.99.0.1":   "is the gateway of uplink",
		"10.99.0.9":   "is in the DHCP range",
		"fd00::7":     "has no ipv6.address",
		"10.99.1.2":   "is used by another load balancer",
		"10.99.1.3":   "is used by another forward",
	} {
		onNetwork(t, incustest.OverlayNetwork, 1, func(t *testing.T, s *sim) {
			must(t, s.Incus.CreateNetworkLoadBalancer(t.Context(), incustest.OverlayNetwork, incus.NetworkLoadBalancer{ListenAddress: "10.99.1.2"}))
			must(t, s.Incus.CreateNetworkForward(t.Context(), incustest.OverlayNetwork, incus.NetworkForward{ListenAddress: "10.99.1.3"}))
			s.Desired.Endpoint.ListenAddress = address
			s.Fails(s.Create()).As(inventory.ErrRefused, why, "Nothing was changed")
		})
	}
}
