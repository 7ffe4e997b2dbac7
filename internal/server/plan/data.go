package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// DataMove describes moving a replica's volume to another pool or node.
type DataMove struct {
	Volume string // key in the resource's volumes argument
	Size   string // maximum size; empty if not configured
	From   inventory.Location
	Pool   string // target pool
	Where  string // target node or cluster group, for messages; empty if the data stays on its node
}

func (d DataMove) String() string {
	size := ""
	if d.Size != "" {
		size = " (size " + d.Size + ")"
	}
	return fmt.Sprintf("volume %q%s %s", d.Volume, size, d.Route())
}

// Route describes the move as "from <source> to <target>".
func (d DataMove) Route() string {
	to := "pool " + d.Pool
	if d.Where != "" {
		to += " on " + d.Where
	}
	return fmt.Sprintf("from %s to %s", d.From, to)
}

// DataMoves returns the volume moves that a task needs, because a pool has changed or the replica must leave its node. Volumes configured as
// shared or existing never move. A stack moves the volumes of all its services itself.
func DataMoves(seen inventory.App, s DesiredState, t Task) []DataMove {
	if s.App.IsService() {
		return nil
	}
	var all []DataMove
	for _, v := range s.App.Volumes {
		at, mounted := t.Current.Mounts[v.Name]
		if !mounted || v.Shared || v.Existing != "" || !s.ownsVolume(at.Volume, t.Replica.Key, v) {
			continue
		}
		leaves := at.Local && (t.Leaves || !s.Allows(seen, t.Replica.Node, t.Current.Node))
		pool := cmp.Or(v.Pool, at.Pool)
		if !leaves && pool == at.Pool {
			continue
		}
		d := DataMove{Volume: v.Name, Size: v.Size, From: t.Current.LocationOf(v.Name), Pool: pool}
		switch {
		case !leaves:
		case t.Replica.Node != "":
			d.Where = "node " + t.Replica.Node
		case s.Group == "":
			d.Where = "another node"
		default:
			d.Where = "a node of cluster group " + s.Group
		}
		all = append(all, d)
	}
	return all
}

// MovesData reports whether the task moves the named volume to another pool or node.
func (t Task) MovesData(volume string) bool {
	return slices.ContainsFunc(t.Data, func(d DataMove) bool { return d.Volume == volume })
}

// Allows reports whether a replica may run on a node. pinned is the node that the replica is pinned to; empty for none.
func (s DesiredState) Allows(seen inventory.App, pinned, node string) bool {
	switch {
	case len(seen.Nodes) == 0:
		return true
	case pinned != "":
		return pinned == node
	case s.Group != "" && seen.Groups != nil:
		return slices.Contains(seen.Groups[node], s.Group)
	}
	return true
}

// ownsVolume reports whether the named Incus volume is the replica's copy of v. Any generation suffix, such as "-g2", matches.
func (s DesiredState) ownsVolume(name, key string, v renderer.Volume) bool {
	own := s.VolumeName(key, v)
	return name == own || strings.HasPrefix(name, own+"-g") && app.VolumeGeneration(name) >= 0
}

// Data returns the data moves of all tasks.
func (p Plan) Data() []DataMove {
	var all []DataMove
	for _, t := range p.Tasks {
		all = append(all, t.Data...)
	}
	return all
}

// dataText formats data moves for use in a sentence.
func dataText(data []DataMove) string {
	var texts []string
	for _, d := range data {
		texts = append(texts, d.String())
	}
	return strings.Join(texts, ", and ")
}
