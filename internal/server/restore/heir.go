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

// NewName is the new name of an App or a stack.
type NewName struct {
	From, To string
	IsStack  bool
	Volumes  map[string]string // the new name of each volume
}

// RewriteFor rewrites the restore points on some volumes for a NewName, before the volumes are renamed. After a failure, it can be called again.
func (s *Store) RewriteFor(ctx context.Context, h NewName, on []volume.Stored) error {
	var volumes []Volume
	for _, v := range on {
		volumes = append(volumes, Volume{App: v.Identity().Holder(), Name: v.Name, Pool: v.Pool, Node: v.Node})
	}
	points, err := s.read(ctx, h.From, volumes)
	if err != nil {
		return err
	}

	for _, p := range points {
		for _, one := range p.snapshots {
			if err := s.giveSnapshot(ctx, h, p, one); err != nil {
				return fmt.Errorf("could not rename snapshot %s of volume %s: %w", one.name, one.holder, err)
			}
		}
	}
	return nil
}

func (s *Store) giveSnapshot(ctx context.Context, h NewName, p Point, one snapshot) error {
	server := s.Incus.UseTarget(one.Node)
	name := one.name
	if rest, isOld := strings.CutPrefix(name, h.From); isOld && afterOwnerName.MatchString(rest) {
		name = shortened(h.To + rest)
		op, err := server.RenameStoragePoolVolumeSnapshot(ctx, one.Pool, one.holder, one.name, name)
		if err != nil {
			return err
		}
		if err := op.Wait(ctx); err != nil {
			return err
		}
	}

	if !p.recorded() {
		return nil
	}
	return server.DescribeStoragePoolVolumeSnapshot(ctx, one.Pool, one.holder, name, h.of(p).record())
}

// afterOwnerName matches what follows the owner in the name of any restore point.
var afterOwnerName = regexp.MustCompile(`^-(g\d+(-|$)|found-|\w+-\d{8}-\d{6}$)`)

func (h NewName) of(p Point) Point {
	p.Owner = h.To
	p.Apps = slices.Clone(p.Apps)
	for n, a := range p.Apps {
		p.Apps[n].Name = h.app(a.Name)
	}

	p.Volumes = slices.Clone(p.Volumes)
	for n, v := range p.Volumes {
		p.Volumes[n].App = h.app(v.App)
		p.Volumes[n].Name = cmp.Or(h.Volumes[v.Name], v.Name)
	}
	return p
}

// app returns the new name of an App. An upstream keeps its name.
func (h NewName) app(name string) string {
	if h.IsStack || name == h.From {
		return h.To + strings.TrimPrefix(name, h.From)
	}
	return name
}
