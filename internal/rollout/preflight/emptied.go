package preflight

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// mounted is a volume at a path.
type mounted struct {
	key  string // in the argument volumes, or the name of a device
	path string
	tree incus.FileTree
}

// takeover is a path that was in one volume, and is going to be in another.
type takeover struct {
	at         string
	from, to   mounted
	isSetAside bool // the old volume gets another path
}

// holderOf returns the mount that has a path.
func holderOf(all []mounted, at string) (found mounted, there bool) {
	for _, m := range all {
		if app.Within(at, m.path) && len(m.path) > len(found.path) {
			found, there = m, true
		}
	}
	return found, there
}

// takeovers returns the paths that get another volume.
func takeovers(before, after []mounted) (all []takeover) {
	for _, top := range slices.Concat(before, after) {
		from, had := holderOf(before, top.path)
		to, has := holderOf(after, top.path)
		setAside := slices.ContainsFunc(after, func(m mounted) bool { return m.tree.Volume == from.tree.Volume && m.path != from.path })
		one := takeover{top.path, from, to, setAside}
		if had && has && from.tree.Volume != to.tree.Volume && !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	return all
}

// emptiedProblems returns a problem for each path that has data in one volume, and would get an empty one. A stack checks its own volumes.
func (c PlannedChange) emptiedProblems(ctx context.Context, t plan.Task) (all []inventory.Problem, err error) {
	if !t.Creates() || c.Want.App.IsService() || c.Plan.Class.Rolls() {
		return nil, nil
	}
	before, err := c.mountedBefore(ctx, t)
	if err != nil {
		return nil, err
	}
	if t.Current == nil && c.Plan.Forming { // the new instance gets a kept volume, whose name has an earlier generation
		if err := c.Volumes.Adopt(ctx); err != nil {
			return nil, err
		}
	}

	node := t.Replica.Node
	if t.Current != nil {
		node = t.Current.Node
	} else if len(before) > 0 {
		node = before[0].tree.Member
	}
	var after []mounted
	for _, v := range c.Volumes.OfTask(c.Seen, t, node).Stored() {
		after = append(after, mounted{v.Want.Name, v.Want.Path, incus.FileTree{Pool: v.Pool, Volume: v.Name, Member: v.Node}})
		found, err := c.newPathProblems(ctx, t.Current, v)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	for name, m := range inventory.MountsOf(c.Want.App.Devices) {
		after = append(after, mounted{name, c.Want.App.Devices[name]["path"], incus.FileTree{Pool: m.Pool, Volume: m.Volume}})
	}

	for _, one := range takeovers(before, after) {
		verdict, err := c.judgeTakeover(ctx, one)
		if err != nil {
			return nil, err
		}
		if verdict == dataloss.RefuseEmpty {
			all = append(all, one.refusal())
		}
	}
	return all, nil
}

// newPathProblems returns the problems of a volume at a path where an old instance has no volume that it takes over from.
func (c PlannedChange) newPathProblems(ctx context.Context, old *inventory.Instance, v volume.Placed) ([]inventory.Problem, error) {
	if old == nil {
		return nil, nil
	}
	hidden, err := c.hiddenFolders(ctx, old, v)
	return append(hidden, c.movedNotices(old, v.Want)...), err
}

// mountedBefore returns the volumes of a replica's old instance. Without one, the history of the kept volumes tells.
func (c PlannedChange) mountedBefore(ctx context.Context, t plan.Task) (all []mounted, err error) {
	if old := t.Current; old != nil {
		for _, device := range slices.Sorted(maps.Keys(old.Mounts)) {
			at, m := app.AsWritten(old.OwnDevices[device])["path"], old.Mounts[device]
			if at != "" {
				all = append(all, mounted{device, at, incus.FileTree{Pool: m.Pool, Volume: m.Volume, Member: old.LocationOf(device).Node}})
			}
		}
		return all, nil
	}

	kept, err := c.Volumes.List(ctx)
	kept = slices.DeleteFunc(kept, func(v volume.Stored) bool {
		return v.Config[app.KeyReplica] != "" && v.Config[app.KeyReplica] != t.Replica.Key
	})
	last, _ := volume.NewestHistory(kept).OwnBuild("")
	for _, at := range slices.Sorted(maps.Keys(last.Mounts)) {
		for _, v := range kept {
			if v.Name == last.Mounts[at] && v.Config[app.KeyRetain] != "false" {
				all = append(all, mounted{v.Config[app.KeyVolume], at, incus.FileTree{Pool: v.Pool, Volume: v.Name, Member: v.Node}})
			}
		}
	}
	return all, err
}

func (c PlannedChange) judgeTakeover(ctx context.Context, t takeover) (dataloss.Verdict, error) {
	change := dataloss.Change{IsOfApp: true, From: dataloss.Volume, To: dataloss.External, IsWholeMount: t.from.path == t.to.path, IsSetAside: t.isSetAside}
	if v, isVolume := c.Want.App.Volume(t.to.key); isVolume {
		change.To = kindOf(v)
	}

	var unread error // matters only if the new volume is empty
	verdict, err := dataloss.Resolve(change, dataloss.Readers{
		Old: func() (dataloss.Content, error) {
			found, err := c.Volumes.Incus.UseTarget(t.to.tree.Member).FindAnyFile(ctx, t.from.tree, t.from.inside(t.at), func(string) bool { return true })
			if errors.Is(err, incus.ErrUnsupported) {
				return dataloss.Unreadable, nil
			}
			unread = err
			return dataloss.ContentIf(found != "" || err != nil), nil
		},
		New: func() (dataloss.Content, error) { return c.contentOfVolume(ctx, t.to.tree, t.to.inside(t.at)) },
	})
	if verdict == dataloss.RefuseEmpty {
		return verdict, unread
	}
	return verdict, err
}

func kindOf(v renderer.Volume) dataloss.Kind {
	if v.Existing != "" {
		return dataloss.External
	}
	return dataloss.Volume
}

// contentOfVolume counts a volume that doesn't exist yet as empty.
func (c PlannedChange) contentOfVolume(ctx context.Context, tree incus.FileTree, folder string) (dataloss.Content, error) {
	_, _, err := c.Volumes.Incus.UseTarget(tree.Member).GetStoragePoolVolume(ctx, tree.Pool, tree.Volume)
	if errors.Is(err, incus.ErrNotFound) {
		return dataloss.Empty, nil
	}
	return dataloss.ContentIf(err == nil && c.mayHaveFiles(ctx, tree, folder)), err
}

func (m mounted) inside(at string) string { return path.Join("/", strings.TrimPrefix(at, m.path)) }

func (t takeover) refusal() inventory.Problem {
	const problem = "%s would get the new, empty volume %q, but its data is in volume %s. "
	if t.from.path != t.to.path {
		return inventory.Refusal(problem+"To keep using the data, first give %[2]q another path, apply, and move the files there in the instance. "+
			"Then apply this change. To start without the data, first move it out of the way", t.at, t.to.key, t.from.tree.Volume)
	}
	if t.from.key == t.to.key {
		return inventory.Refusal(problem+"To keep using the data, set existing = %[3]q again. "+
			"To start without it, keep that in volumes with another key and path, and remove it after this apply", t.at, t.to.key, t.from.tree.Volume)
	}
	return inventory.Refusal(problem+"To keep using the data, call the volume %q again. "+
		"To start without it, keep %[4]q in volumes with another path, and remove it after this apply", t.at, t.to.key, t.from.tree.Volume, t.from.key)
}
