package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Incus is the part of Incus's API that this package uses itself.
type Incus interface {
	UseTarget(member string) *incus.Client
}

// anyNode is the argument of UseTarget for a request that isn't directed at a particular node.
const anyNode = ""

// Types looks up the renderer of an App type by its name.
type Types interface {
	Get(name string) (renderer.Renderer, error)
}

// Store manages the restore points of an Incus project.
type Store struct {
	Incus     Incus
	Reader    inventory.Reader
	Types     Types
	Instances *instance.Client
	Volumes   *volume.Store // may have been made for any App; also provides the clock, the log and the warnings
}

// volumeCache caches volume lists for the duration of one operation, so that the volumes of each App are read only once.
type volumeCache struct {
	volumes *volume.Store
	byGroup map[volumeGroup][]volume.Stored
}

// volumeGroup is the key of a volumeCache. It selects the volumes in pool that are named after namePrefix, which is an App or a volume.
type volumeGroup struct{ pool, namePrefix string }

// groupOf returns the group that contains v and its spares, whose names begin with v's. The volumes that the provider creates for an App are named
// after the App, and so share its group. Any other volume, such as one configured with `existing` or a stack's volume, has a group of its own.
func groupOf(v Volume) volumeGroup {
	if volume.NamesOf(v.App)(v.Name) {
		return volumeGroup{v.Pool, v.App}
	}
	return volumeGroup{v.Pool, v.Name}
}

func (s *Store) newVolumeCache() *volumeCache {
	return &volumeCache{s.Volumes, map[volumeGroup][]volume.Stored{}}
}

// volumeAndSpares returns those of v and its spares that exist on the server. If v names no node, it returns matches on all nodes.
func (l *volumeCache) volumeAndSpares(ctx context.Context, v Volume) ([]volume.Stored, error) {
	group := groupOf(v)
	all, listed := l.byGroup[group]
	if !listed {
		var err error
		if all, err = l.volumes.InPool(ctx, group.pool, volume.NamesOf(group.namePrefix)); err != nil {
			return nil, err
		}
		l.byGroup[group] = all
	}

	return slices.DeleteFunc(slices.Clone(all), func(stored volume.Stored) bool {
		isUnrelated := stored.Name != v.Name && !stored.IsSpareOf(v.Name)
		isOnOtherNode := v.Node != "" && stored.Node != v.Node
		return isUnrelated || isOnOtherNode
	}), nil
}

// replacedByUpgrade returns the old volumes on v's node that the App used before a major upgrade switched it to new ones. It only reads the cache, so
// call volumeAndSpares for v first.
func (l *volumeCache) replacedByUpgrade(v Volume) []Volume {
	var all []Volume
	for _, have := range l.byGroup[groupOf(v)] {
		if have.Config[app.KeyApp] == v.App && have.Config[app.KeyReplacedAt] != "" && have.Node == v.Node {
			all = append(all, Volume{App: v.App, Name: have.Name, Pool: have.Pool, Node: have.Node})
		}
	}
	return all
}

// find returns v as it is stored on the server, or nil if it doesn't exist.
func (l *volumeCache) find(ctx context.Context, v Volume) (*volume.Stored, error) {
	all, err := l.volumeAndSpares(ctx, v)
	if at := slices.IndexFunc(all, func(have volume.Stored) bool { return have.Name == v.Name }); at >= 0 {
		return &all[at], nil
	}
	return nil, err
}

// snapshotsOf lists the snapshots of the named volume. A missing volume has none.
func (s *Store) snapshotsOf(ctx context.Context, at inventory.Location, name string) ([]incus.StorageVolumeSnapshot, error) {
	all, err := s.Incus.UseTarget(at.Node).GetStoragePoolVolumeSnapshots(ctx, at.Pool, name)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return nil, fmt.Errorf("could not list the snapshots of volume %s: %w", name, err)
	}
	return all, nil
}

// readApp reads an App without the addresses of its instances.
func (s *Store) readApp(ctx context.Context, name string) (inventory.App, error) {
	reader := s.Reader
	reader.States = inventory.NoStates
	a, err := reader.Read(ctx, name, inventory.App{}) // no earlier state from which to fill in instances on offline nodes
	if err != nil {
		return a, fmt.Errorf("could not read App %q: %w", name, err)
	}
	return a, nil
}
