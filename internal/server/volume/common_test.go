package volume

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestVolumeInUseWinsOverItsUnusedNamesakes(t *testing.T) {
	server := incustest.New(incustest.WithPool("fast", "btrfs"), incustest.WithPool("slow", "btrfs"))
	s := storeOn(t, server)
	for _, pool := range []string{incustest.DefaultPool, "fast", "slow"} {
		v := Stored{StorageVolume: incus.StorageVolume{Name: "shop-db", Config: map[string]string{app.KeyStack: "shop", app.KeyVolume: "db"}}}
		v.Pool = pool
		createVolume(t, s, v)
	}
	if _, err := s.OfOwner(t.Context(), "shop"); err == nil || !strings.Contains(err.Error(), "both have the volume shop-db") {
		t.Errorf("without a user, got %v", err)
	}

	request := incus.InstancesPost{Name: "shop-db", Source: incus.InstanceSource{Type: "image", Fingerprint: server.AddImage("db", "1")}}
	request.Devices = map[string]map[string]string{"db": {"type": "disk", "pool": "slow", "source": "shop-db", "path": "/db"}}
	op, err := server.Client(t).CreateInstance(t.Context(), request)
	if err == nil {
		err = op.Wait(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}

	if all, err := s.OfOwner(t.Context(), "shop"); err != nil || all["shop-db"].Pool != "slow" {
		t.Errorf("got %v and %v", all, err)
	}
}
