package stack

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// facts holds a Change together with everything that the read step found out about it. Its methods do no I/O.
type facts struct {
	resolved appBuilder // the change's appBuilder, updated with the new images and the unmounted volumes
	deployed deployed
	change   Change

	certificate     string // the fingerprint of the server's certificate
	nodes           fleet.Fleet
	images          map[string]compose.Image // keyed by service name
	imageErrors     []error                  // one error for each image whose metadata could not be read
	services        map[string]serviceFacts
	composeKeys     map[string]string // maps the Incus name of a volume to its key in the Compose files
	moved           movedFiles
	missingArchives []string // the archives in import_from that are missing on this machine
}

// serviceFacts holds the facts about one service.
type serviceFacts struct {
	now      *Service // the current state, without instances if the service is new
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
	now                  Services
	volumes              map[string]volume.Stored
	past                 rollout.DataHistory
	outside              *rollout.OutsideHistory      // nil unless the stack has data outside its volumes
	copiedAtRestorePoint map[string]map[string]string // see readCopiedAt
}

// stored looks up a volume by its Incus name, among both the stack's volumes and the per-replica volumes.
func (p deployed) stored(name string) (volume.Stored, bool) {
	if have, exists := p.volumes[name]; exists {
		return have, true
	}
	if at := slices.IndexFunc(p.past.Volumes, func(v volume.Stored) bool { return v.Name == name }); at >= 0 {
		return p.past.Volumes[at], true
	}
	return volume.Stored{}, false
}

// treeOf returns the handle for reading files from the volume of a location.
func (p deployed) treeOf(at location) incus.FileTree {
	have, _ := p.stored(at.storageName())
	return incus.FileTree{Pool: have.Pool, Volume: have.Name, Member: have.Node}
}

// isMounted reports whether an existing service mounts the named volume.
func (p deployed) isMounted(name string) bool {
	return slices.ContainsFunc(p.now.Sorted(), func(s *Service) bool { return slices.Contains(s.Volumes, name) })
}

// isUnfinished reports whether the volume only contains what an import copied during an update that then failed.
func (p deployed) isUnfinished(have volume.Stored) bool {
	return have.Config[app.KeyImporting] != "" && !p.isMounted(have.Name)
}

// hasAdopted reports whether the volume has replaced a server folder. The name is checked too, because a copy of such a volume has the same tags.
func (p deployed) hasAdopted(have volume.Stored) bool {
	isOriginal := have.Name == have.Config[app.KeyStack]+"-"+compose.VolumeKey(have.Config[app.KeyAdopted])
	return isOriginal && !p.isUnfinished(have)
}

// writtenFolders returns the server folders that the existing services can write to.
func (p deployed) writtenFolders() (all []string) {
	for _, s := range p.now.Sorted() {
		if s.record == nil {
			continue
		}
		for _, top := range mountsOf(s.record.Config.load().App) {
			if top.onServer() && !top.volume.ReadOnly {
				all = append(all, top.folder)
			}
		}
	}
	return all
}

// copiedTo returns the digests of the local files that earlier applies have copied into the named volume, keyed by path. If the change returns to a
// restore point, it returns the digests as of that point.
func (p deployed) copiedTo(name string) (copied map[string]string) {
	have, exists := p.volumes[name]
	if !exists {
		return nil
	}
	if then, returns := p.copiedAtRestorePoint[name]; returns {
		return then
	}

	_ = json.Unmarshal([]byte(have.Config[app.KeyCopied]), &copied) // without the tag, nothing was copied
	for _, other := range p.now.Sorted() {
		if other.record != nil && other.record.Copied[name] != nil {
			copied = other.record.Copied[name] // prefer the record: the tag is written later and is not rolled back
		}
	}
	return copied
}

// readCopiedAt returns the result that copiedTo had for each volume at the given restore point. It reads the tags of the volume snapshots.
func (p deployed) readCopiedAt(ctx context.Context, server rollout.Incus, point string) (map[string]map[string]string, error) {
	all := map[string]map[string]string{}
	for name, have := range p.volumes {
		if p.copiedTo(name) == nil {
			continue
		}

		snapshots, err := server.UseTarget(have.Node).GetStoragePoolVolumeSnapshots(ctx, have.Pool, name)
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
