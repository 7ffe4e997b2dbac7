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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// onBothNetworks runs a test with a forward on a bridge, and with a load balancer on OVN.
func onBothNetworks(t *testing.T, test func(t *testing.T, network string)) {
	for _, network := range []string{incustest.DefaultNetwork, incustest.OverlayNetwork} {
		t.Run(network, func(t *testing.T) { test(t, network) })
	}
}

// onNetwork is like bubble, but for an App on a network, and with locks stored in Incus.
func onNetwork(t *testing.T, network string, replicas int, test func(t *testing.T, s *sim), options ...incustest.Option) {
	t.Helper()
	bubble(t, replicas, func(t *testing.T, s *sim) {
		s.Desired.App.Network, s.Leases = network, s.NewLeases("first")
		stops := s.Server.OnStop
		s.Server.OnStop = func(i incus.Instance, how incus.InstanceStatePut) error {
			for _, rule := range s.listener().Rules {
				uses := slices.ContainsFunc(rule.Targets, func(to inventory.Target) bool { return to.Address == s.Server.Address(i.Name) })
				if uses && rule.Description != inventory.Draining && (s.MayStop == nil || !s.MayStop(i)) {
					s.Violated("%s was stopped while port %s routed to it", i.Name, rule.Port)
				}
			}
			return stops(i, how)
		}
		test(t, s)
	}, append(options, incustest.WithOverlay())...)
}

func (s *sim) listener() inventory.Listener {
	if balancer, ok := s.Server.LoadBalancer(incustest.OverlayNetwork, rollouttest.Listen); ok {
		return inventory.OfLoadBalancer(incustest.OverlayNetwork, balancer)
	}
	if forward, ok := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen); ok {
		return inventory.OfForward(incustest.DefaultNetwork, forward)
	}
	return inventory.Listener{}
}

// routes returns the ports of the address with their instances, such as "80 → web-0-g0 web-1-g0; 81 → api-g0".
func (s *sim) routes() string {
	var all []string
	for _, rule := range s.listener().Rules {
		if rule.Description == inventory.Draining {
			continue
		}
		var names []string
		for _, to := range rule.Targets {
			name := "?"
			for _, i := range s.Server.Instances() {
				if i.Running() && s.Server.Address(i.Name) == to.Address {
					name = i.Name
				}
			}
			names = append(names, name)
		}
		all = append(all, strings.TrimSpace(rule.Port+" → "+strings.Join(slices.Sorted(slices.Values(names)), " ")))
	}
	return strings.Join(slices.Sorted(slices.Values(all)), "; ")
}

func (s *sim) expectRoutes(what, want string) {
	s.T.Helper()
	if got := s.routes(); got != want {
		s.T.Errorf("%s:\n got %s\nwant %s", what, got, want)
	}
	if rules := s.listener().Rules; len(rules) != strings.Count(want, "→") {
		s.T.Errorf("%s: the address still drains instances: %+v", what, rules)
	}
}

// neighbour returns an App with one replica and one port of the shared address.
func (s *sim) neighbour(name string, port int, version string) plan.Request {
	w := s.To(version)
	w.App.Name = name
	w.App.Replicas = 1
	w.Replicas.Count = 1
	w.Endpoint = &app.Endpoint{ListenAddress: rollouttest.Listen, Ports: []app.Port{{Protocol: "tcp", Listen: port, Target: 8080}}}
	return w
}

// process returns the engine of another Terraform process.
func (s *sim) process(name, project string) *rollout.Engine {
	e := *s.Engine
	e.Incus = s.Server.Client(s.T).UseProject(project)
	e.Locks = &rollout.Locks{}
	e.Leases = s.NewLeases(name)
	return &e
}

func TestFirstForwardOfABridgeWaitsForAnInstanceThatStops(t *testing.T) {
	onNetwork(t, incustest.DefaultNetwork, 1, func(t *testing.T, s *sim) {
		s.Server.FailNth(1, incustest.To(http.MethodPost, "/1.0/networks/"+incustest.DefaultNetwork+"/forwards"), http.StatusInternalServerError,
			`Failed creating forward: Error enabling hairpin mode on bridge port "veth1a6fdceb": operation not supported`)
		s.MustCreate()
		s.expectRoutes("after the creation", "80 → web-g0")
	})
}

func TestAppsShareAnAddressUntilTheLastIsDestroyed(t *testing.T) {
	onBothNetworks(t, func(t *testing.T, network string) {
		onNetwork(t, network, 1, func(t *testing.T, s *sim) {
			s.MustCreate()
			s.Must(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("api", 81, "1.0.0"))))
			s.expectRoutes("after the second App", "80 → web-g0; 81 → api-g0")
			if owner := s.listener().Config[app.KeyApp]; owner != "" {
				t.Errorf("an earlier provider would replace all ports for App %s", owner)
			}
			s.Must(s.Upgrade("1.1.0"))
			s.Fails(s.Apply(t.Context(), rollouttest.ToUpdate(s.neighbour("api", 81, "2.0.0")))).As(rollout.ErrRolledBack, rollouttest.BadVersion)
			s.Fails(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("bad", 82, "2.0.0")))).As(rollout.ErrGate)
			s.expectRoutes("after an update and two rollbacks", "80 → web-g1; 81 → api-g0")

			result := s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(s.neighbour("api", 83, "1.0.0"))))
			if f := result.App.Forwards; len(f) != 1 || len(f[0].Ports) != 1 || !f[0].Serves(result.App) {
				t.Errorf("the App has the endpoints %+v, want only its own port", f)
			}
			s.Must(s.DestroyApp())
			s.expectRoutes("after the first App is destroyed", "83 → api-g0")
			if l := s.listener(); !l.Balanced && (l.Config[app.KeyApp] != "api" || l.Config[app.KeyOwners] != "") {
				t.Errorf("an earlier provider can't read the tags %v", l.Config)
			}
			s.Must(s.Destroy(t.Context(), "api", inventory.App{}))
			if locks := s.Server.Profiles(lease.DefaultProject); s.listener().Exists() || strings.Contains(fmt.Sprint(locks), "address") {
				t.Errorf("%+v and the locks %v remain", s.listener(), locks)
			}
		})
	})
}

// Each write takes long, so that without the lock, all processes would read the address before the first has written it.
func TestProcessesChangeOneAddressAtTheSameTime(t *testing.T) {
	onBothNetworks(t, func(t *testing.T, network string) {
		onNetwork(t, network, 1, func(t *testing.T, s *sim) {
			s.Server.Slow(func(r incustest.Request) bool { return r.Mutating() && strings.HasPrefix(r.Path, "/1.0/networks/") }, 700*time.Millisecond)
			all := func(do func(e *rollout.Engine, name string, port int) (rollout.Result, error)) {
				var group sync.WaitGroup
				for n, name := range []string{"a", "b", "c", "d"} {
					group.Go(func() {
						if _, err := do(s.process(name, ""), name, 80+n); err != nil {
							t.Error(err)
						}
					})
				}
				group.Wait()
			}
			apply := func(version string) {
				all(func(e *rollout.Engine, name string, port int) (rollout.Result, error) {
					return e.Apply(t.Context(), rollouttest.ToApply(s.neighbour(name, port, version), version == "1.0.0"))
				})
			}
			apply("1.0.0")
			s.expectRoutes("after the creation", "80 → a-g0; 81 → b-g0; 82 → c-g0; 83 → d-g0")
			apply("1.1.0")
			s.expectRoutes("after the update", "80 → a-g1; 81 → b-g1; 82 → c-g1; 83 → d-g1")
			all(func(e *rollout.Engine, name string, _ int) (rollout.Result, error) {
				return e.Destroy(t.Context(), name, inventory.App{})
			})
			if s.listener().Exists() {
				t.Errorf("%+v remains", s.listener())
			}
		})
	})
}

func TestAppsOfTheSameNameInTwoProjectsShareAnAddress(t *testing.T) {
	onBothNetworks(t, func(t *testing.T, network string) {
		onNetwork(t, network, 1, func(t *testing.T, s *sim) {
			must(t, s.Server.Client(t).CreateProject(t.Context(), incus.Project{
				Name: "other", Config: map[string]string{"features.images": "false", "features.profiles": "false"},
			}))
			s.MustCreate()
			other := s.process("second", "other")
			s.Fails(other.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("web", 80, "1.0.0")))).
				As(inventory.ErrRefused, `tcp port 80 of the listen address 10.99.1.1`, `is used by App "web" in project "default"`)
			s.Must(other.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("web", 81, "1.0.0"))))
			theirs := s.listener().RulesOf("other/web")
			s.Must(s.Upgrade("1.1.0"))
			s.Must(s.DestroyApp())
			if now := s.listener().Rules; len(theirs) != 1 || !inventory.SameRules(now, theirs) {
				t.Errorf("the address has the rules %+v, want %+v", now, theirs)
			}
		})
	})
}

func TestPortOfAnotherAppIsRefused(t *testing.T) {
	onBothNetworks(t, func(t *testing.T, network string) {
		onNetwork(t, network, 1, func(t *testing.T, s *sim) {
			s.MustCreate()
			s.Must(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("api", 81, "1.0.0"))))
			taken := `tcp port 80 of the listen address 10.99.1.1 on network "` + network + `" is used by App "web"`
			s.Fails(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("new", 80, "1.0.0")))).As(inventory.ErrRefused, taken, "Nothing was changed")
			s.Fails(s.Apply(t.Context(), rollouttest.ToUpdate(s.neighbour("api", 80, "1.1.0")))).As(inventory.ErrRefused, taken, "Nothing was changed")

			// Another process takes the port after the checks.
			s.Server.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances"), func(context.Context) bool {
				if _, err := s.process("second", "").Apply(t.Context(), rollouttest.ToCreate(s.neighbour("quick", 82, "1.0.0"))); err != nil {
					t.Error(err)
				}
				return true
			})
			late := s.Fails(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("slow", 82, "1.0.0"))))
			late.As(late.Err, `is used by App "quick"`, "Everything that was created has been removed")

			udp := s.neighbour("dns", 80, "1.0.0")
			udp.Endpoint.Ports[0].Protocol = "udp"
			s.Must(s.Apply(t.Context(), rollouttest.ToCreate(udp)))
			s.expectRoutes("afterwards", "80 → dns-g0; 80 → web-g0; 81 → api-g0; 82 → quick-g0")
		})
	})
}

func TestPortsThatAUserHasAddedToASharedForwardStay(t *testing.T) {
	onNetwork(t, incustest.DefaultNetwork, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Must(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("api", 81, "1.0.0"))))
		f := s.listener().AsForward()
		f.Ports = append(f.Ports, incus.NetworkForwardPort{Protocol: "tcp", ListenPort: "22,9000-9010", TargetAddress: "10.99.0.200"})
		must(t, s.Incus.PatchNetworkForward(t.Context(), incustest.DefaultNetwork, rollouttest.Listen, f))
		s.Fails(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("new", 9005, "1.0.0")))).
			As(inventory.ErrRefused, "a rule that the provider has not created")
		s.Must(s.Destroy(t.Context(), "api", inventory.App{}))
		s.Must(s.Upgrade("1.1.0"))
		s.expectRoutes("after an update", "22,9000-9010 → ?; 80 → web-g1")
		s.Must(s.DestroyApp())
		s.expectRoutes("after the last App", "22,9000-9010 → ?")
	})
}

// A process with another lock_project doesn't wait for the lock, and may write back what it has read before the switch.
func TestSwitchThatAnotherProcessOverwritesIsRepeated(t *testing.T) {
	onNetwork(t, incustest.DefaultNetwork, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		outdated, other := s.listener().AsForward(), s.Server.Client(t)
		overwrite := sync.OnceFunc(func() {
			if err := other.PatchNetworkForward(t.Context(), incustest.DefaultNetwork, rollouttest.Listen, outdated); err != nil {
				t.Error(err)
			}
		})
		s.Health = func(string, string, time.Duration) error {
			if s.routes() == "80 → web-g1" {
				overwrite()
			}
			return nil
		}
		s.Server.ResetRequests()
		s.Must(s.Upgrade("1.1.0"))
		if n := s.Server.Count(changesOfForwards); n < 4 {
			t.Errorf("the forward was changed %d times, want a switch, the overwrite, a second switch and its confirmation", n)
		}
		s.expectRoutes("afterwards", "80 → web-g1")
	})
}

// TestKilledApplyNeverDisturbsTheOtherAppsOfItsAddress kills an apply at each write. The neighbour is updated while the dead process may
// still have the lock of the address, and then the apply is repeated.
func TestKilledApplyNeverDisturbsTheOtherAppsOfItsAddress(t *testing.T) {
	for name, c := range map[string]struct {
		existing bool
		do       func(s *sim) (rollout.Result, error)
		want     string
	}{
		"create":  {false, (*sim).Create, "80 → web-g?; 81 → api-g1"},
		"update":  {true, func(s *sim) (rollout.Result, error) { return s.Upgrade("1.1.0") }, "80 → web-g?; 81 → api-g1"},
		"destroy": {true, (*sim).DestroyApp, "81 → api-g1"},
	} {
		t.Run(name, func(t *testing.T) {
			onBothNetworks(t, func(t *testing.T, network string) {
				atEachWrite(t, 3, func(kill func(*sim)) (killed bool) {
					onNetwork(t, network, 1, func(t *testing.T, s *sim) {
						s.Must(s.Apply(t.Context(), rollouttest.ToCreate(s.neighbour("api", 81, "1.0.0"))))
						if c.existing {
							s.MustCreate()
						}
						kill(s)
						_, _ = c.do(s)
						killed = s.Server.Killed()
						s.Server.Revive()
						if now := s.routes(); !strings.HasSuffix(now, "81 → api-g0") || strings.Contains(now, "?") {
							t.Errorf("after the kill: %s", now)
						}
						s.Must(s.process("second", "").Apply(t.Context(), rollouttest.ToUpdate(s.neighbour("api", 81, "1.1.0"))))
						time.Sleep(lease.DefaultDuration)
						if _, err := c.do(s); err != nil && (c.existing || !errors.Is(err, inventory.ErrExists)) {
							t.Error(err)
						}
						if got := strings.NewReplacer("web-g0", "web-g?", "web-g1", "web-g?").Replace(s.routes()); got != c.want {
							t.Errorf("after the next apply: %s, want %s", got, c.want)
						}
					})
					return killed
				})
			})
		})
	}
}

// atEachWrite repeats a story until it ends without a kill. The story's next run is killed at its first write, then at the second, and so
// on, both before and after the server has executed it.
func atEachWrite(t *testing.T, usual int, story func(kill func(*sim)) (killed bool)) {
	sample.Kills(t, usual, func(n int) bool {
		killed := story(func(s *sim) { s.Server.Kill(n/2+1, incustest.Mutating, n%2 == 1) })
		if t.Failed() {
			t.Fatalf("killed at write %d, executed: %t", n/2+1, n%2 == 1)
		}
		return killed
	})
}
