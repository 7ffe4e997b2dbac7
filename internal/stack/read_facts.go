package stack

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// facts holds a Change together with everything that the read step found out about it. Its methods do no I/O.
type facts struct {
	builder  appBuilder // the change's appBuilder, updated with the new images and the unmounted volumes
	deployed deployed   // the stack as it is on the server now
	change   Change

	serverFingerprint string // the fingerprint of the server's certificate
	nodes             fleet.Fleet
	images            map[string]compose.Image // keyed by service name
	imageErrors       []error                  // one error for each image whose metadata could not be read
	services          map[string]serviceFacts
	composeKeys       map[string]string // maps the Incus name of a volume to its key in the Compose files
	movedFiles        movedFiles        // files that an earlier release kept in the instances, and that now move into volumes
	missingArchives   []string          // the archives in import_from that are missing on this machine
}

// serviceFacts holds the facts about one service.
type serviceFacts struct {
	current  *Service // the current state, without instances if the service is new
	database database
}

// upgrades returns the major upgrades of PostgreSQL that the change performs.
func (f facts) upgrades() (all []upgrade) {
	for _, s := range f.change.remainingServices() {
		if u := f.services[s.Name].database.upgrade; u != nil {
			all = append(all, *u)
		}
	}
	return all
}

// deployed is the stack as it currently exists on the server: its services, its volumes, and the history of the builds that have run on its data.
type deployed struct {
	services             Services
	volumes              map[string]volume.Stored     // keyed by Incus name; without the per-replica volumes
	dataHistory          retained.DataHistory         // also lists the per-replica volumes
	outsideHistory       *retained.OutsideHistory     // nil unless the stack has data outside its volumes
	copiedAtRestorePoint map[string]map[string]string // by volume and path: the digests of the copied files at the restore point to return to
}

// findVolume looks up a volume by its Incus name, among both the stack's volumes and the per-replica volumes.
func (d deployed) findVolume(name string) (volume.Stored, bool) {
	if stored, exists := d.volumes[name]; exists {
		return stored, true
	}
	if at := slices.IndexFunc(d.dataHistory.Volumes, func(v volume.Stored) bool { return v.Name == name }); at >= 0 {
		return d.dataHistory.Volumes[at], true
	}
	return volume.Stored{}, false
}

// otherReplicasVolumes returns the names of the volumes that a service's other replicas have in place of the named volume. It returns nil unless that
// is a per-replica volume.
func (d deployed) otherReplicasVolumes(name string) (names []string) {
	own, _ := d.findVolume(name)
	if own.Config[app.KeyReplica] == "" {
		return nil
	}

	for _, other := range d.dataHistory.Volumes {
		hasSameRole := other.Config[app.KeyApp] == own.Config[app.KeyApp] && other.Config[app.KeyVolume] == own.Config[app.KeyVolume]
		if hasSameRole && other.Name != name {
			names = append(names, other.Name)
		}
	}
	return names
}

// fileTreeOf returns the handle for reading files from the volume of a location.
func (d deployed) fileTreeOf(at location) incus.FileTree {
	stored, _ := d.findVolume(at.storageName())
	return incus.FileTree{Pool: stored.Pool, Volume: stored.Name, Member: stored.Node}
}

// isMounted reports whether an existing service mounts the named volume.
func (d deployed) isMounted(name string) bool {
	return slices.ContainsFunc(d.services.Sorted(), func(s *Service) bool { return slices.Contains(s.Volumes, name) })
}

// isUnfinishedImport reports whether the volume only contains what import_from copied during an update that then failed. An update that succeeds removes
// the tag app.KeyImporting.
func (d deployed) isUnfinishedImport(stored volume.Stored) bool {
	return stored.Config[app.KeyImporting] != "" && !d.isMounted(stored.Name)
}

// hasAdoptedFolder reports whether the volume has replaced a folder on the server (adopt_folders). The tag app.KeyAdopted holds that folder's path, and the
// volume is named after it. The name is checked because a copy of such a volume has the same tags.
func (d deployed) hasAdoptedFolder(stored volume.Stored) bool {
	isOriginal := slices.Contains(compose.KeysOf(stored.Config[app.KeyAdopted]), strings.TrimPrefix(stored.Name, stored.Config[app.KeyStack]+"-"))
	return isOriginal && !d.isUnfinishedImport(stored)
}

// writableServerFolders returns the server folders that the existing services can write to.
func (d deployed) writableServerFolders() (all []string) {
	for _, s := range d.services.Sorted() {
		if s.record == nil { // the configuration with which the service was deployed is unknown
			continue
		}
		for _, mount := range mountsOf(s.record.Config.load().App) {
			if mount.isServerFolder() && !mount.volume.ReadOnly {
				all = append(all, mount.folder)
			}
		}
	}
	return all
}

// copiedDigests returns the digests of the local files that earlier applies have copied into the named volume, keyed by path. If the change returns to a
// restore point, it returns the digests as of that point.
func (d deployed) copiedDigests(name string) (copied map[string]string) {
	stored, exists := d.volumes[name]
	if !exists {
		return nil
	}
	if atRestorePoint, hasRestorePoint := d.copiedAtRestorePoint[name]; hasRestorePoint {
		return atRestorePoint
	}

	_ = json.Unmarshal([]byte(stored.Config[app.KeyCopied]), &copied) // without the tag, nothing was copied
	for _, other := range d.services.Sorted() {
		if other.record != nil && other.record.CopiedDigests[name] != nil { // the record is stored on the service's instances
			copied = other.record.CopiedDigests[name] // prefer the record: the tag is written later and is not rolled back
		}
	}
	return copied
}

// readCopiedAt returns the value for d.copiedAtRestorePoint: the digests of the copied files in each volume at the given restore point. It reads them from
// the tags of the volume snapshots that are named after that point.
func (d deployed) readCopiedAt(ctx context.Context, server rollout.Incus, point string) (map[string]map[string]string, error) {
	all := map[string]map[string]string{}
	for name, stored := range d.volumes {
		if d.copiedDigests(name) == nil {
			continue
		}

		snapshots, err := server.UseTarget(stored.Node).GetStoragePoolVolumeSnapshots(ctx, stored.Pool, name)
		if err != nil {
			return nil, err
		}
		for _, one := range snapshots {
			if then := map[string]string{}; one.Name == point && json.Unmarshal([]byte(one.Config[app.KeyCopied]), &then) == nil {
				all[name] = then
			}
		}
	}
	return all, nil
}
