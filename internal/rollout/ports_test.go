package rollout_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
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

func published(t *testing.T, texts ...string) []app.Published {
	t.Helper()
	var all []app.Published
	for _, text := range texts {
		p, err := app.ParsePublished(text)
		must(t, err)
		all = append(all, p)
	}
	return all
}

// publish replaces the App's endpoint with ports.
func (s *sim) publish(texts ...string) {
	s.Desired.Endpoint, s.Desired.App.Ports = nil, published(s.T, texts...)
}

// leadsTo checks where a TCP port of the server leads, from outside and on loopback.
func (s *sim) leadsTo(what string, port int, want string) {
	s.T.Helper()
	for _, address := range []string{incustest.HostAddress, "127.0.0.1"} {
		if got := s.Server.PortLeadsTo("", "tcp", address, port); got != want {
			s.T.Errorf("%s: %s:%d routes to %q, want %q", what, address, port, got, want)
		}
	}
}

// watchPort checks before each request that port 80 routes to a promoted instance. If it may close, it may also route to none.
func (s *sim) watchPort(mayClose bool) {
	s.Server.Meanwhile(0, incustest.Any, func(context.Context) bool {
		name := s.Server.PortLeadsTo("", "tcp", incustest.HostAddress, 80)
		if i, _ := s.Server.Instance(name); (name == "" && !mayClose) || (name != "" && i.Config[app.KeyPhase] != string(app.Active)) {
			s.Violated("the port routes to %q: %s", name, s.Has())
		}
		return true
	})
}

// failsAfterPromotion makes version 1.2.0 fail in the settle time of one replica.
func (s *sim) failsAfterPromotion(replica string) {
	healthy := s.Health
	s.Health = func(name, version string, age time.Duration) error {
		if i, _ := s.Server.Instance(name); version == "1.2.0" && i.Config[app.KeyReplica] == replica && i.Config[app.KeyPhase] == string(app.Active) {
			return errors.New("connection refused")
		}
		return healthy(name, version, age)
	}
	s.Desired.Rollout.SettleTime = 10 * time.Second
}

func portScenarios() []scenario {
	var all []scenario
	for _, kind := range []struct {
		name     string
		prepare  func(*sim)
		mayClose bool
		last     string // the replica that is updated last
		old, new string
	}{
		{
			"blue-green", func(*sim) {}, false, "1",
			"web-0-g0 active 1.0.0 Running; web-1-g0 active 1.0.0 Running → nothing", "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running → nothing",
		},
		{"recreate", (*sim).Exclusive, true, "0", "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"},
		{"instance", (*sim).Machine, true, "0", "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"},
	} {
		ready := func(s *sim) {
			kind.prepare(s)
			s.publish("80:8080")
			s.MustCreate()
			s.Fill("precious")
			s.failsAfterPromotion(kind.last)
			s.watchPort(kind.mayClose)
		}
		then := func(version string) func(*sim, bool) error {
			return func(s *sim, tracked bool) error {
				if err := thenTo(version)(s, tracked); err != nil {
					return err
				}
				holder := s.Server.PortLeadsTo("", "tcp", incustest.HostAddress, 80)
				s.leadsTo("after the next apply", 80, holder)
				again, err := s.Upgrade(version)
				if holder == "" || !again.Plan.Empty() {
					s.Violated("the port routes to %q, and another apply does %v", holder, again.Plan.Describe())
				}
				return err
			}
		}
		all = append(all,
			scenario{kind.name + ", upgrade", ready, upgradeTo("1.1.0"), then("1.1.0"), kind.new},
			scenario{kind.name + ", failed gate, then the old version", ready, upgradeTo("2.0.0"), then("1.0.0"), kind.old},
		)
		if kind.last == "0" { // if a rollback is interrupted between two replicas, the generations differ
			all = append(all, scenario{kind.name + ", failure after the promotion, then the old version", ready, upgradeTo("1.2.0"), then("1.0.0"), ""})
		}
	}
	return all
}

// TestPortLeadsToAPromotedInstanceWhateverCallFails also checks that the port of a blue-green update never closes.
func TestPortLeadsToAPromotedInstanceWhateverCallFails(t *testing.T) {
	everyCall(t, portScenarios(), incustest.WithDynamicNAT())
}

func TestPortLeadsToAPromotedInstanceAfterAKillAtEachSwitch(t *testing.T) {
	switches := func(r incustest.Request) bool { return r.Method == http.MethodPut || r.Method == http.MethodPatch }
	faultTable{calls: switches, faults: []fault{killedBefore, killedAfter}, usualStride: 1}.run(t, portScenarios(), incustest.WithDynamicNAT())
}

func TestPortsReturnWithoutClosingIfALaterReplicaFails(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.publish("80:8080")
		s.MustCreate()
		s.leadsTo("after the creation", 80, "web-0-g0")
		s.failsAfterPromotion("2")
		s.watchPort(false)
		s.Fails(s.Upgrade("1.2.0")).As(rollout.ErrRolledBack, "connection refused")
		holder := s.Server.PortLeadsTo("", "tcp", incustest.HostAddress, 80)
		s.leadsTo("after the rollback", 80, holder)
		if again := s.Must(s.Upgrade("1.0.0")); !again.Plan.Empty() {
			t.Errorf("after the rollback, an apply does %v", again.Plan.Describe())
		}
	}, incustest.WithDynamicNAT())
}

func TestRelayKeepsItsTargetWhileTheInstanceHasNoAddress(t *testing.T) {
	i := inventory.Instance{Devices: map[string]map[string]string{
		app.PortDevicePrefix + "nat":   {"type": "proxy", "nat": "true", "connect": "tcp:0.0.0.0:80"},
		app.PortDevicePrefix + "relay": {"type": "proxy", "connect": "tcp:10.0.0.2:80"},
	}}
	for address, want := range map[string]string{"": "10.0.0.2", "10.0.0.3": "10.0.0.3"} {
		i.IPv4 = address
		if got := i.RelayTarget(); got != want {
			t.Errorf("with the address %q, the target is %s, want %s", address, got, want)
		}
	}
}

// A client that connects while the old instance stops would reach the new one before its gate, because that gets the same address.
func TestPortsCloseBeforeAnInstanceStops(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.publish("80:8080")
		s.MustCreate()
		s.failsAfterPromotion("0")
		stops := 0
		s.Server.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
			stops++
			relay := map[string]string{"1.0.0": "web"}[i.Config[app.KeyVersion]] // the old version may finish its requests
			for address, want := range map[string]string{incustest.HostAddress: "", "127.0.0.1": relay} {
				if got := s.Server.PortLeadsTo("", "tcp", address, 80); got != want {
					t.Errorf("at the stop of version %s, %s routes to %q, want %q", i.Config[app.KeyVersion], address, got, want)
				}
			}
			return nil
		}
		start := s.Server.OnStart
		s.Server.OnStart = func(i incus.Instance) error {
			if (&inventory.Instance{Devices: i.Devices}).HasPorts() {
				t.Errorf("version %s starts with %v", i.Config[app.KeyVersion], i.Devices)
			}
			return start(i)
		}
		s.Fails(s.Upgrade("1.2.0")).As(rollout.ErrRolledBack, "connection refused")
		s.leadsTo("after the rollback", 80, "web")
		if stops != 2 {
			t.Errorf("%d instances stopped, want 2", stops)
		}
	}, incustest.WithDynamicNAT())
}

func TestPortsChangeInPlace(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.publish("80:8080")
		s.MustCreate()
		s.watchPort(false)
		s.publish("80:8081", "443:8443")
		s.Must(s.Upgrade("1.0.0"))
		s.leadsTo("added", 443, "web-0-g0")
		s.publish("80:8081")
		s.Must(s.Upgrade("1.0.0"))
		s.leadsTo("removed", 443, "")
		s.leadsTo("kept", 80, "web-0-g0")
	}, incustest.WithDynamicNAT())
}

func TestPortsLeaveARemovedReplicaAndAStoppedOne(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.publish("80:8080")
		s.Desired.App.StableName = true
		s.MustCreate()
		s.watchPort(false) // one replica always runs
		s.Must(s.Upgrade("1.1.0"))
		s.Must(s.Upgrade("1.0.0"))
		s.Desired.Replicas.Count = 3
		s.Must(s.Upgrade("1.0.0"))
		must(t, s.Server.Edit("web-2", func(i *incus.Instance) {
			i.Devices = map[string]map[string]string{
				app.PortDevicePrefix + "x": {"type": "proxy", "nat": "true", "listen": "tcp:0.0.0.0:80", "connect": "tcp:0.0.0.0:1"},
			}
		}))
		s.Desired.Replicas.Count = 1
		s.Must(s.Upgrade("1.0.0"))
		s.leadsTo("after the removal", 80, "web-0")
	}, incustest.WithDynamicNAT())
}

func TestPortOfAProcessIsRefusedBeforeTheOldInstanceStops(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.publish("80:8080")
		s.MustCreate()
		s.Server.SetHostPorts(published(t, "22:22")...)
		s.watchPort(false)
		s.publish("80:8080", "22:22")
		s.Fails(s.Upgrade("1.1.0")).As(inventory.ErrRefused, "a process of the server already listens on TCP port 22", "Nothing was changed")
		s.leadsTo("SSH", 22, "")
	}, incustest.WithDynamicNAT())
}

func TestPortOfAProcessIsRefusedIfOnlyItsAddressChanges(t *testing.T) {
	for _, change := range [][2]string{{"127.0.0.1:22:22", "22:22"}, {"127.0.0.1:22:22", "192.0.2.10:22:22"}, {"10.99.0.1:22:22", "22:22"}} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Server.SetHostPorts(published(t, "192.0.2.10:22:22")...)
			s.publish(change[0])
			s.MustCreate()
			s.publish(change[1])
			s.Fails(s.Upgrade("1.0.0")).As(inventory.ErrRefused, "already listens on TCP port 22")
			s.Server.SetHostPorts()
			s.Must(s.Upgrade("1.0.0"))
			if got := s.Server.PortLeadsTo("", "tcp", incustest.HostAddress, 22); got != "web-g0" {
				t.Errorf("%s: the free port routes to %q", change, got)
			}
		}, incustest.WithDynamicNAT())
	}
}

func TestCreationIsUndoneIfAProcessHasThePort(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.publish("22:22")
		s.Server.SetHostPorts(published(t, "192.0.2.10:22:22")...)
		s.Server.Meanwhile(0, incustest.Any, func(context.Context) bool {
			if name := s.Server.PortLeadsTo("", "tcp", incustest.HostAddress, 22); name != "" {
				s.Violated("%s has taken over SSH", name)
			}
			return true
		})
		s.Fails(s.Create()).As(inventory.ErrRefused, "already listens on TCP port 22", "Everything that was created has been removed")
		s.Expect("after the failure", " → nothing")
	}, incustest.WithDynamicNAT())
}

func TestPortsReplaceAProxyDevice(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.publish()
		s.Desired.App.Devices = map[string]map[string]string{"web": {"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:8080"}}
		s.MustCreate()
		s.watchPort(false)
		s.Desired.App.Devices = nil
		s.publish("80:8080")
		s.Must(s.Upgrade("1.0.0"))
		s.leadsTo("after the change", 80, "web-g1")
	}, incustest.WithDynamicNAT())
}

func TestDNSAndDHCPOfBridgesAreNeverTakenOver(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.publish("53:53", "53:53/udp", "60-70:60-70/udp")
		s.MustCreate()
		for _, p := range published(t, "53:53", "53:53/udp", "67:67/udp") {
			outer, bridge := s.Server.PortLeadsTo("", p.Protocol, incustest.HostAddress, p.Listen), s.Server.PortLeadsTo("", p.Protocol, "10.99.0.1", p.Listen)
			if outer != "web-g0" || bridge != "" {
				t.Errorf("%s routes to %q from outside, and to %q on the bridge", p, outer, bridge)
			}
		}
	}, incustest.WithDynamicNAT())
}

// In Incus 7.0.1, a wildcard also captures the connections of instances to other machines.
func TestNoWildcardOnReleasesThatCaptureRoutedTraffic(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.publish("443:8443")
		s.MustCreate()
		s.leadsTo("the server's addresses", 443, "web-g0")
		if got := s.Server.PortLeadsTo("", "tcp", "198.51.100.1", 443); got != "" {
			t.Errorf("connections to another machine route to %s", got)
		}
	}, incustest.WithExtensions("oci_network_config"))
}

func TestEachNodeHasThePortsOfItsReplica(t *testing.T) {
	nodes := []string{"m1", "m2", "m3"}
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.publish("80:8080")
		s.Desired.Replicas, s.Desired.Nodes = app.Replicas{PerNode: true}, nodes
		s.MustCreate()
		s.Must(s.Upgrade("1.1.0"))
		for _, node := range nodes {
			if got := s.Server.PortLeadsTo(node, "tcp", incustest.HostAddress, 80); got != "web-"+node+"-g1" {
				t.Errorf("the port of %s routes to %q", node, got)
			}
		}
	}, incustest.WithDynamicNAT(), incustest.WithMembers(nodes...))
}

func TestPortsThatCannotWorkAreRefused(t *testing.T) {
	modern := []incustest.Option{
		incustest.WithDynamicNAT(), incustest.WithNetwork("flat", "bridge", ""), incustest.WithNetwork("overlay", "ovn", "10.98.0.1/24"),
	}
	second := map[string]map[string]string{"eth1": {"type": "nic", "network": "flat"}}
	for _, c := range []struct {
		port, want string
		change     func(*renderer.App)
		server     []incustest.Option
	}{
		{"80:80", "Incus 6.0.4 does NAT only for an instance with a static address", func(*renderer.App) {}, nil},
		{"80:80", "the server is the IPv4 gateway", func(a *renderer.App) { a.Network = "flat" }, modern},
		{"80:80", "the server is the IPv4 gateway", func(a *renderer.App) { a.Network = "overlay" }, modern},
		{"[::]:80:80", "the server is the IPv6 gateway", func(*renderer.App) {}, modern},
		{"80:80", "Incus could choose the device eth1", func(a *renderer.App) { a.Devices = second }, modern},
		{"192.0.2.99:80:80", "not an address of the server", func(*renderer.App) {}, modern},
		{"1-1000:1-1000", "would take over SSH", func(*renderer.App) {}, modern},
		{"127.0.0.1:80:80", "virtual machine", func(a *renderer.App) { a.VM = true }, modern},
		{"8000-8010:8000-8010", `App "other" has it`, func(*renderer.App) {}, modern},
	} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			if c.server != nil {
				s.publish("192.0.2.10:8005:80")
				other := s.Desired
				other.App.Name = "other"
				s.Must(s.Apply(s.Context(), rollouttest.ToCreate(other)))
			}
			s.publish(c.port)
			c.change(&s.Desired.App)
			s.Fails(s.Create()).As(inventory.ErrRefused, c.want)
			if slices.Contains(s.Names(), "web-g0") {
				t.Errorf("%s: an instance was created", c.port)
			}
		}, c.server...)
	}
}

func TestPortsAndEndpointsDoNotTakeEachOthersPorts(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		withEndpoint := s.Desired
		withEndpoint.App.Name = "other"
		withEndpoint.Endpoint = &app.Endpoint{ListenAddress: incustest.HostAddress, Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: 8080}}}
		s.publish("80:8080")
		s.MustCreate()
		s.Fails(s.Apply(s.Context(), rollouttest.ToCreate(withEndpoint))).As(inventory.ErrRefused, `App "web" has it`)
		s.Must(s.DestroyApp())
		s.Must(s.Apply(s.Context(), rollouttest.ToCreate(withEndpoint)))
		s.Fails(s.Create()).As(inventory.ErrRefused, "the forward of network")
		withEndpoint.Endpoint, withEndpoint.App.Ports = nil, s.Desired.App.Ports
		s.Must(s.Apply(s.Context(), rollouttest.ToUpdate(withEndpoint)))
		s.leadsTo("after ports has replaced the endpoint", 80, "other-g0")
	}, incustest.WithDynamicNAT())
}
