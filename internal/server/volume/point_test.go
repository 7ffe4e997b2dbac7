package volume

import (
	"context"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// usedBy is a server on which every volume has the given users.
type usedBy struct {
	Incus
	users []string
}

func (u usedBy) GetStoragePoolVolume(context.Context, string, string) (*incus.StorageVolume, string, error) {
	return &incus.StorageVolume{UsedBy: u.users}, "", nil
}

func TestWhichVolumeAReturnMayExchange(t *testing.T) {
	const managed, existing = true, false
	for _, c := range []struct {
		user      string
		isManaged bool
		want      bool
	}{
		{"/1.0/instances/web", managed, true},
		{"/1.0/instances/web?project=home", managed, true},
		{"/1.0/instances/web", existing, false},
		{"/1.0/instances/web?project=other", managed, false},
		{"/1.0/profiles/default", managed, false},
	} {
		s := &Store{Env: Env{Incus: usedBy{users: []string{c.user}}}, Project: "home"}
		if got, err := s.canExchange(t.Context(), stored(ofWeb).Location, "web-0-data", c.isManaged); got != c.want || err != nil {
			t.Errorf("%+v: got %t, %v", c, got, err)
		}
	}
}

func TestAReturnKeepsLaterSnapshots(t *testing.T) {
	for _, c := range []struct {
		driver, to string
		isManaged  bool
		isRefused  bool
	}{
		{"btrfs", "first", false, false},
		{"zfs", "second", false, false},
		{"zfs", "first", false, true},
		{"zfs", "first", true, false},
	} {
		server := incustest.New(incustest.WithPool(incustest.DefaultPool, c.driver))
		s, v := storeOn(t, server), stored(ofWeb)
		s.Log = func(context.Context, string, map[string]any) {}
		createVolume(t, s, v)
		for _, name := range []string{"first", "second"} {
			if err := takeSnapshot(t.Context(), s.Incus, v.Pool, v.Name, name); err != nil {
				t.Fatal(err)
			}
		}

		err := s.Return(t.Context(), v.Location, v.Name, Source{StoredOn: v.Name, Snapshot: c.to}, c.isManaged)
		hasSecond := slices.ContainsFunc(server.Volumes(), func(left incus.StorageVolume) bool {
			there, _ := hasSnapshot(t.Context(), s.Incus, v.Pool, left.Name, "second")
			return there
		})
		if (err != nil) != c.isRefused || !hasSecond {
			t.Errorf("%+v: got %v; the later snapshot is kept: %t", c, err, hasSecond)
		}
	}
}

func TestAReturnUsesTheSnapshotOfItsHolder(t *testing.T) {
	server := incustest.New(incustest.WithPool(incustest.DefaultPool, "zfs"))
	s, v := storeOn(t, server), stored(ofWeb)
	createVolume(t, s, v)
	if err := takeSnapshot(t.Context(), s.Incus, v.Pool, v.Name, "first"); err != nil {
		t.Fatal(err)
	}

	s.Log = func(context.Context, string, map[string]any) {}
	if err := s.Return(t.Context(), v.Location, v.Name, Source{StoredOn: "spare", Snapshot: "first"}, false); err == nil {
		t.Error("it has restored the volume's own snapshot of that name")
	}
}
