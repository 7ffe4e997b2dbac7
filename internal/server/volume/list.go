package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// The titles of warnings.
const (
	leftBehind = "Volumes not deleted"
	// Kept is the title of warnings about volumes that are not deleted with their App or replica.
	Kept = "Volumes kept"
)

// Stored is a volume on the server, with its location.
type Stored struct {
	incus.StorageVolume
	inventory.Location
}

// volumeKey identifies the replica and the configured volume that a stored volume belongs to.
type volumeKey struct{ replica, volume string }

func (v Stored) key() volumeKey { return volumeKey{v.Config[app.KeyReplica], v.Config[app.KeyVolume]} }

func (v Stored) isLog() bool { return v.Config[app.KeyLog] != "" }

// List returns the App's volumes in all pools, without its logs.
func (s *Store) List(ctx context.Context) ([]Stored, error) {
	all, err := s.listAmong(ctx, NamesOf(s.App))
	return slices.DeleteFunc(all, Stored.isLog), err
}

func (s *Store) listWithLogs(ctx context.Context) ([]Stored, error) {
	return s.listAmong(ctx, func(name string) bool { return NamesOf(s.App)(name) || strings.HasPrefix(name, s.App+".") })
}

func (s *Store) listAmong(ctx context.Context, mayBeOurs incus.Names) ([]Stored, error) {
	pools, err := fleet.Pools(ctx, s.Incus, s.KnownPools...)
	if err != nil {
		return nil, err
	}

	var all []Stored
	for _, pool := range pools {
		volumes, err := s.Incus.GetStoragePoolVolumes(ctx, pool.Name, mayBeOurs)
		if errors.Is(err, incus.ErrNotFound) {
			continue // the pool was deleted after it was listed
		}
		if err != nil {
			return nil, fmt.Errorf("could not list the volumes of pool %q: %w", pool.Name, err)
		}
		for _, v := range volumes {
			if v.Config[app.KeyApp] != s.App {
				continue
			}
			if err := app.CheckFormatTag("volume "+v.Name, v.Config); err != nil {
				return nil, err
			}
			v.Config = app.InCurrentFormat(v.Config)
			all = append(all, Stored{v, placeOf(pool.Name, v.Location)})
		}
	}
	return s.withoutShadows(ctx, all)
}

// split separates the volumes that hold the App's live data from leftovers. A leftover is an incomplete copy, an unpromoted copy whose
// source still exists, or the source of a promoted copy.
func split(all []Stored) (data, rest []Stored) {
	another := func(v Stored, matches func(other Stored) bool) bool {
		return slices.ContainsFunc(all, func(other Stored) bool {
			return other.key() == v.key() && (other.Name != v.Name || other.Location != v.Location) && matches(other)
		})
	}
	for _, v := range all {
		var obsolete bool
		switch copyOf, phase := v.Config[app.KeyCopyOf], app.Phase(v.Config[app.KeyPhase]); {
		case copyOf != "" && phase == app.Copying:
			obsolete = true
		case copyOf != "" && phase == app.Candidate:
			obsolete = another(v, func(o Stored) bool { return tag(o.Location) == copyOf && o.Config[app.KeyPhase] != string(app.Copying) })
		default:
			obsolete = another(v, func(o Stored) bool {
				return o.Config[app.KeyCopyOf] == tag(v.Location) && o.Config[app.KeyPhase] == string(app.Active) && o.Name == v.Name
			})
		}
		if obsolete {
			rest = append(rest, v)
		} else {
			data = append(data, v)
		}
	}
	return data, rest
}

// Data returns where each of the replica's unshared volumes is stored, keyed by configured name. A volume can have several locations,
// because the same name can exist in several pools or on several nodes.
func (s *Set) Data(ctx context.Context) (map[string][]inventory.Location, error) {
	own := s.Unshared()
	if len(own) == 0 {
		return nil, nil
	}
	all, err := s.store.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not find the data of replica %q: %w", s.Key, err)
	}
	data, _ := split(all)
	found := map[string][]inventory.Location{}
	for _, v := range own {
		if v.Want.Existing != "" {
			if found[v.Want.Name], err = s.store.findExisting(ctx, v); err != nil {
				return nil, err
			}
			continue
		}
		for _, have := range data {
			if have.Name == v.Name && s.store.owns(&have.StorageVolume, v) {
				found[v.Want.Name] = append(found[v.Want.Name], have.Location)
			}
		}
	}
	return found, nil
}

// findExisting returns the locations of a volume configured with `existing`. In a local pool, several nodes can have a volume of that name.
func (s *Store) findExisting(ctx context.Context, v Volume) ([]inventory.Location, error) {
	all, err := s.Incus.GetStoragePoolVolumes(ctx, v.Pool, incus.Named(v.Name))
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return nil, fmt.Errorf("could not find volume %s in pool %q: %w", v.Name, v.Pool, err)
	}
	var places []inventory.Location
	for _, one := range all {
		places = append(places, placeOf(v.Pool, one.Location))
	}
	return places, nil
}

// placeOf converts a volume's pool and location to a Location. Incus may report "none" instead of a node.
func placeOf(pool, location string) inventory.Location {
	if location == "none" {
		location = ""
	}
	return inventory.Location{Pool: pool, Node: location}
}

// Orphans returns the names of unattached volumes that should have been deleted with the App (retain = false).
func (s *Store) Orphans(ctx context.Context) ([]string, error) {
	all, err := s.listWithLogs(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not find the volumes left by App %q: %w", s.App, err)
	}
	var names []string
	for _, v := range all {
		if v.isDoomed() && len(v.UsedBy) == 0 {
			names = append(names, v.Name)
		}
	}
	return names, nil
}

// isDoomed reports whether a destroy deletes a volume with data. It goes by the tag, because the volume may no longer be in the configuration.
func (v Stored) isDoomed() bool { return v.Config[app.KeyRetain] == "false" }

// ToDelete returns the sorted names of the volumes whose data DeleteAll would delete.
func (s *Store) ToDelete(ctx context.Context) (names []string, err error) {
	all, err := s.List(ctx)
	data, _ := split(all)
	for _, v := range data {
		if v.isDoomed() {
			names = append(names, v.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// DeleteAll deletes the volumes of a deleted App, apart from data that the user wants to keep. It warns of that data unless it has a heir.
func (s *Store) DeleteAll(ctx context.Context, hasHeir bool) error {
	all, err := s.listWithLogs(ctx)
	if err != nil {
		return err
	}
	data, rest := split(all)
	for _, v := range data {
		if v.isDoomed() {
			rest = append(rest, v)
			continue
		}
		if hasHeir {
			continue
		}
		s.Warn(Kept, "volume %s in %s was kept with its data. A new resource with name = %q will use it again. "+
			"To delete it, run `incus storage volume delete %s %s`. To have volumes deleted when their App is destroyed, set retain = false.",
			v.Name, v.Location, s.App, v.Pool, v.Name)
	}
	for _, v := range rest {
		if err := s.deleteCopy(ctx, v.Location, &v.StorageVolume); err != nil {
			return fmt.Errorf("could not delete volume %s in %s: %w", v.Name, v.Location, err)
		}
	}
	return nil
}

// SettleCopies records on each copied volume whether it holds the live data. Call it before deleting the instances, because only their
// mounts show which volume is live.
func (s *Store) SettleCopies(ctx context.Context, a inventory.App) error {
	if !slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool { return len(i.Mounts) > 0 }) {
		return nil
	}
	all, err := s.List(ctx)
	if err != nil {
		return err
	}
	for _, v := range all {
		replica := a.Replicas[v.Config[app.KeyReplica]]
		if v.Config[app.KeyCopyOf] == "" || v.Config[app.KeyPhase] == string(app.Copying) || replica == nil || replica.Active == nil {
			continue
		}
		phase := app.Candidate
		for device, mounted := range replica.Active.Mounts {
			if mounted.Volume == v.Name && replica.Active.LocationOf(device) == v.Location {
				phase = app.Active
			}
		}
		if err := s.setPhase(ctx, s.at(v.Location), v.Pool, v.Name, phase); err != nil {
			return err
		}
	}
	return nil
}
