package volume

import (
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// gauges is a server with one volume, whose files belong to the host's user 1001200.
type gauges struct {
	Incus
	used, free int64
}

func (g gauges) GetStoragePoolVolumeState(context.Context, string, string) (*incus.StorageVolumeState, error) {
	return &incus.StorageVolumeState{Usage: &incus.StorageVolumeUsage{Used: g.used}}, nil
}

func (g gauges) GetStoragePoolFreeSpace(context.Context, string) (uint64, error) {
	return uint64(g.free), nil
}

func (gauges) StatStoragePoolVolume(context.Context, string, string) (incus.FileInfo, error) {
	return incus.FileInfo{UID: 1001200, GID: 1001200, Mode: 0o755}, nil
}

func (gauges) GetStoragePoolVolume(context.Context, string, string) (*incus.StorageVolume, string, error) {
	const shifted = `[{"Isuid":true,"Isgid":true,"Hostid":1000000,"Nsid":0,"Maprange":65536}]`
	return &incus.StorageVolume{Config: map[string]string{incus.LastIDMapKey: shifted}}, "", nil
}

func setOn(server gauges, pool string) *Set {
	store := &Store{Env: Env{Incus: server}, App: "web", Volumes: []renderer.Volume{{Name: "data", Pool: pool}}}
	store.Pools = []fleet.Pool{{Name: "plain", Driver: "dir"}, {Name: "thin", Driver: "lvm"}}
	return store.Of(Replica{Key: "0", Current: &inventory.Instance{Mounts: map[string]inventory.Mount{"data": {Volume: "web-0-data", Pool: "plain"}}}})
}

func TestSpaceForSnapshotsAndCopiesIsChecked(t *testing.T) {
	for _, one := range []struct {
		pool         string
		used, free   int64
		notice, text string
	}{
		{"plain", 2 << 30, 1 << 30, "", "needs 2.0 GiB in pool plain, which has 1.0 GiB free"},
		{"plain", 2 << 30, 3 << 30, "Downtime depends on the size of the data", "copies all files"},
		{"thin", 2 << 30, 1 << 30, "Not enough space", "needs 2.0 GiB in pool thin"},
		{"thin", 11 << 30, 99 << 30, "Not enough space", "a volume without size has 10GiB"},
	} {
		all := setOn(gauges{used: one.used, free: one.free}, one.pool).CheckSpace(t.Context(), func(string) bool { return one.pool != "plain" })
		if n := len(all) - 1; n < 0 || all[n].WarningTitle != one.notice || !strings.Contains(all[n].Err.Error(), one.text) {
			t.Errorf("%+v: the problems are %v", one, all)
		}
	}
}

func TestOwnerOfAVolumeIsComparedAsTheContainerSeesIt(t *testing.T) {
	hints := func(uid string) string {
		return strings.Join(setOn(gauges{}, "plain").Unwritable(t.Context(), &inventory.Instance{Config: map[string]string{"oci.uid": uid}}), " ")
	}
	if got := hints("1200"); got != "" {
		t.Errorf("the owner gets the hint %q", got)
	}
	if got := hints("472"); !strings.Contains(got, "owner 1200:1200") {
		t.Errorf("another user gets the hint %q", got)
	}
}
