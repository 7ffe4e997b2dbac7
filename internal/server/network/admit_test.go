package network

import (
	"context"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestFirewallIsNotWrittenFromAnOutdatedRead(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server := incustest.New(incustest.WithNetwork("blog", "bridge", "10.0.7.1/24"), incustest.WithNetwork("wiki", "bridge", "10.0.8.1/24"))
	server.AddImage("web", "1")
	client := server.Client(t)
	own, other := incus.Remember(t.Context()), t.Context() // two applies

	shop := bridge(1, "shop", "db", Access{})
	shop.Config[app.KeyProject] = "default"
	shop.Config[app.KeyFormat] = app.FormatTag
	must(client.CreateNetwork(other, shop.Name, shop.Type, shop.Config))
	must(client.CreateNetworkACL(other, incus.NetworkACL{Name: shop.Name}))

	start := func(service string) {
		raw := instance(service, shop.Name, "", app.KeyStack, "shop")
		op, err := client.CreateInstance(other, incus.InstancesPost{
			Name: service, Source: incus.InstanceSource{Type: "image", Alias: "web"}, Start: true,
			InstancePut: incus.InstancePut{Config: raw.Config, Devices: raw.ExpandedDevices, Profiles: []string{"default"}},
		})
		must(err)
		must(op.Wait(other))
	}
	list := func(ctx context.Context) inventory.Project {
		seen, err := inventory.ReadProject(ctx, client, inventory.NoStates)
		must(err)
		return seen
	}
	admit := func(ctx context.Context, name, service string) {
		must(Admit(ctx, client, list(ctx), "default", name, name, []string{service}, nil))
	}
	blogReachesCache := func() bool {
		acl, _ := server.ACL(shop.Name)
		return admits(acl.Ingress, "10.0.7.9 "+server.Address("shop-cache")+" tcp 80")
	}

	start("shop-db")
	list(own)
	start("shop-cache")
	admit(other, "blog", "shop-cache")
	admit(own, "wiki", "shop-db")
	if !blogReachesCache() {
		t.Error("an App has closed the way to a service that is newer than its list")
	}

	withoutServices := firewall{shop, client, inventory.Project{}}
	must(withoutServices.update(own, shop.allowPeers(nil)))
	_, _, err := client.GetNetworkACL(own, shop.Name)
	must(err)
	admit(other, "blog", "shop-cache")
	must(withoutServices.update(own, shop.allowPeers(nil)))
	if blogReachesCache() {
		t.Error("the rule for a removed service has stayed, because it is newer than the stack's read")
	}
}
