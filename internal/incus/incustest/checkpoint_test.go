package incustest_test

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestServerReturnsToItsCheckpointEachTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		client := server.Client(t)
		create := func(name string) error {
			return client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: name})
		}
		if err := create("kept"); err != nil {
			t.Fatal(err)
		}
		server.FailNth(2, incustest.Mutating, http.StatusBadRequest, "scripted")
		rewind := server.Checkpoint()

		for range 3 {
			if first, second := create("new"), create("refused"); first != nil || second == nil {
				t.Errorf("the requests end with %v and %v", first, second)
			}
			_ = server.SetVolumeContent(incustest.DefaultPool, "kept", "changed")

			rewind()

			if content, _ := server.VolumeContent(incustest.DefaultPool, "kept"); content != "" || len(server.Volumes()) != 1 {
				t.Errorf("it has %q and %v", content, server.Volumes())
			}
		}
	})
}
