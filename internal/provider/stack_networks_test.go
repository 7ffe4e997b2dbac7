package provider_test

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// compose writes the file of a stack, in which SERVICE stands for the keys that each service needs.
func (s *shop) compose(text string) {
	s.write("compose.yaml", strings.ReplaceAll(text, "SERVICE", `image: "registry.example.net/web:${TAG:-1.0.0}", healthcheck: {test: [CMD, healthy]}`))
}

// beside returns another stack on the same server.
func (s *shop) beside(name, text string) *shop {
	other := &shop{testResource: s.stack(), folder: s.t.TempDir()}
	other.config = with(with(s.config, "name", name), "files", []any{filepath.Join(other.folder, "compose.yaml")})
	other.compose(text)
	return other
}

func (w *world) bridgeOf(instance string) incus.Network {
	i, _ := w.incus.Instance(instance)
	n, _ := w.incus.Network(i.Devices["eth0"]["network"])
	return n
}

// firewallAdmits reports whether any ACL of one instance's bridge lets the bridge of another one in.
func (w *world) firewallAdmits(from, to string) bool {
	_, subnet, _ := net.ParseCIDR(w.bridgeOf(from).Config["ipv4.address"])
	allows := func(rule incus.NetworkACLRule) bool {
		return rule.Action == "allow" && slices.Contains(strings.Split(rule.Source, ","), subnet.String())
	}

	for name := range strings.SplitSeq(w.bridgeOf(to).Config["security.acls"], ",") {
		if acl, _ := w.incus.ACL(name); slices.ContainsFunc(acl.Ingress, allows) {
			return true
		}
	}
	return false
}

// reaches checks that the name server of one instance passes a name on to that of another, whose firewall admits it; or neither.
func (w *world) reaches(from, to, name string, want bool) {
	w.t.Helper()
	a, b := w.bridgeOf(from), w.bridgeOf(to)
	admitted := w.firewallAdmits(from, to)
	named := w.incus.AnswersFor(a.Name, name) == b.Name
	if admitted != want || named != want {
		w.t.Errorf("%s to %s: admitted is %t, and named is %t, want %t", from, to, admitted, named, want)
	}
}

// hasBridges counts the bridges of stacks and the hubs, and their ACLs.
func (w *world) hasBridges(want int) {
	w.t.Helper()
	client := w.incus.Client(w.t)
	acls, err := client.GetNetworkACLNames(w.t.Context())
	w.must(err)
	networks, err := client.GetNetworkNames(w.t.Context())
	w.must(err)

	bridges := slices.DeleteFunc(networks, func(name string) bool { return !strings.HasPrefix(name, app.BridgePrefix) })
	if len(acls) != want || len(bridges) != want {
		w.t.Errorf("want %d bridges, but there are %v, with the ACLs %v", want, bridges, acls)
	}
}

const (
	doorFile   = "services: {proxy: {SERVICE}}\nnetworks: {default: {name: edge}}"
	behindDoor = "services: {web: {SERVICE, networks: [default, edge]}, db: {SERVICE}}\nnetworks: {edge: {external: true}}"
)

func TestStacksShareANetworkInAnyOrder(t *testing.T) {
	t.Parallel()
	for order := range 4 {
		s := newShop(t)
		s.compose(behindDoor)
		both := []*shop{s, s.beside("door", doorFile)}
		for _, one := range []*shop{both[order%2], both[1-order%2]} {
			one.mustApply(one.config)
		}
		s.reaches("door-proxy", "shop-web", "web", true)
		s.reaches("shop-web", "door-proxy", "proxy", true)
		s.reaches("door-proxy", "shop-db", "db", false)
		first, last := both[order/2], both[1-order/2]
		first.mustBeSettled(first.config)
		s.mustNot("destroy", first.destroy())
		last.mustBeSettled(last.config)
		s.mustNot("destroy", last.destroy())
		s.hasBridges(0)
	}
}

func TestStackJoinsANetworkAllOrNothing(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	door := s.beside("door", doorFile)
	door.mustApply(door.config)
	s.compose("services: {web: {SERVICE}, db: {SERVICE}}")
	s.mustApply(s.config)
	s.compose(behindDoor)
	mentions(t, s.plan(s.config).diagnostics, "Services move to new bridges")
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
	s.reaches("door-proxy", "shop-web", "web", false)
	s.hasBridges(3) // the proxy keeps its hub
	s.mustApply(s.config)
	s.reaches("door-proxy", "shop-web", "web", true)
	s.hasBridges(4)

	before := len(s.incus.Requests())
	s.mustApply(s.tag("1.1.0"))
	if slices.ContainsFunc(s.incus.Requests()[before:], func(r incustest.Request) bool {
		return r.Method != http.MethodGet && strings.HasPrefix(r.Path, "/1.0/networks")
	}) {
		t.Error("an update has changed a bridge")
	}
	s.compose(strings.Replace(behindDoor, "external: true", "internal: true", 1))
	s.mustApply(s.tag("1.1.0"))
	s.reaches("door-proxy", "shop-web", "web", false)
	s.mustBeSettled(s.tag("1.1.0"))
	door.mustBeSettled(door.config)
}

func TestSubnetOfAStack(t *testing.T) {
	t.Parallel()
	const ipam, fixed = "}}\nnetworks: {default: {ipam: {config: [{subnet: 172.30.5.0/24}]}}}", ", networks: {default: {ipv4_address: 172.30.5.9}}"
	s := newShop(t)
	s.compose("services: {web: {SERVICE" + fixed + ipam)
	for _, bad := range []string{"172.30.5.0", "fd00::/64", "127.0.0.0/24", "172.30.5.0/31"} {
		says(t, s.validate(with(s.config, "subnet", bad)), "Invalid subnet", bad)
	}
	s.mustApply(s.config)
	if got := s.bridgeOf("shop-web").Config["ipv4.dhcp.ranges"]; got != "172.30.5.2-172.30.5.8,172.30.5.10-172.30.5.254" {
		t.Errorf("the ranges are %q", got)
	}
	blog := s.beside("blog", "services: {web: {SERVICE"+fixed+ipam)
	says(t, blog.apply(blog.config), "Change refused", "172.30.5.0/24 overlaps network hl-shop-", "Nothing was changed")
	blog.compose("services: {web: {SERVICE" + ipam)
	mentions(t, blog.plan(blog.config).diagnostics, "Subnet is in use", "takes a free subnet")
	blog.mustApply(blog.config)
	says(t, blog.apply(with(blog.config, "subnet", "172.30.5.0/24")), "Change refused", "because 172.30.5.0/24 was in use")

	moved := with(s.config, "subnet", "172.30.6.0/24")
	mentions(t, s.plan(moved).diagnostics, "ipv4_address 172.30.5.9 of web")
	s.mustApply(moved)
	s.mustBeSettled(moved)
	if got := s.bridgeOf("shop-web").Config["ipv4.address"]; got != "172.30.6.1/24" {
		t.Errorf("the bridge has %s", got)
	}
}

func TestApplyWarnsOfAPublishedPortThatDoesNotAnswer(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithExtensions("instance_port_forward"))
	s.compose(`services: {web: {SERVICE, ports: ["8000:80", "8001:80", "8002:81"]}}`)
	s.incus.OnConnect = func(_, _ string, port int) (net.Conn, error) {
		if port != 80 && port != 8000 {
			return nil, syscall.ECONNREFUSED
		}
		conn, other := net.Pipe()
		return conn, other.Close()
	}
	said := s.apply(s.config)
	if mentions(t, said, "port 8001 of the server", "firewall", at(s.state, "network")); strings.Count(texts(said), "doesn't lead there") != 1 {
		t.Errorf("want one such warning:\n%s", texts(said))
	}
}

func TestStackOfAnEarlierReleaseKeepsItsBridgeUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, withStacks)
	w.endsAtOnce("shop-migrate")
	shop := resources["shop"]
	further := filepath.Join(t.TempDir(), "further.yaml")
	old := w.bridgeOf("shop-web").Name
	config := shop.arguments()
	config["files"] = []any{"testdata/releases/4a513180/shop/compose.yaml", further}
	moves := func(keys string) bool {
		w.must(os.WriteFile(further, []byte("services: {web: {"+keys+"}}\nnetworks: {front: }"), 0o600))
		shop.mustApply(config)
		shop.mustBeSettled(config)
		return w.bridgeOf("shop-web").Name != old
	}
	if moves("networks: [front]") {
		t.Error("the service has moved without an update")
	}
	warns(t, shop.plan(config).diagnostics, "not yet in effect", "networks of web")
	delete(config, "overrides") // their check needs a web server
	if moves("environment: {A: b}") || !moves("environment: {A: b}, networks: [front]") {
		t.Error("want new bridges only for separate networks")
	}
	w.reaches("shop-web", "shop-db-main", "db", false)
}

func TestPlanRefusesABridgeInAProjectWithItsOwnNetworks(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.must(s.incus.Client(t).CreateProject(t.Context(), incus.Project{Name: "own", Config: map[string]string{"features.networks": "true"}}))
	s.configure(values{"project": "own"})
	says(t, s.plan(s.config).diagnostics, "Change refused", "features.networks", "uplink")
}

// changesNetwork matches the writes to bridges, to ACLs and to the roster.
func changesNetwork(r incustest.Request) bool {
	return r.Mutating() && (strings.HasPrefix(r.Path, "/1.0/network") || strings.Contains(r.Path+string(r.Body), "homelabops-bridges-"))
}

func TestMoveToNewBridgesSurvivesAKillAtEachChangeOfANetwork(t *testing.T) {
	t.Parallel()
	var door *shop
	beforeTheMove := func(t *testing.T) *shop {
		s := newShop(t)
		door = s.beside("door", doorFile)
		door.mustApply(door.config)
		s.compose("services: {web: {SERVICE}, db: {SERVICE}}")
		s.mustApply(s.config)
		s.compose(behindDoor)
		return s
	}

	afterEachWrite(t, 3, beforeTheMove, func(s *shop, write int) (over bool) {
		state, private := s.state, s.private
		s.incus.Kill(write, changesNetwork, true)
		s.apply(s.config)
		if !s.incus.Killed() {
			return true
		}
		s.incus.Revive()
		s.state, s.private = state, private

		s.mustNot("refresh", s.refresh())
		s.mustApply(s.config)
		s.mustBeSettled(s.config)
		s.reaches("door-proxy", "shop-web", "web", true)
		s.mustNot("destroy", s.destroy())
		door.mustBeSettled(door.config)
		s.hasBridges(2)
		return false
	})
}
