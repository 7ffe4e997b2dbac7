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

// facts holds a change, with all that was read for it. Its methods do no I/O.
type facts struct {
	resolved blueprint // the blueprint of the change, completed from the new images and the kept volumes
	deployed deployed
	change   Change

	certificate     string // the fingerprint of the server's certificate
	nodes           fleet.Fleet
	images          map[string]compose.Image // by service
	unread          []error                  // images whose configuration is unknown
	services        map[string]serviceFacts
	written         map[string]string // the key that a volume has in the files, by its name
	moved           movedFiles
	missingArchives []string // the values of import_from that this machine lacks
}

type serviceFacts struct {
	now      *Service // it has no instance if it is new
	database database
}

func (f facts) upgrades() (all []upgrade) {
	for _, s := range f.change.staying() {
		if u := f.services[s.Name].database.upgrade; u != nil {
			all = append(all, *u)
		}
	}
	return all
}

// deployed holds the instances, the volumes and the history of a stack on the server.
type deployed struct {
	now        Services
	volumes    map[string]volume.Stored
	past       rollout.DataHistory
	outside    *rollout.OutsideHistory      // nil unless it has data outside its volumes
	copiedThen map[string]map[string]string // see readCopiedAt
}

// stored returns a volume of the stack, or the own volume of a replica.
func (p deployed) stored(name string) (volume.Stored, bool) {
	if have, exists := p.volumes[name]; exists {
		return have, true
	}
	if at := slices.IndexFunc(p.past.Volumes, func(v volume.Stored) bool { return v.Name == name }); at >= 0 {
		return p.past.Volumes[at], true
	}
	return volume.Stored{}, false
}

func (p deployed) treeOf(at location) incus.FileTree {
	have, _ := p.stored(at.holder())
	return incus.FileTree{Pool: have.Pool, Volume: have.Name, Member: have.Node}
}

// isMounted reports whether a present service mounts a volume.
func (p deployed) isMounted(name string) bool {
	return slices.ContainsFunc(p.now.Sorted(), func(s *Service) bool { return slices.Contains(s.Volumes, name) })
}

// isUnfinished reports whether a volume has only what the import of a failed update has left.
func (p deployed) isUnfinished(have volume.Stored) bool {
	return have.Config[app.KeyImporting] != "" && !p.isMounted(have.Name)
}

// hasAdopted reports whether a volume has taken the place of a folder. A copy of it has the same tags, but another name.
func (p deployed) hasAdopted(have volume.Stored) bool {
	isOriginal := have.Name == have.Config[app.KeyStack]+"-"+compose.VolumeKey(have.Config[app.KeyAdopted])
	return isOriginal && !p.isUnfinished(have)
}

// writtenFolders returns the folders of the server to which the present services can write.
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

// copiedTo returns the digests of the files that a volume has got.
func (p deployed) copiedTo(name string) (copied map[string]string) {
	have, exists := p.volumes[name]
	if !exists {
		return nil
	}
	if then, returns := p.copiedThen[name]; returns {
		return then
	}

	_ = json.Unmarshal([]byte(have.Config[app.KeyCopied]), &copied) // without the tag, nothing was copied
	for _, other := range p.now.Sorted() {
		if other.record != nil && other.record.Copied[name] != nil {
			copied = other.record.Copied[name] // the tag is written later, and is not rolled back
		}
	}
	return copied
}

// readCopiedAt returns the digests of the files that each volume had got at a restore point.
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
