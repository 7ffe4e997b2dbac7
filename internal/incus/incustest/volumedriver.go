package incustest

import (
	"net/http"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file simulates the behaviour of volumes and their snapshots that depends on the storage driver or on the release of Incus.

var (
	// blockDrivers keep each volume on a block device. Only one cluster member at a time can attach it.
	blockDrivers = []string{"ceph", "linstor", "lvm", "lvmcluster", "truenas"}
	// latestOnlyDrivers restore only the latest snapshot of a volume.
	latestOnlyDrivers = []string{"linstor", "truenas", "zfs"}
)

// driverOf returns the driver of a volume's pool. The caller holds the lock.
func (s *Server) driverOf(v *volume) string {
	return s.pools[slices.IndexFunc(s.pools, func(p incus.StoragePool) bool { return p.Name == v.pool })].Driver
}

// attachedElsewhere reports whether v can only be attached on one member, and an instance on a different member than i already uses it. A stopped instance
// counts too. The caller holds the lock.
func (s *Server) attachedElsewhere(v *volume, i *instance) bool {
	return slices.Contains(blockDrivers, s.driverOf(v)) && slices.ContainsFunc(s.usersOf(v), func(user *instance) bool { return user.Location != i.Location })
}

// checkNameLength rejects volume and snapshot names that are too long for Incus 6.16 and later. The caller holds the lock.
func (s *Server) checkNameLength(name string) error {
	if len(name) > 64 && s.version != "6.0.4" {
		return fail(http.StatusBadRequest, "Invalid storage volume name: Maximum name length is 64 characters")
	}
	return nil
}

// exceedsRefQuota reports whether content is larger than the refquota of a ZFS volume with the given configuration.
func exceedsRefQuota(content string, config map[string]string) bool {
	size, _ := bytesOf(config["size"])
	return config["zfs.use_refquota"] == "true" && size > 0 && size < int64(len(content))
}

// checkRefQuota returns the error of ZFS if config would shrink the volume below its used space.
func (v *volume) checkRefQuota(config map[string]string) error {
	if !exceedsRefQuota(v.content, config) {
		return nil
	}
	return refuse("Failed to run: zfs set refquota=%s: exit status 1 (cannot set property for '%s': size is less than current used or reserved space)",
		config["size"], v.Name)
}

// SetVersion changes the release of Incus that the server reports, as an upgrade does.
func (s *Server) SetVersion(version string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version = version
}

// TakeForeignSnapshot simulates a ZFS snapshot that is taken without Incus, as sanoid and zrepl do. The API doesn't show it.
func (s *Server) TakeForeignSnapshot(pool, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.volumes {
		if v.pool == pool && v.Name == name {
			v.foreign = true
			for n := range v.snapshots {
				v.snapshots[n].beforeForeign = true
			}
		}
	}
}

// WithForeignSnapshot returns the names of the volumes that have a snapshot taken by TakeForeignSnapshot.
func (s *Server) WithForeignSnapshot() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for _, v := range s.volumes {
		if v.foreign {
			names = append(names, v.Name)
		}
	}
	return names
}

// ExpireSnapshots deletes all volume snapshots that have an expiry date, as Incus does when the date has passed.
func (s *Server) ExpireSnapshots() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.volumes {
		v.snapshots = slices.DeleteFunc(v.snapshots, func(one volumeSnapshot) bool { return !one.ExpiresAt.IsZero() })
	}
}

// expiry returns when a new snapshot expires. For simplicity, any value of snapshots.expiry means one day.
func (v *volume) expiry(requested *time.Time) time.Time {
	switch {
	case requested != nil:
		return *requested
	case v.Config["snapshots.expiry"] != "":
		return time.Now().Add(24 * time.Hour)
	}
	return time.Time{}
}

func (s *Server) patchVolumeSnapshot(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, at, err := s.volumeSnapshotOf(r)
	if err != nil {
		return nil, err
	}
	return empty(), read(r, &v.snapshots[at].StorageVolumeSnapshot)
}
