package retained

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhoseHistoryIsKeptBesideTheLocks(t *testing.T) {
	disk := func(source, pool string) map[string]string {
		return map[string]string{"type": "disk", "path": "/data", "source": source, "pool": pool}
	}
	managed := []volume.Stored{{StorageVolume: incus.StorageVolume{Name: "web-data"}}}
	for _, c := range []struct {
		what     string
		workload Workload
		name     string
		device   map[string]string
		uses     string
		shares   []launcher.Share
		want     bool
	}{
		{what: "an App without data"},
		{what: "a managed volume", name: "data", device: disk("web-data", "default")},
		{what: "a log", name: app.LogDevice, device: disk("web-log", "default")},
		{what: "a service that uses another of its stack", workload: Workload{IsStack: true}, uses: "db=shop-db"},
		{what: "a share that it only reads", shares: []launcher.Share{{Device: "//nas/media", ReadOnly: true}}},
		{what: "a share", shares: []launcher.Share{{Device: "//nas/media"}}, want: true},
		{what: "a folder of the server", name: "data", device: disk("/srv/data", ""), want: true},
		{what: "a volume of the user", name: "data", device: disk("photos", "default"), want: true},
		{what: "an upstream", uses: "db=db", want: true},
		{what: "a shared network", workload: Workload{IsStack: true, SharesNetwork: true}, want: true},
	} {
		i := &inventory.Instance{Config: map[string]string{app.KeyUses: c.uses}, Devices: map[string]map[string]string{c.name: c.device}}
		i.Config[launcher.Key] = launcher.Settings{Command: []string{"web"}, Options: launcher.Options{Shares: c.shares}}.Text()
		i.Mounts = inventory.MountsOf(i.Devices)
		c.workload.Apps = []inventory.App{{Replicas: map[string]*inventory.Replica{"0": {Active: i}}}}

		if got := c.workload.writesOutside(managed); got != c.want {
			t.Errorf("%s: it has a note: %t", c.what, got)
		}
	}
}
