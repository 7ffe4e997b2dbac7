package logs

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestOnlyALogThatNoInstanceHasIsDeleted(t *testing.T) {
	server := incustest.New()
	client := server.Client(t)
	used, unused := Volume{incustest.DefaultPool, "used"}, Volume{incustest.DefaultPool, "unused"}
	for _, v := range []Volume{used, unused} {
		if err := client.CreateStoragePoolVolume(t.Context(), v.Pool, incus.StorageVolume{Name: v.Name}); err != nil {
			t.Fatal(err)
		}
	}

	web := &inventory.Instance{Devices: map[string]map[string]string{app.LogDevice: {"pool": used.Pool, "source": used.Name}}}
	err := DeleteUnused(t.Context(), client, []Volume{used, unused, {}}, inventory.App{Replicas: map[string]*inventory.Replica{"0": {Active: web}}})
	if left := server.Volumes(); err != nil || len(left) != 1 || left[0].Name != used.Name {
		t.Errorf("it has left %v: %v", left, err)
	}
}
