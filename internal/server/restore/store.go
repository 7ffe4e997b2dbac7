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

// Types finds App types.
type Types interface {
	Get(name string) (renderer.Renderer, error)
}

// Store has the restore points of a project.
type Store struct {
	Incus     Incus
	Reader    inventory.Reader
	Types     Types
	Instances *instance.Client
	Volumes   *volume.Store // of any App; it also has the clock, the log and the warnings
}

// listing reads the volumes of each App once.
type listing struct {
	volumes *volume.Store
	read    map[family][]volume.Stored
}

// family is the volumes of a pool that volume.NamesOf selects for a holder.
type family struct{ pool, holder string }

// familyOf returns the family that has a volume and its spares.
func familyOf(v Volume) family {
	if volume.NamesOf(v.App)(v.Name) {
		return family{v.Pool, v.App}
	}
	return family{v.Pool, v.Name}
}

func (s *Store) newListing() *listing { return &listing{s.Volumes, map[family][]volume.Stored{}} }

// holders returns a volume and its spares, as far as they exist. A volume without a node may be on any node.
func (l *listing) holders(ctx context.Context, v Volume) ([]volume.Stored, error) {
	of := familyOf(v)
	all, listed := l.read[of]
	if !listed {
		var err error
		if all, err = l.volumes.InPool(ctx, of.pool, volume.NamesOf(of.holder)); err != nil {
			return nil, err
		}
		l.read[of] = all
	}
	return slices.DeleteFunc(slices.Clone(all), func(have volume.Stored) bool {
		return (have.Name != v.Name && !have.SpareOf(v.Name)) || (v.Node != "" && have.Node != v.Node)
	}), nil
}

// replaced returns the volumes that a major upgrade has left of a volume's App. It needs an earlier call of holders.
func (l *listing) replaced(v Volume) []Volume {
	var all []Volume
	for _, have := range l.read[familyOf(v)] {
		if have.Config[app.KeyApp] == v.App && have.Config[app.KeyReplacedAt] != "" && have.Node == v.Node {
			all = append(all, Volume{App: v.App, Name: have.Name, Pool: have.Pool, Node: have.Node})
		}
	}
	return all
}

// find returns a volume as the server has it; nil if it doesn't exist.
func (l *listing) find(ctx context.Context, v Volume) (*volume.Stored, error) {
	all, err := l.holders(ctx, v)
	if at := slices.IndexFunc(all, func(have volume.Stored) bool { return have.Name == v.Name }); at >= 0 {
		return &all[at], nil
	}
	return nil, err
}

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
	a, err := reader.Read(ctx, name, inventory.App{})
	if err != nil {
		return a, fmt.Errorf("could not read App %q: %w", name, err)
	}
	return a, nil
}
