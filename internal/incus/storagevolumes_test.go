package incus_test

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

const volumesPath = "/1.0/storage-pools/" + incustest.DefaultPool + "/volumes/custom"

func volume(t *testing.T, client *incus.Client, name string, config map[string]string) {
	t.Helper()
	must(t, client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: name, Config: config}))
}

func TestVolumeInClusterNeedsTarget(t *testing.T) {
	server := incustest.New(incustest.WithMembers("n1", "n2"))
	client := server.Client(t)
	err := client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "data"})
	if !errors.Is(err, incus.ErrInvalid) || !strings.Contains(err.Error(), "data needs a target") {
		t.Errorf("got %v", err)
	}
	if n := server.Count(incustest.Mutating); n != 0 {
		t.Errorf("%d writes were sent", n)
	}
}

func TestUpdateKeepsVolatileKeys(t *testing.T) {
	server := incustest.New()
	client := server.Client(t)
	volume(t, client, "data", map[string]string{"volatile.idmap.last": "[1]", "user.a": "1"})
	put := incus.StorageVolumePut{Config: map[string]string{"size": "20MiB"}}
	must(t, client.UpdateStoragePoolVolume(t.Context(), incustest.DefaultPool, "data", put, ""))
	got, _, err := client.GetStoragePoolVolume(t.Context(), incustest.DefaultPool, "data")
	if err != nil || got.Config["volatile.idmap.last"] != "[1]" || got.Config["size"] != "20MiB" || got.Config["user.a"] != "" {
		t.Errorf("got %+v, %v", got, err)
	}
	if len(put.Config) != 1 {
		t.Errorf("the caller's map was changed: %v", put.Config)
	}
}

func TestUnconditionalUpdateIsRepeatedAfterConflict(t *testing.T) {
	server := incustest.New()
	client := server.Client(t)
	volume(t, client, "data", nil)
	server.FailNth(1, incustest.To(http.MethodPut, volumesPath+"/data"), http.StatusPreconditionFailed, "ETag doesn't match")
	put := incus.StorageVolumePut{Config: map[string]string{"size": "20MiB"}}
	if err := client.UpdateStoragePoolVolume(t.Context(), incustest.DefaultPool, "data", put, ""); err != nil {
		t.Error(err)
	}
	if err := client.UpdateStoragePoolVolume(t.Context(), incustest.DefaultPool, "data", put, "old"); !errors.Is(err, incus.ErrPrecondition) {
		t.Errorf("got %v for an old ETag", err)
	}
}

func TestRestoreOfMissingSnapshotIsNotSent(t *testing.T) {
	server := incustest.New()
	client := server.Client(t)
	volume(t, client, "data", nil)
	err := client.RestoreStoragePoolVolumeSnapshot(t.Context(), incustest.DefaultPool, "data", "nosuch")
	if !errors.Is(err, incus.ErrNotFound) || server.Count(incustest.To(http.MethodPut, volumesPath+"/data")) != 0 {
		t.Errorf("got %v", err)
	}
}

func TestVolumeOnLostMemberIsNotGone(t *testing.T) {
	server := incustest.New(incustest.WithMembers("n1", "n2"))
	client := server.Client(t)
	volume(t, client.UseTarget("n2"), "data", map[string]string{"user.tag": "1"})
	server.OfflineMember("n2")
	incustest.CheckLostVolume(t, client, incustest.DefaultPool, "data", "n2")
}

func TestVolumeInSharedPoolHasNoLocation(t *testing.T) {
	server := incustest.New(incustest.WithMembers("n1", "n2"), incustest.WithPool("shared", "cephfs"))
	client := server.Client(t)
	must(t, client.UseTarget("n1").CreateStoragePoolVolume(t.Context(), "shared", incus.StorageVolume{Name: "data"}))
	if err := client.UseTarget("n2").CreateStoragePoolVolume(t.Context(), "shared", incus.StorageVolume{Name: "data"}); !errors.Is(err, incus.ErrAlreadyExists) {
		t.Errorf("got %v", err)
	}
	for n, member := range []string{"n1", "n2"} {
		wanted := post
		wanted.Name = []string{"a", "b"}[n]
		wanted.Devices = map[string]map[string]string{"data": {"type": "disk", "pool": "shared", "source": "data", "path": "/data"}}
		op, err := client.UseTarget(member).CreateInstance(t.Context(), wanted)
		if err == nil {
			err = op.Wait(t.Context())
		}
		must(t, err)
	}
	got, _, err := client.GetStoragePoolVolume(t.Context(), "shared", "data")
	if err != nil || got.Location != "" || !slices.Equal(got.UsedBy, []string{"/1.0/instances/a", "/1.0/instances/b"}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestMissingDeviceIsNotMissingInstance(t *testing.T) {
	text := `Failed add validation for device "data": Failed loading custom volume: Storage volume not found`
	client := answering(t, http.StatusNotFound, "application/json", []byte(`{"type":"error","error_code":404,"error":`+strconv.Quote(text)+`}`))
	empty := ""
	err := client.PatchInstance(t.Context(), "a", incus.InstancePatch{Description: &empty}, "")
	if !errors.Is(err, incus.ErrInvalid) || errors.Is(err, incus.ErrNotFound) {
		t.Errorf("got %v", err)
	}
}

// Callers take ErrNotFound for a deleted pool, which has no volumes.
func TestVolumeThatGoesDuringAListHidesNoOther(t *testing.T) {
	t.Parallel()
	server := incustest.New()
	client := server.Client(t).Cached(time.Now)
	volume(t, client, "shop-copy", nil)
	volume(t, client, "shop-db", nil)
	_, err := client.GetStoragePoolVolumes(t.Context(), incustest.DefaultPool, incus.Named("none")) // it keeps the names
	must(t, err)

	server.RemoveVolume(incustest.DefaultPool, "shop-copy")
	all, err := client.GetStoragePoolVolumes(t.Context(), incustest.DefaultPool, func(string) bool { return true })
	if err != nil || len(all) != 1 || all[0].Name != "shop-db" {
		t.Errorf("got %+v, %v", all, err)
	}
}
