package incustest

import (
	"errors"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// CheckLostVolume checks how a cluster handles a volume on an offline member. The volume must have the configuration key
// user.tag=1. Lists must still contain the volume with its configuration, also one of that name alone. Requests that need the
// member must fail, but not with ErrNotFound.
func CheckLostVolume(t *testing.T, client *incus.Client, pool, name, member string) {
	t.Helper()
	for which, names := range map[string]incus.Names{"all": incus.AllNames, "one": incus.Named(name)} {
		list, err := client.GetStoragePoolVolumes(t.Context(), pool, names)
		at := slices.IndexFunc(list, func(v incus.StorageVolume) bool { return v.Name == name })
		if err != nil || at < 0 || list[at].Location != member || list[at].Config["user.tag"] != "1" {
			t.Errorf("list of %s: got %+v, %v", which, list, err)
		}
	}
	there := client.UseTarget(member)
	_, _, unnamed := client.GetStoragePoolVolume(t.Context(), pool, name)
	_, _, read := there.GetStoragePoolVolume(t.Context(), pool, name)
	for what, err := range map[string]error{
		"read without a target": unnamed,
		"read":                  read,
		"update":                there.UpdateStoragePoolVolume(t.Context(), pool, name, incus.StorageVolumePut{}, ""),
		"delete":                there.DeleteStoragePoolVolume(t.Context(), pool, name),
		"create":                there.CreateStoragePoolVolume(t.Context(), pool, incus.StorageVolume{Name: "other"}),
	} {
		t.Logf("%s: %v", what, err)
		for _, wrong := range []error{incus.ErrNotFound, incus.ErrAlreadyExists, incus.ErrInvalid, incus.ErrInUse} {
			if err == nil || errors.Is(err, wrong) {
				t.Errorf("%s: got %v", what, err)
			}
		}
	}
}
