package network_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
)

func TestNetworkKeepsTheNamesOfEachUserAndGoesWithTheLastOne(t *testing.T) {
	server := incustest.New()
	server.AddImage("web/1.0.0", "1.0.0")
	client, ctx, n := server.Client(t), t.Context(), network.Network{Project: "default", Owner: "shop"}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	done := func(op incus.Operation, err error) {
		t.Helper()
		must(err)
		must(op.Wait(ctx))
	}
	expectNames := func(want string) {
		t.Helper()
		have, err := n.Get(ctx, client)
		if must(err); have == nil || have.Config["raw.dnsmasq"] != want {
			t.Fatalf("the network is %+v, want the names %q", have, want)
		}
	}
	names := map[string]map[string]string{"shop": {"db": "shop-web"}, "blog": {"www": "blog-web"}}
	for _, user := range []string{"shop", "blog"} {
		must(n.Join(ctx, client, user, names[user]))
		post := incus.InstancesPost{Name: user + "-web", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}}
		post.Config = map[string]string{app.KeyStack: user, app.KeyApp: user + "-web"}
		post.Devices = map[string]map[string]string{"eth0": {"type": "nic", "name": "eth0", "network": n.Name()}}
		done(client.CreateInstance(ctx, post))
	}
	expectNames("cname=db,db.incus,shop-web.incus\ncname=www,www.incus,blog-web.incus")
	for user, own := range names {
		if matches, err := n.Matches(ctx, client, user, own); err != nil || !matches {
			t.Errorf("the network doesn't match %s: %v", user, err)
		}
	}

	done(client.DeleteInstance(ctx, "shop-web"))
	must(n.Leave(ctx, client, "shop"))
	expectNames("cname=www,www.incus,blog-web.incus")

	done(client.DeleteInstance(ctx, "blog-web"))
	must(n.Leave(ctx, client, "blog"))
	if have, err := n.Get(ctx, client); have != nil || err != nil {
		t.Errorf("the network is still there: %+v, %v", have, err)
	}
}
