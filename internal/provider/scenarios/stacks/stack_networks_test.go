package stacks_test

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestStacksShareANetworkInAnyOrder(t *testing.T) {
	t.Parallel()
	for order := range 4 {
		s := NewShop(t)
		s.Compose(BehindDoor)
		both := []*Shop{s, s.Beside("door", DoorFile)}
		for _, one := range []*Shop{both[order%2], both[1-order%2]} {
			one.MustApply(one.Config)
		}
		s.Reaches("door-proxy", "shop-web", "web", true)
		s.Reaches("shop-web", "door-proxy", "proxy", true)
		s.Reaches("door-proxy", "shop-db", "db", false)
		first, last := both[order/2], both[1-order/2]
		first.MustBeSettled(first.Config)
		s.MustNot("destroy", first.Destroy())
		last.MustBeSettled(last.Config)
		s.MustNot("destroy", last.Destroy())
		s.HasBridges(0)
	}
}

func TestStackJoinsANetworkAllOrNothing(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	door := s.Beside("door", DoorFile)
	door.MustApply(door.Config)
	s.Compose("services: {web: {SERVICE}, db: {SERVICE}}")
	s.MustApply(s.Config)
	s.Compose(BehindDoor)
	Mentions(t, s.Plan(s.Config).Diagnostics, "Services move to new bridges")
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	s.Reaches("door-proxy", "shop-web", "web", false)
	s.HasBridges(3) // the proxy keeps its hub
	s.MustApply(s.Config)
	s.Reaches("door-proxy", "shop-web", "web", true)
	s.HasBridges(4)

	before := len(s.Incus.Requests())
	s.MustApply(s.Tag("1.1.0"))
	if slices.ContainsFunc(s.Incus.Requests()[before:], func(r incustest.Request) bool {
		return r.Method != http.MethodGet && strings.HasPrefix(r.Path, "/1.0/networks")
	}) {
		t.Error("an update has changed a bridge")
	}
	s.Compose(strings.Replace(BehindDoor, "external: true", "internal: true", 1))
	s.MustApply(s.Tag("1.1.0"))
	s.Reaches("door-proxy", "shop-web", "web", false)
	s.MustBeSettled(s.Tag("1.1.0"))
	door.MustBeSettled(door.Config)
}

func TestSubnetOfAStack(t *testing.T) {
	t.Parallel()
	const ipam, fixed = "}}\nnetworks: {default: {ipam: {config: [{subnet: 172.30.5.0/24}]}}}", ", networks: {default: {ipv4_address: 172.30.5.9}}"
	s := NewShop(t)
	s.Compose("services: {web: {SERVICE" + fixed + ipam)
	for _, bad := range []string{"172.30.5.0", "fd00::/64", "127.0.0.0/24", "172.30.5.0/31"} {
		Says(t, s.Validate(With(s.Config, "subnet", bad)), "Invalid subnet", bad)
	}
	s.MustApply(s.Config)
	if got := s.BridgeOf("shop-web").Config["ipv4.dhcp.ranges"]; got != "172.30.5.193-172.30.5.254" {
		t.Errorf("the ranges are %q", got)
	}
	blog := s.Beside("blog", "services: {web: {SERVICE"+fixed+ipam)
	Says(t, blog.Apply(blog.Config), "Change refused", "172.30.5.0/24 overlaps network hl-shop-", "Nothing was changed")
	blog.Compose("services: {web: {SERVICE" + ipam)
	Mentions(t, blog.Plan(blog.Config).Diagnostics, "Subnet is in use", "takes a free subnet")
	blog.MustApply(blog.Config)
	Says(t, blog.Apply(With(blog.Config, "subnet", "172.30.5.0/24")), "Change refused", "because 172.30.5.0/24 was in use")

	s.Compose("services: {web: {SERVICE}, new: {SERVICE" + fixed + ipam)
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", `service "new" can't get the ipv4_address 172.30.5.9, because shop-web keeps`)
	s.Compose("services: {web: {SERVICE" + fixed + ipam)

	moved := With(s.Config, "subnet", "172.30.6.0/24")
	Mentions(t, s.Plan(moved).Diagnostics, "ipv4_address 172.30.5.9 of web")
	s.MustApply(moved)
	s.MustBeSettled(moved)
	if got := s.BridgeOf("shop-web").Config["ipv4.address"]; got != "172.30.6.1/24" {
		t.Errorf("the bridge has %s", got)
	}
}

// An instance that may have clients must not count as gated, or they would reach an unchecked version through it.
func TestWhoReachesTheClosedPortsOfAnUpdate(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(strings.Replace(ShopFile, "  cron:", `  proxy: {image: registry.example.net/web:1.0.0, restart: always, ports: ["8001:80"], depends_on: [web]}
  tunnel: {image: registry.example.net/web:1.0.0, restart: always, depends_on: [web]}
  cron:`, 1))
	s.MustApply(s.Config)

	var seen sync.Map
	s.Incus.Meanwhile(0, incustest.Any, func(context.Context) bool {
		for _, i := range s.Incus.Instances() {
			if hold := launcher.ParseHold(i.Config[launcher.HoldKey]); hold.Text() != "" {
				seen.Store(i.Config[app.KeyService], hold.Blocks && hold.IsInsider)
			}
		}
		return true
	})

	s.MustApply(s.Tag("1.1.0"))
	for service, want := range map[string]any{"web": true, "proxy": true, "db": true, "tunnel": nil} {
		if got, _ := seen.Load(service); got != want {
			t.Errorf("%s blocks as an insider: %v, want %v", service, got, want)
		}
	}

	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", "were closed to clients from", "8001/tcp", "healthy_deadline")
	for _, name := range s.Incus.Names() {
		if i, _ := s.Incus.Instance(name); i.Config[launcher.HoldKey] != "" {
			t.Errorf("%s still has the tag", name)
		}
	}
}

func TestApplyWarnsOfAPublishedPortThatDoesNotAnswer(t *testing.T) {
	t.Parallel()
	s := NewShop(t, incustest.WithExtensions("instance_port_forward"))
	s.Compose(`services: {web: {SERVICE, ports: ["8000:80", "8001:80", "8002:81"]}}`)
	s.Incus.OnConnect = func(_, _ string, port int) (net.Conn, error) {
		if port != 80 && port != 8000 {
			return nil, syscall.ECONNREFUSED
		}
		conn, other := net.Pipe()
		return conn, other.Close()
	}
	said := s.Apply(s.Config)
	if Mentions(t, said, "port 8001 of the server", "firewall", At(s.State, "network")); strings.Count(Texts(said), "doesn't lead there") != 1 {
		t.Errorf("want one such warning:\n%s", Texts(said))
	}
}

func TestStackOfAnEarlierReleaseKeepsItsBridgeUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, WithStacks)
	w.EndsAtOnce("shop-migrate")
	shop := resources["shop"]
	further := filepath.Join(t.TempDir(), "further.yaml")
	old := w.BridgeOf("shop-web").Name
	config := shop.Arguments()
	config["files"] = []any{"testdata/releases/4a513180/shop/compose.yaml", further}
	moves := func(keys string) bool {
		w.Must(os.WriteFile(further, []byte("services: {web: {"+keys+"}}\nnetworks: {front: }"), 0o600))
		shop.MustApply(config)
		shop.MustBeSettled(config)
		return w.BridgeOf("shop-web").Name != old
	}
	delete(config, "overrides") // their check needs a web server
	if moves("environment: {A: b}") || !moves("environment: {A: b}, networks: [front]") {
		t.Error("want new bridges only for separate networks")
	}
	w.Reaches("shop-web", "shop-db-main", "db", false)
}

func TestPlanRefusesABridgeInAProjectWithItsOwnNetworks(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Must(s.Incus.Client(t).CreateProject(t.Context(), incus.Project{Name: "own", Config: map[string]string{"features.networks": "true"}}))
	s.Configure(Values{"project": "own"})
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "features.networks", "uplink")
}

func TestMoveToNewBridgesSurvivesAKillAtEachChangeOfANetwork(t *testing.T) {
	t.Parallel()
	var door *Shop
	beforeTheMove := func(t *testing.T) *Shop {
		s := NewShop(t)
		door = s.Beside("door", DoorFile)
		door.MustApply(door.Config)
		s.Compose("services: {web: {SERVICE}, db: {SERVICE}}")
		s.MustApply(s.Config)
		s.Compose(BehindDoor)
		return s
	}

	AfterEachWrite(t, 3, beforeTheMove, func(s *Shop, write int) (over bool) {
		state, private := s.State, s.Private
		s.Incus.Kill(write, ChangesNetwork, true)
		s.Apply(s.Config)
		if !s.Incus.Killed() {
			return true
		}
		s.Incus.Revive()
		s.State, s.Private = state, private

		s.MustNot("refresh", s.Refresh())
		s.MustApply(s.Config)
		s.MustBeSettled(s.Config)
		s.Reaches("door-proxy", "shop-web", "web", true)
		s.MustNot("destroy", s.Destroy())
		door.MustBeSettled(door.Config)
		s.HasBridges(2)
		return false
	})
}
