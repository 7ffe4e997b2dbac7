package rollout_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

const precious = "precious"

var (
	volumeDevice = map[string]string{"type": "disk", "pool": "default", "source": precious, "path": "/var/lib/db"}
	folderDevice = map[string]string{"type": "disk", "source": "/srv/db", "path": "/var/lib/db"}
)

func readOnly(device map[string]string) map[string]string {
	all := map[string]string{"readonly": "true"}
	for key, value := range device {
		all[key] = value
	}
	return all
}

// device adds a device to the App's instances, and creates the volume that the device uses.
func (s *sim) device(device map[string]string) {
	s.T.Helper()
	s.Desired.Endpoint = nil
	s.Desired.App.Devices = map[string]map[string]string{"db": device}
	if device["pool"] == "" {
		return
	}
	must(s.T, s.Incus.CreateStoragePoolVolume(s.T.Context(), device["pool"], incus.StorageVolume{Name: device["source"]}))
}

// recordWriters watches for two instances that use the device on the same node at the same time. It writes their names to the returned
// string.
func (s *sim) recordWriters() (both *string) {
	both = new(string)
	start := s.Server.OnStart
	s.Server.OnStart = func(i incus.Instance) error {
		for _, other := range s.Server.Instances() {
			if other.Name != i.Name && other.Running() && i.Devices["db"] != nil && other.Devices["db"] != nil && other.Location == i.Location {
				*both = other.Name + " and " + i.Name
			}
		}
		return start(i)
	}
	return both
}

func TestWritableDiskDeviceHasOneWriter(t *testing.T) {
	for name, device := range map[string]map[string]string{"volume": volumeDevice, "host directory": folderDevice} {
		for what, machine := range map[string]bool{"instance with a fixed name": true, "App": false} {
			t.Run(name+" of "+what, func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					s.device(device)
					if machine {
						s.Machine()
					}
					s.MustCreate()
					both := s.recordWriters()
					s.Fails(s.Upgrade("1.1.0")).As(inventory.ErrRefused, "allow_downtime")
					s.Desired.Rollout.AllowDowntime = true
					s.Must(s.Upgrade("1.1.0"))
					s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
					if *both != "" {
						t.Errorf("%s ran at the same time", *both)
					}
				})
			})
		}
	}
}

func TestReadOnlyDeviceIsNotExclusive(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.device(readOnly(volumeDevice))
		s.MustCreate()
		if class, _ := plan.ClassOf(rollouttest.FakeType{}, s.Desired.App); class != app.Stateless {
			t.Errorf("the App's class is %s, want stateless", class)
		}
		s.Must(s.Upgrade("1.1.0"))
	})
}

func TestReplicasThatWriteToTheSameDiskAreRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		device map[string]string
		errors []string
	}{
		"a volume":             {volumeDevice, []string{`device "db" of App "web" (volume precious)`, "3 replicas at once (0, 1, 2)", `readonly = "true"`, "share_safe"}},
		"a folder of the host": {folderDevice, []string{"folder /srv/db of the host", "3 replicas at once", `replicas = "per-node"`}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, s *sim) {
				s.device(tc.device)
				_, err := s.Create()
				for _, part := range tc.errors {
					if !errors.Is(err, inventory.ErrRefused) || !strings.Contains(err.Error(), part) {
						t.Errorf("want a refusal that contains %q, got: %v", part, err)
					}
				}
				s.Expect("afterwards", " → nothing")
			})
		})
	}
}

func TestReplicasPerNodeUseTheDirectoryOfTheirHost(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, s *sim) {
		s.device(folderDevice)
		s.perNode("m1", "m2", "m3")
		s.MustCreate()
		both := s.recordWriters()
		s.Desired.Rollout.AllowDowntime = true
		s.Must(s.Upgrade("1.1.0"))
		if *both != "" {
			t.Errorf("%s ran on the same host at the same time", *both)
		}
		s.expectPlaces("afterwards", "web-m1@m1 1.1.0; web-m2@m2 1.1.0; web-m3@m3 1.1.0")
	})
}

func TestReplicasPerNodeCannotShareAVolume(t *testing.T) {
	for driver, refused := range map[string]bool{"ceph": true, "btrfs": false} {
		t.Run(driver, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, 2, incustest.WithMembers("m1", "m2"), incustest.WithPool("other", driver))
				s.Desired.Endpoint = nil
				s.perNode("m1", "m2")
				s.Desired.App.Devices = map[string]map[string]string{"db": {"type": "disk", "pool": "other", "source": precious, "path": "/db"}}
				for _, node := range []string{"m1", "m2"} {
					err := s.Incus.UseTarget(node).CreateStoragePoolVolume(t.Context(), "other", incus.StorageVolume{Name: precious})
					if err != nil && !refused {
						t.Fatal(err)
					}
				}
				_, err := s.Create()
				if got := errors.Is(err, inventory.ErrRefused) && strings.Contains(err.Error(), "2 replicas at once (m1, m2)"); got != refused {
					t.Errorf("refused: %t, want %t: %v", got, refused, err)
				}
			})
		})
	}
}

func TestNewInstanceDoesNotWriteToDiskOfOldOne(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.device(volumeDevice)
		s.Desired.App.Type = "quorum"
		s.Fails(s.Create()).As(inventory.ErrRefused, "by two instances at once")
	})
}

func TestDiskOfAProfileHasOneWriter(t *testing.T) {
	for name, tc := range map[string]struct {
		device map[string]string
		change func(s *sim)
		error  string // expected error; empty if the disk is allowed
	}{
		"writable volume":                 {volumeDevice, func(*sim) {}, `profile "data" gives every instance the volume precious (device db)`},
		"writable host directory":         {folderDevice, func(*sim) {}, "the folder /srv/db of the host (device db)"},
		"read-only host directory":        {readOnly(folderDevice), func(*sim) {}, ""},
		"replaced by a device of the App": {volumeDevice, func(s *sim) { s.Desired.App.Devices = map[string]map[string]string{"db": volumeDevice} }, ""},
		"removed by a device of the App":  {volumeDevice, func(s *sim) { s.Desired.App.Devices = map[string]map[string]string{"db": {"type": "none"}} }, ""},
		"read-only in a later profile":    {volumeDevice, func(s *sim) { s.Desired.App.Profiles = append(s.Desired.App.Profiles, "reads") }, ""},
		"read-only in an earlier profile": {volumeDevice, func(s *sim) { s.Desired.App.Profiles = []string{"reads", "default", "data"} }, "the volume precious"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.device(tc.device)
				s.Desired.App.Devices = nil
				s.Desired.App.Profiles = []string{"default", "data"}
				for profile, device := range map[string]map[string]string{"data": tc.device, "reads": readOnly(volumeDevice)} {
					must(t, s.Server.Client(t).CreateProfile(t.Context(), incus.Profile{Name: profile, Devices: map[string]map[string]string{"db": device}}))
				}
				tc.change(s)
				_, err := s.Create()
				if tc.error == "" && err != nil || tc.error != "" && (!errors.Is(err, inventory.ErrRefused) || !strings.Contains(err.Error(), tc.error)) {
					t.Errorf("want %q, got: %v", tc.error, err)
				}
			})
		})
	}
}

// TestDiskOfAProfileDoesNotBlockInPlaceUpdates updates an App in place after its profile got a writable disk.
func TestDiskOfAProfileDoesNotBlockInPlaceUpdates(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		profile, etag, err := s.Incus.GetProfile(t.Context(), "default")
		must(t, err)
		profile.Devices["db"] = folderDevice
		must(t, s.Server.Client(t).UpdateProfile(t.Context(), "default", *profile, etag))
		w := s.Desired
		w.App.Description = "as before"
		s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(w)))
	})
}
