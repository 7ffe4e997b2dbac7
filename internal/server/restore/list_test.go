package restore

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestRestorePointIsCompleteWithAnUnmountedVolumeThatHasMoved(t *testing.T) {
	server := incustest.New(incustest.WithPool("fast", "btrfs"))
	s, client := storeOn(t, server), server.Client(t)
	mounted := Volume{App: "shop", Name: "shop-db", Pool: incustest.DefaultPool}
	unmounted := Volume{App: "shop", Name: "shop-data", Pool: incustest.DefaultPool}
	must(t, client.CreateStoragePoolVolume(t.Context(), mounted.Pool, incus.StorageVolume{Name: mounted.Name}))

	takeWithUnmountedIn := func(name, pool string) {
		unmounted.Pool = pool
		must(t, client.CreateStoragePoolVolume(t.Context(), pool, incus.StorageVolume{Name: unmounted.Name}))
		must(t, s.Take(t.Context(), Point{Name: name, Owner: "shop", Reason: Update, Volumes: []Volume{mounted, unmounted}}))
	}
	takeWithUnmountedIn("shop-g0", incustest.DefaultPool)
	must(t, client.DeleteStoragePoolVolume(t.Context(), unmounted.Pool, unmounted.Name))
	takeWithUnmountedIn("shop-g1", "fast")

	points, err := s.readPoints(t.Context(), "shop", []Volume{mounted})
	must(t, err)
	if len(points) != 2 || points[0].Name != "shop-g1" || !points[0].isComplete() {
		t.Errorf("got %+v", points)
	}
}
