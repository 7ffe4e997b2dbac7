package restore

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file updates the names and the records of restore points when their App or stack is renamed, so that they stay usable under the new name.

// NewName describes the renaming of an App or a stack.
type NewName struct {
	From, To string
	IsStack  bool
	Volumes  map[string]string // maps the old name of each volume to its new name
}

// RewriteFor transfers the restore points on the given volumes to the owner's new name. Call it before the volumes are renamed. After a failure, it
// can be called again.
func (s *Store) RewriteFor(ctx context.Context, newName NewName, stored []volume.Stored) error {
	var volumes []Volume
	for _, v := range stored {
		volumes = append(volumes, Volume{App: v.Identity().Owner(), Name: v.Name, Pool: v.Pool, Node: v.Node})
	}
	points, err := s.readPoints(ctx, newName.From, volumes)
	if err != nil {
		return err
	}

	for _, p := range points {
		for _, snap := range p.snapshots {
			if err := s.rewriteSnapshot(ctx, newName, p, snap); err != nil {
				return fmt.Errorf("could not rename snapshot %s of volume %s: %w", snap.snapshotName, snap.storedOn, err)
			}
		}
	}
	return nil
}

// rewriteSnapshot replaces the old owner with the new one in the name and in the record of one snapshot of p.
func (s *Store) rewriteSnapshot(ctx context.Context, newName NewName, p Point, snap snapshot) error {
	server := s.Incus.UseTarget(snap.Node)
	name := snap.snapshotName
	if rest, isOld := strings.CutPrefix(name, newName.From); isOld && anyNameSuffix.MatchString(rest) {
		name = shortenName(newName.To + rest)
		op, err := server.RenameStoragePoolVolumeSnapshot(ctx, snap.Pool, snap.storedOn, snap.snapshotName, name)
		if err != nil {
			return err
		}
		if err := op.Wait(ctx); err != nil {
			return err
		}
	}

	if !p.hasRecord() {
		return nil
	}
	return server.DescribeStoragePoolVolumeSnapshot(ctx, snap.Pool, snap.storedOn, name, newName.applyTo(p).encodeRecord())
}

// anyNameSuffix matches the part that follows the owner in the name of any kind of restore point: "-g3" with an optional version for an update,
// "-found-…" for existing data, or a word and a time, such as "-failed-20250131-120000".
var anyNameSuffix = regexp.MustCompile(`^-(g\d+(-|$)|found-|\w+-\d{8}-\d{6}$)`)

// applyTo returns a copy of p that uses the new names of the owner, the Apps and the volumes.
func (h NewName) applyTo(p Point) Point {
	p.Owner = h.To
	p.Apps = slices.Clone(p.Apps)
	for n, a := range p.Apps {
		p.Apps[n].Name = h.appName(a.Name)
	}

	p.Volumes = slices.Clone(p.Volumes)
	for n, v := range p.Volumes {
		p.Volumes[n].App = h.appName(v.App)
		p.Volumes[n].Name = cmp.Or(h.Volumes[v.Name], v.Name)
	}
	return p
}

// appName returns the new name of an App in a restore point. The Apps of a stack are all named after the stack. An upstream keeps its name.
func (h NewName) appName(name string) string {
	if h.IsStack || name == h.From {
		return h.To + strings.TrimPrefix(name, h.From)
	}
	return name
}
