package incus_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestRestoredVolumeIsNeverTakenForEmpty(t *testing.T) {
	for stale, want := range map[time.Duration]error{0: nil, 15 * time.Second: nil, 35 * time.Second: nil, time.Hour: incus.ErrBusy} {
		synctest.Test(t, func(t *testing.T) {
			server := incustest.New(incustest.WithExtensions("custom_volume_sftp"))
			client := server.Client(t)
			err := client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "data"})
			if err == nil {
				err = client.WriteStoragePoolVolumeFiles(t.Context(), incustest.DefaultPool, "data", []incus.VolumeFile{{Path: "/rows", Mode: 0o644}})
			}
			if err != nil {
				t.Fatal(err)
			}
			server.KeepStaleFileServer(incustest.DefaultPool, "data", stale)

			tree := incus.FileTree{Pool: incustest.DefaultPool, Volume: "data"}
			found, err := client.FindAnyFile(t.Context(), tree, "/", func(string) bool { return true })

			if !errors.Is(err, want) || (err == nil && found != "/rows") {
				t.Errorf("with a file server that is stale for %s, it finds %q (%v)", stale, found, err)
			}
		})
	}
}
