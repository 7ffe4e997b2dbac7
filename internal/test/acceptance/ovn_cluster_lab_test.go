//go:build lab

package acceptance_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// ovnScene is a cluster with OVN. The App web has a replica on each node, and shares its address with a proxy and with wiki. The stack
// shop is on m2, these two on m1, and the routers are on m3, so all traffic crosses nodes.
type ovnScene struct {
	*scene
	ovn       *lab.OVN
	run       *cli
	web, shop string // listen addresses
}

// TestOfficialOVNOnACluster runs Apps and a stack on OVN networks with a physical uplink, updates them, and then loses a node.
func TestOfficialOVNOnACluster(t *testing.T) {
	t.Parallel()
	s := ovnScene{scene: newPrivateScene(t, "web/1.0.0", "web/1.1.0", "web/2.0.0-bad", "haproxy/trixie")}
	s.ShareRegistry(t)
	s.ovn = s.StartOVN(t)
	s.run = &cli{t: t, w: s.w}
	s.web = s.ovn.Address(100).String()
	s.shop = s.ovn.Address(101).String()
	s.incus("network", "create", lab.HostOverlay, "--type=ovn", "network="+lab.OVNUplink, "ipv4.address=10.30.0.1/24", "ipv4.nat=true", "ipv6.address=none")
	s.run.file("shop/compose.yaml", twoServices)

	s.run.write(strings.ReplaceAll(s.config("1.0.0", 1), s.web, s.ovn.Gateway().String()))
	s.refused("is the gateway of uplink")
	s.run.write(strings.ReplaceAll(s.config("1.0.0", 1), s.web, "203.0.113.7"))
	s.refused("is outside the routes of uplink")
	s.run.apply(s.config("1.0.0", 1))
	s.ovn.RouteThrough("m3")
	s.inside("shop-web", "echo row >/db/rows")
	s.appsServe("1.0.0")
	s.stackServes(1)

	s.update()
	says(t, s.run.rollsBack(s.configWith("1.1.0", "2.0.0-bad", 3), status500), `App "wiki"`, failedMigration)
	s.stackServes(2)
	s.wikiServes("1.1.0")
	s.run.write(s.config("1.1.0", 2))
	s.run.settled()

	s.loseReplica()
	s.loseNode()
	s.run.destroy()
	left := s.incus("network", "list", "--format=csv") + s.incus("network", "load-balancer", "list", lab.HostOverlay)
	if strings.Contains(left, "shop-") || strings.Contains(left, s.web) {
		t.Errorf("left: %s", left)
	}
}

func (s ovnScene) config(version string, release int) string {
	return s.configWith(version, version, release)
}

func (s ovnScene) configWith(version, ofWiki string, release int) string {
	wiki := overlayApp("wiki", "generic-stateful", "web/"+ofWiki, 1, s.web, 82, 8080, `deployment_mode = "standalone"`,
		`health = { http = { port = 8080 }, interval = "500ms" }`, `volumes = { data = { path = "/data", retain = false } }`)
	if strings.HasSuffix(ofWiki, "bad") {
		wiki = strings.Replace(wiki, `healthy_deadline = "5m"`, `healthy_deadline = "10s"`, 1)
	}

	web := overlayApp("web", "generic-stateless", "web/"+version, 3, s.web, 81, 8080, `health = { http = { port = 8080 }, interval = "500ms" }`)
	proxy := overlayApp("proxy", "haproxy", "haproxy/trixie", 1, s.web, 80, 80, `deployment_mode = "standalone"`,
		"upstreams = { web = { app = homelabops_app.web.id } }",
		`params = { frontends = [{ name = "web", port = 80, upstream = "web", upstream_port = 8080 }] }`)
	shop := stack("shop", `node = "m2"`, fmt.Sprintf("uplink = %q\nlisten_address = %q\nvariables = { TAG = %d }", lab.OVNUplink, s.shop, release))
	return s.block() + strings.ReplaceAll(web+wiki+proxy, `drain_timeout = "20s"`, `drain_timeout = "2s"`) + shop
}

func (s ovnScene) incus(arguments ...string) string {
	s.t.Helper()
	out, err := s.Incus(s.t.Context(), arguments...)
	s.do(err)
	return strings.TrimSpace(out)
}

// appsServe checks that both endpoints reach all three replicas, and that the proxy reaches each one by its name.
func (s ovnScene) appsServe(version string) {
	s.t.Helper()
	awaitAnswers(s.t, "http://"+s.web+":81/identity", 3)
	awaitAnswers(s.t, "http://"+s.web+":80/identity", 3)
	apps, err := s.w.Instances(s.t.Context())
	s.do(err)
	var nodes []string
	for _, replica := range apps["web"] {
		nodes = append(nodes, replica.Node)
		s.inside(apps["proxy"]["0"].Instance, fmt.Sprintf("test $(%s) = %s", fetch(replica.Instance+":8080/"), version))
	}
	if slices.Sort(nodes); !slices.Equal(nodes, lab.FoundingMembers) {
		s.t.Errorf("the replicas are on %q", nodes)
	}
	s.wikiServes(version)
}

// wikiServes checks that the App with data keeps its names, and reaches the endpoint that it shares.
func (s ovnScene) wikiServes(version string) {
	s.t.Helper()
	url := "http://" + s.web + ":82/"
	awaitAnswers(s.t, url, 1)
	if got, err := answer(s.t.Context(), url, 20*time.Second); got != version {
		s.t.Errorf("wiki answers %q (%v), want %s", got, err, version)
	}

	for _, at := range []string{"wiki:8080/", "wiki.incus:8080/", s.web + ":80/"} {
		s.inside("wiki", fmt.Sprintf("set -x; test $(%s) = %s", fetch(at), version))
	}
}

// loseReplica ends one replica of web, and then cuts it off. The load balancer must skip it without an apply.
func (s ovnScene) loseReplica() {
	direct := "http://" + s.web + ":81/identity"
	apps, err := s.w.Instances(s.t.Context())
	s.do(err)
	name := apps["web"]["0"].Instance

	s.incus("stop", "--force", name)
	failed, _ := awaitAnswers(s.t, direct, 2)
	s.t.Logf("one replica killed: %d requests failed", failed)
	s.incus("start", name)
	awaitAnswers(s.t, direct, 3)

	s.inside(name, "ip link set eth0 down") // nothing answers, and OVN still has the port
	cut := time.Now()
	failed, last := awaitAnswers(s.t, direct, 2)
	s.t.Logf("one replica cut off: %d requests failed, the last one %.1f s after the cut", failed, max(0, last.Sub(cut).Seconds()))
	s.incus("restart", "--force", name)
	awaitAnswers(s.t, direct, 3)
	s.run.settled()
}

// stackServes checks the stack's data, names and port, and its ways to the home network and to the endpoint of an App.
func (s ovnScene) stackServes(release int) {
	s.t.Helper()
	url := "http://" + s.shop + ":39080/release"
	awaitAnswers(s.t, url, 1)
	if got, err := answer(s.t.Context(), url, 20*time.Second); got != fmt.Sprint(release) {
		s.t.Errorf("the stack answers %q (%v), want %d", got, err, release)
	}
	listener, err := net.Listen("tcp", s.ovn.Gateway().String()+":0")
	s.do(err)
	home := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "home")
	})}}
	home.Start()
	defer home.Close()
	s.inside("shop-web", fmt.Sprintf("set -x; grep row /db/rows; test $(%s) = shop-db; test $(%s) = home; test $(%s) = ok",
		fetch("db:8080/name"), fetch(listener.Addr().String()), fetch(s.web+":81/healthz")))
}

// update replaces the replicas of web while clients use both endpoints, and the stack's service in the same apply.
func (s ovnScene) update() {
	direct := load.Start(s.t.Context(), "http://"+s.web+":81/", 2)
	proxied := load.Start(s.t.Context(), "http://"+s.web+":80/", 2)
	s.run.apply(s.config("1.1.0", 2))
	for way, result := range map[string]load.Result{"the load balancer": direct.Stop(), "the proxy": proxied.Stop()} {
		s.t.Logf("the update through %s: %s", way, result)
		if result.Failed > 0 || len(result.Bodies) != 2 {
			s.t.Errorf("want no failed request and both versions, got %v", result.Bodies)
		}
	}
	s.appsServe("1.1.0")
	s.stackServes(2)
}

// loseNode kills the node with the routers and one replica, and follows the guide.
func (s ovnScene) loseNode() {
	direct := "http://" + s.web + ":81/identity"
	s.do(s.ovn.Crash("m3"))
	lost := time.Now()
	_, last := awaitAnswers(s.t, "http://"+s.shop+":39080/release", 1)
	s.t.Logf("the last request to the stack that failed was sent %.1f s after the loss", max(0, last.Sub(lost).Seconds()))
	awaitAnswers(s.t, "http://"+s.web+":80/identity", 2)
	s.waitUntilOffline("m3")

	for _, change := range []struct{ config, listen string }{{s.config("1.0.0", 2), s.web}, {s.config("1.1.0", 1), s.shop}} {
		s.run.write(change.config)
		s.refused("the backends of " + change.listen + " change, but Incus changes no load balancer while a node is offline: m3")
	}
	var err error
	for n := 0; n < 100 && err == nil; n++ {
		_, err = answer(s.t.Context(), direct, 2*time.Second)
	}
	if err == nil {
		s.t.Error("the load balancer skips the replica of a dead node, but the guide says that it doesn't")
	}

	s.incus("cluster", "remove", "--force", "--yes", "m3")
	s.run.apply(s.config("1.1.0", 2))
	awaitAnswers(s.t, direct, 3)
	if shown := s.incus("network", "load-balancer", "show", lab.HostOverlay, s.web); strings.Count(shown, "name: default/web/") != 3 {
		s.t.Errorf("want three backends of web:\n%s", shown)
	}
}
