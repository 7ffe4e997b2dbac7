package incus_test

import (
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestWhatAnApplyReadsAgain(t *testing.T) {
	t.Parallel()
	server := incustest.New()
	client := server.Client(t)
	ctx := incus.Remember(t.Context())
	must(t, client.CreateNetworkACL(ctx, incus.NetworkACL{Name: "shop"}))

	const fleeting = "instances profiles custom"
	for _, step := range []struct {
		after string
		do    func()
		want  string
	}{
		{"its start", func() {}, fleeting + " network-acls shop storage-pools default"},
		{"nothing", func() {}, ""},
		{"a wait", func() { incus.RecordWait(ctx) }, fleeting},
		{"a write to an instance that has failed", func() { _, _ = client.DeleteInstance(ctx, "web") }, fleeting},
		{"a new volume", func() { must(t, client.CreateStoragePoolVolume(ctx, "default", incus.StorageVolume{Name: "data"})) }, fleeting},
		{"a new ACL", func() { must(t, client.CreateNetworkACL(ctx, incus.NetworkACL{Name: "blog"})) }, fleeting + " network-acls"},
		{"a change of the ACL", func() { must(t, client.UpdateNetworkACL(ctx, incus.NetworkACL{Name: "shop"}, "")) }, fleeting + " network-acls shop"},
		{"the deletion of another", func() { must(t, client.DeleteNetworkACL(ctx, "blog")) }, fleeting + " network-acls"},
		{"a write to a lock", func() { must(t, client.Aside().CreateProfile(ctx, incus.Profile{Name: "lease-web-1"})) }, ""},
		{"a new lock", func() { incus.Forget(ctx) }, fleeting + " network-acls shop default"},
	} {
		step.do()
		server.ResetRequests()

		var errs [7]error
		_, errs[0] = client.GetInstances(ctx, incus.InstancesFilter{})
		_, errs[1] = client.GetProfiles(ctx)
		_, errs[2] = client.GetStoragePoolVolumes(ctx, "default", incus.AllNames)
		_, errs[3] = client.GetNetworkACLNames(ctx)
		_, _, errs[4] = client.GetNetworkACL(ctx, "shop")
		_, errs[5] = client.GetStoragePools(ctx)
		_, _, errs[6] = client.GetProfile(ctx, "default")
		must(t, errors.Join(errs[:]...))

		var got []string
		for _, r := range server.Requests() {
			if r.Path != "/1.0" {
				got = append(got, path.Base(r.Path))
			}
		}
		if strings.Join(got, " ") != step.want {
			t.Errorf("after %s it reads %q, want %q", step.after, got, step.want)
		}
	}
}
