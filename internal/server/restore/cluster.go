package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// A restore point of a cluster consists of whole volumes, and not of snapshots: a member's volume is deleted with its instance, so a snapshot
// would not outlast the next update. Each volume has the record in app.KeyPoint. Only the user deletes them.

// clusterRecord is the value of app.KeyPoint. Its JSON names are part of app.Format.
type clusterRecord struct {
	Name string `json:"name"`
	Point
}

// SeedTag returns the value of app.KeyPoint for the volumes of a restore point.
func (p Point) SeedTag() string {
	p.Format = app.Format
	text, _ := json.Marshal(clusterRecord{p.Name, p}) // can't fail for strings, numbers and the present time
	return string(text)
}

// SeedOf returns the owner and the name of the restore point of a cluster to which a volume belongs. Both are empty for any other volume.
func SeedOf(config map[string]string) (owner, name string) {
	var record clusterRecord
	_ = json.Unmarshal([]byte(config[app.KeyPoint]), &record)
	return record.Owner, record.Name
}

// Seeds returns the volumes of a restore point of a cluster; none for any other restore point.
func (p Point) Seeds() []volume.Stored { return p.seeds }

// OfCluster returns the restore points of an App's cluster, newest first.
func (s *Store) OfCluster(ctx context.Context, name string) (all []Point, err error) {
	seeds, err := s.Volumes.Where(ctx, nil, volume.NamesOf(name), func(v volume.Stored) bool { return v.Config[app.KeyPoint] != "" })
	if err != nil {
		return nil, err
	}

	for _, v := range seeds {
		var record clusterRecord
		if json.Unmarshal([]byte(v.Config[app.KeyPoint]), &record) != nil || record.Owner != name {
			continue
		}
		if err := app.CheckFormat("volume "+v.Name, record.Format); err != nil {
			return nil, err
		}

		record.Point.Name = record.Name
		if named(all, record.Name) == nil {
			all = append(all, record.Point)
		}
		p := named(all, record.Name)
		p.seeds = append(p.seeds, v)
	}
	slices.SortFunc(all, func(a, b Point) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(b.Name, a.Name)) })
	return all, nil
}

// Reformation describes the return of a cluster; see plan.Plan.Reforms.
type Reformation struct {
	Target *Point // nil if it doesn't exist
	Undo   string // name of the restore point that the old cluster becomes

	all []Point
}

// ReadReformation changes nothing.
func (s *Store) ReadReformation(ctx context.Context, c PlannedApp) (Reformation, error) {
	all, err := s.OfCluster(ctx, c.Want.App.Name)
	return Reformation{Target: named(all, c.Plan.RestorePoint), Undo: nextName(c, all), all: all}, err
}

// SetAside makes the volumes of a stopped cluster a restore point. next are the members that have taken its place. It can be repeated.
func (s *Store) SetAside(ctx context.Context, name string, old *inventory.Instance, next []*inventory.Instance) error {
	volumes, err := s.Volumes.OfMembers(ctx)
	if err != nil {
		return err
	}
	volumes = slices.DeleteFunc(volumes, func(v volume.Stored) bool {
		return slices.ContainsFunc(next, func(i *inventory.Instance) bool { return i.VolumeAt(v.Config[app.KeyVolume]) == v.Name })
	})

	all, err := s.OfCluster(ctx, old.Tags.App)
	if err != nil {
		return err
	}
	p := named(all, name) // from an interrupted call
	if p == nil {
		then := App{Name: old.Tags.App, Generation: old.Tags.Generation, Version: old.Tags.Version, Image: app.BackupOf(old.Config).Image}
		p = &Point{Name: name, Owner: then.Name, Reason: Return, Time: s.Volumes.Clock.Now().UTC(), Joint: true, Apps: []App{then}}
		for _, v := range volumes {
			p.Volumes = append(p.Volumes, Volume{App: then.Name, Name: v.Name, Pool: v.Pool, Node: v.Node})
		}
	}

	for _, v := range volumes {
		if err := s.Volumes.MakeSeed(ctx, v, p.SeedTag()); err != nil {
			return fmt.Errorf("could not add volume %s to restore point %s: %w", v.Name, name, err)
		}
	}
	return nil
}

// FreeNames renames the volumes of SetAside, once their instances are deleted. It returns the restore point; nil if it has no volumes.
func (s *Store) FreeNames(ctx context.Context, owner, name string) (*Point, error) {
	all, err := s.OfCluster(ctx, owner)
	p := named(all, name)
	if p == nil {
		return nil, err
	}

	for _, v := range p.seeds {
		if err := s.Volumes.RenameSeed(ctx, v, p.Time); err != nil {
			return nil, fmt.Errorf("could not rename volume %s: %w", v.Name, err)
		}
	}
	return p, nil
}
