package incustest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// snapshot returns the index of a snapshot, or -1.
func (v *volume) snapshot(name string) int {
	return slices.IndexFunc(v.snapshots, func(s volumeSnapshot) bool { return s.Name == name })
}

// show returns a snapshot as the API shows it, with the volume's name as prefix.
func (v *volume) show(snapshot volumeSnapshot) incus.StorageVolumeSnapshot {
	out := snapshot.StorageVolumeSnapshot
	out.Name, out.Config = v.Name+"/"+snapshot.Name, maps.Clone(snapshot.Config)
	return out
}

func (s *Server) listVolumeSnapshots(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, err := s.placeOf(r)
	if err != nil {
		return nil, err
	}
	v, err := s.volumeAt(at, r.PathValue("volume"))
	shown := []incus.StorageVolumeSnapshot{}
	if err != nil && (at.target == "" || len(s.volumesAt(at, r.PathValue("volume"))) > 0) {
		return nil, err
	}
	if err == nil { // the list is empty if the target doesn't have the volume
		for _, snapshot := range v.snapshots {
			shown = append(shown, v.show(snapshot))
		}
	}
	return list(r, shown, func(one incus.StorageVolumeSnapshot) string {
		return strings.Replace(volumeURL(at.pool.Name, one.Name), "/"+r.PathValue("volume")+"/", "/"+r.PathValue("volume")+"/snapshots/", 1)
	}), nil
}

// volumeSnapshotOf returns the volume in a request's path and the index of the snapshot. The caller holds the lock.
func (s *Server) volumeSnapshotOf(r *http.Request) (*volume, int, error) {
	v, err := s.volumeOf(r)
	if err != nil {
		return nil, 0, err
	}
	at := v.snapshot(r.PathValue("snapshot"))
	if at < 0 {
		return nil, 0, fail(http.StatusNotFound, "Storage pool volume not found")
	}
	return v, at, nil
}

func (s *Server) getVolumeSnapshot(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, at, err := s.volumeSnapshotOf(r)
	if err != nil {
		return nil, err
	}
	return object(v.show(v.snapshots[at])), nil
}

func (s *Server) postVolumeSnapshot(r *http.Request) (reply, error) {
	var post struct {
		Name      string     `json:"name"`
		ExpiresAt *time.Time `json:"expires_at"`
	}
	if err := read(r, &post); err != nil {
		return nil, err
	}
	s.mu.Lock()
	v, err := s.volumeOf(r)
	if err == nil {
		err = cmp.Or(s.checkSnapshots(v.Project), s.checkNameLength(post.Name))
	}
	switch {
	case err != nil:
	case strings.Contains(post.Name, "/"):
		err = fail(http.StatusBadRequest, `Storage name cannot contain "/"`)
	case v.snapshot(post.Name) >= 0:
		err = fail(http.StatusConflict, fmt.Sprintf("Snapshot %q already in use", post.Name))
	}
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return s.run(r, "Creating storage volume snapshot", "", func() (any, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		v, err := s.volumeOf(r)
		if err != nil {
			return nil, err
		}
		name := post.Name
		for n := 0; name == ""; n++ {
			if candidate := fmt.Sprintf("snap%d", n); v.snapshot(candidate) < 0 {
				name = candidate
			}
		}
		v.snapshots = append(v.snapshots, volumeSnapshot{
			StorageVolumeSnapshot: incus.StorageVolumeSnapshot{
				Name: name, Config: maps.Clone(v.Config), CreatedAt: time.Now(), ExpiresAt: v.expiry(post.ExpiresAt),
			},
			content: v.content, files: v.files.clone(),
		})
		return nil, nil
	}), nil
}

func (s *Server) deleteVolumeSnapshot(r *http.Request) (reply, error) {
	s.mu.Lock()
	_, _, err := s.volumeSnapshotOf(r)
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return s.run(r, "Deleting storage volume snapshot", "", func() (any, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		v, at, err := s.volumeSnapshotOf(r)
		if err != nil {
			return nil, err
		}
		v.snapshots = slices.Delete(v.snapshots, at, at+1)
		return nil, nil
	}), nil
}

// restoreVolume restores the content of a snapshot. The caller holds the lock.
func (s *Server) restoreVolume(v *volume, name string) error {
	if s.usedWhileRunning(v) {
		return fail(http.StatusInternalServerError, "Cannot restore custom volume used by running instances")
	}
	at := v.snapshot(name)
	if at < 0 {
		return refuse("Failed to run: btrfs subvolume snapshot /%s/%s /%s: exit status 1 (ERROR: Could not statfs: No such file or directory)", v.Name, name, v.Name)
	}
	if v.snapshots[at].beforeForeign {
		return refuse("Snapshot %q cannot be restored due to subsequent internal snapshot(s) (from a copy)", name)
	}
	if driver := s.driverOf(v); slices.Contains(latestOnlyDrivers, driver) && at < len(v.snapshots)-1 {
		return refuse("Snapshot %q cannot be restored due to subsequent snapshot(s). Set %s.remove_snapshots to override", name, driver)
	}
	if exceedsRefQuota(v.snapshots[at].content, v.Config) {
		return refuse("Failed to run: zfs rollback %s@snapshot-%s: exit status 1 (cannot rollback '%[1]s': out of space)", v.Name, name)
	}
	v.content, v.files = v.snapshots[at].content, v.snapshots[at].files.clone()
	return nil
}

func (s *Server) renameVolumeSnapshot(r *http.Request) (reply, error) {
	var post struct {
		Name string `json:"name"`
	}
	if err := read(r, &post); err != nil {
		return nil, err
	}
	return s.run(r, "Renaming storage volume snapshot", "", func() (any, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		v, at, err := s.volumeSnapshotOf(r)
		if err != nil {
			return nil, err
		}
		if v.snapshot(post.Name) >= 0 {
			return nil, refuse("Snapshot %q already exists", post.Name)
		}
		v.snapshots[at].Name = post.Name
		return nil, nil
	}), nil
}
