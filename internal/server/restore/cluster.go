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

// This file manages the restore points of an App whose instances (members) form a cluster, such as a replicated database. It is not about Incus clusters.
// A member's volume is deleted with its instance, so a snapshot would not survive the next update. These restore points therefore consist of whole
// volumes, called seeds. Each seed carries the restore point's record, as JSON, in its app.KeyPoint tag. Only the user deletes these restore points.
//
// To return to such a restore point, a new cluster is formed on clones of the seeds. The old cluster's volumes then become a restore point too.

// clusterRecord is the value of app.KeyPoint. It adds the name, which the JSON form of a Point omits. Its JSON names are stored, and must not change.
type clusterRecord struct {
	Name string `json:"name"`
	Point
}

// SeedTag returns the value of app.KeyPoint for the seeds of the restore point.
func (p Point) SeedTag() string {
	p.Format = app.Format
	text, _ := json.Marshal(clusterRecord{p.Name, p}) // can't fail for strings, numbers and the present time
	return string(text)
}

// SeedOf returns the owner and the name of the restore point that a seed belongs to, given the volume's configuration. Both are empty if the volume
// is not a seed.
func SeedOf(config map[string]string) (owner, name string) {
	var record clusterRecord
	_ = json.Unmarshal([]byte(config[app.KeyPoint]), &record) // fails without the tag, and leaves record empty
	return record.Owner, record.Name
}

// Seeds returns the volumes of a cluster's restore point. It returns nil for a restore point that consists of snapshots.
func (p Point) Seeds() []volume.Stored { return p.seedVolumes }

// ClusterPoints returns the restore points of an App's cluster, newest first.
func (s *Store) ClusterPoints(ctx context.Context, name string) (all []Point, err error) {
	isSeed := func(v volume.Stored) bool { return v.Config[app.KeyPoint] != "" }
	seeds, err := s.Volumes.Where(ctx, nil, volume.NamesOf(name), isSeed)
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
		if findPoint(all, record.Name) == nil {
			all = append(all, record.Point)
		}
		p := findPoint(all, record.Name)
		p.seedVolumes = append(p.seedVolumes, v)
	}
	slices.SortFunc(all, func(a, b Point) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(b.Name, a.Name)) })
	return all, nil
}

// ClusterReturn describes the return of a cluster to a restore point, in which a new cluster replaces the old one.
type ClusterReturn struct {
	Target        *Point // the restore point to return to; nil if it doesn't exist
	UndoPointName string // name of the restore point that the old cluster becomes

	allPoints []Point // all restore points of the cluster
}

// ReadClusterReturn looks up the restore point that a cluster is to return to, and chooses the name under which its current data will be kept. It
// changes nothing on the server.
func (s *Store) ReadClusterReturn(ctx context.Context, c PlannedApp) (ClusterReturn, error) {
	all, err := s.ClusterPoints(ctx, c.Want.App.Name)
	return ClusterReturn{Target: findPoint(all, c.Plan.RestorePoint), UndoPointName: nextName(c, all), allPoints: all}, err
}

// SetAside turns the volumes of the stopped old cluster into a restore point with the given name. old is one of its members, and newMembers are those
// of the new cluster, whose volumes are left out. After an interruption, SetAside can be called again.
func (s *Store) SetAside(ctx context.Context, name string, old *inventory.Instance, newMembers []*inventory.Instance) error {
	volumes, err := s.Volumes.OfMembers(ctx)
	if err != nil {
		return err
	}
	volumes = slices.DeleteFunc(volumes, func(v volume.Stored) bool { // drop the volumes that a new member mounts
		return slices.ContainsFunc(newMembers, func(i *inventory.Instance) bool { return i.VolumeAt(v.Config[app.KeyVolume]) == v.Name })
	})

	all, err := s.ClusterPoints(ctx, old.Tags.App)
	if err != nil {
		return err
	}
	p := findPoint(all, name) // exists if an earlier call was interrupted
	if p == nil {
		image := app.BackupOf(old.Config).Image // the backup tag, if any, has the image name as the user wrote it
		recorded := App{Name: old.Tags.App, Generation: old.Tags.Generation, Version: old.Tags.Version, Image: image}
		p = &Point{Name: name, Owner: recorded.Name, Reason: Return, Time: s.Volumes.Clock.Now().UTC(), IsJoint: true, Apps: []App{recorded}}
		for _, v := range volumes {
			p.Volumes = append(p.Volumes, Volume{App: recorded.Name, Name: v.Name, Pool: v.Pool, Node: v.Node})
		}
	}

	for _, v := range volumes {
		if err := s.Volumes.MakeSeed(ctx, v, p.SeedTag()); err != nil {
			return fmt.Errorf("could not add volume %s to restore point %s: %w", v.Name, name, err)
		}
	}
	return nil
}

// FreeNames renames the volumes that SetAside has kept, so that their original names can be used again. Their instances must already be deleted. It
// returns the restore point, or nil if the restore point has no volumes.
func (s *Store) FreeNames(ctx context.Context, owner, name string) (*Point, error) {
	all, err := s.ClusterPoints(ctx, owner)
	p := findPoint(all, name)
	if p == nil {
		return nil, err
	}

	for _, v := range p.seedVolumes {
		if err := s.Volumes.RenameSeed(ctx, v, p.Time); err != nil {
			return nil, fmt.Errorf("could not rename volume %s: %w", v.Name, err)
		}
	}
	return p, nil
}
