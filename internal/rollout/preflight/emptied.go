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

// This file rejects a change that would make the software start on an empty volume although its data is in another volume, for example because the
// user has renamed a key in `volumes`. It compares the mounts before and after the change, and package dataloss decides about each path whose volume
// changes.

// volumeMount is a volume that is mounted at a path of an instance.
type volumeMount struct {
	key  string // the volume's key in the argument `volumes`, or the name of its device
	path string
	tree incus.FileTree // identifies the volume: its pool, its name, and its node (Member)
}

// volumeChange describes a path that is in one volume before the change, and in another volume afterwards.
type volumeChange struct {
	instancePath   string // the path in the instance
	from, to       volumeMount
	oldVolumeMoves bool // the old volume stays mounted, but at another path
}

// containingMount returns the innermost mount that contains the path at, and whether there is one.
func containingMount(all []volumeMount, at string) (found volumeMount, ok bool) {
	for _, m := range all {
		if app.PathIsWithin(at, m.path) && len(m.path) > len(found.path) {
			found, ok = m, true
		}
	}
	return found, ok
}

// volumeChanges returns a volumeChange for each old or new mount point that is in a different volume after the change than before.
func volumeChanges(before, after []volumeMount) (all []volumeChange) {
	for _, mountPoint := range slices.Concat(before, after) {
		from, had := containingMount(before, mountPoint.path)
		to, has := containingMount(after, mountPoint.path)
		oldVolumeMoves := slices.ContainsFunc(after, func(m volumeMount) bool { return m.tree.Volume == from.tree.Volume && m.path != from.path })
		change := volumeChange{mountPoint.path, from, to, oldVolumeMoves}
		if had && has && from.tree.Volume != to.tree.Volume && !slices.Contains(all, change) {
			all = append(all, change)
		}
	}
	return all
}

// emptyVolumeProblems returns a problem for each path of a replica that has data in one volume now, and would be in an empty volume afterwards. It skips
// Apps that form a cluster or scale out (Class.AllowsRolling). It also skips the services of a stack, because the stack checks its own volumes.
func (c PlannedChange) emptyVolumeProblems(ctx context.Context, t plan.Task) (all []inventory.Problem, err error) {
	if !t.Creates() || c.Want.App.IsService() || c.Plan.Class.AllowsRolling() {
		return nil, nil
	}

	before, err := c.previousMounts(ctx, t)
	if err != nil {
		return nil, err
	}
	// If the replicas form a new cluster (of a database, for example), they reuse the volumes that an earlier cluster has left behind. Adopt
	// looks these up, because their names contain an earlier generation number.
	if t.Current == nil && c.Plan.Forming {
		if err := c.Volumes.Adopt(ctx); err != nil {
			return nil, err
		}
	}

	// The new volumes are looked up on the node that has the old data, if there is any. t.Current is the replica's old instance.
	node := t.Replica.Node
	if t.Current != nil {
		node = t.Current.Node
	} else if len(before) > 0 {
		node = before[0].tree.Member
	}

	// The new mounts come from the arguments `volumes` and `devices`.
	var after []volumeMount
	for _, v := range c.Volumes.OfTask(c.Seen, t, node).Stored() {
		after = append(after, volumeMount{v.Want.Name, v.Want.Path, incus.FileTree{Pool: v.Pool, Volume: v.Name, Member: v.Node}})
		found, err := c.newPathProblems(ctx, t.Current, v)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	for name, m := range inventory.MountsOf(c.Want.App.Devices) {
		after = append(after, volumeMount{name, c.Want.App.Devices[name]["path"], incus.FileTree{Pool: m.Pool, Volume: m.Volume}})
	}

	for _, change := range volumeChanges(before, after) {
		verdict, err := c.evaluateVolumeChange(ctx, change)
		if err != nil {
			return nil, err
		}
		if verdict == dataloss.RefuseEmpty { // the old volume has data, and the new one is empty
			all = append(all, change.problem())
		}
	}
	return all, nil
}

// newPathProblems checks whether mounting v hides files that the old instance had in a host folder, or changes the path of existing data. old is nil
// if the replica has no instance yet.
func (c PlannedChange) newPathProblems(ctx context.Context, old *inventory.Instance, v volume.Placed) ([]inventory.Problem, error) {
	if old == nil {
		return nil, nil
	}
	hidden, err := c.hiddenFolders(ctx, old, v)
	return append(hidden, c.mountPathWarnings(old, v.Want)...), err
}

// previousMounts returns the volume mounts of a replica's old instance. If the replica has no instance, it reconstructs the last mounts from the
// App's retained volumes, which an earlier destroy has kept. Their history tag records which image last ran on them, and at which paths they were mounted.
func (c PlannedChange) previousMounts(ctx context.Context, t plan.Task) (all []volumeMount, err error) {
	if old := t.Current; old != nil {
		for _, device := range slices.Sorted(maps.Keys(old.Mounts)) {
			at, m := app.DeviceAsWritten(old.OwnDevices[device])["path"], old.Mounts[device]
			if at != "" {
				all = append(all, volumeMount{device, at, incus.FileTree{Pool: m.Pool, Volume: m.Volume, Member: old.LocationOf(device).Node}})
			}
		}
		return all, nil
	}

	retained, err := c.Volumes.List(ctx)
	retained = slices.DeleteFunc(retained, func(v volume.Stored) bool { // drop the volumes of other replicas
		return v.Config[app.KeyReplica] != "" && v.Config[app.KeyReplica] != t.Replica.Key
	})
	const noService = "" // the history has one entry for each service of a stack, and an App's entry has no service name
	last, _ := volume.NewestHistory(retained).OwnBuild(noService)
	for _, at := range slices.Sorted(maps.Keys(last.Mounts)) {
		for _, v := range retained {
			if v.Name == last.Mounts[at] && v.Config[app.KeyRetain] != "false" {
				all = append(all, volumeMount{v.Config[app.KeyVolume], at, incus.FileTree{Pool: v.Pool, Volume: v.Name, Member: v.Node}})
			}
		}
	}
	return all, err
}

// evaluateVolumeChange decides whether a change of volume is safe, depending on whether the old and the new volume contain files.
func (c PlannedChange) evaluateVolumeChange(ctx context.Context, change volumeChange) (dataloss.Verdict, error) {
	// The new volume is external, that is, managed by the user, unless the provider creates it for the argument `volumes`.
	facts := dataloss.Change{
		IsOfApp: true, From: dataloss.Volume, To: dataloss.External, IsWholeMount: change.from.path == change.to.path, IsSetAside: change.oldVolumeMoves,
	}
	if v, isVolume := c.Want.App.Volume(change.to.key); isVolume {
		facts.To = volumeKind(v)
	}

	var oldReadErr error // an error from reading the old volume matters only if the new volume is empty
	verdict, err := dataloss.Resolve(facts, dataloss.Readers{
		Old: func() (dataloss.Content, error) {
			anyName := func(string) bool { return true }
			oldFolder := change.from.pathInVolume(change.instancePath)
			found, err := c.Volumes.Incus.UseTarget(change.to.tree.Member).FindAnyFile(ctx, change.from.tree, oldFolder, anyName)
			if errors.Is(err, incus.ErrUnsupported) {
				return dataloss.Unreadable, nil
			}
			oldReadErr = err
			return dataloss.ContentIf(found != "" || err != nil), nil // after an error, assume that there is data
		},
		New: func() (dataloss.Content, error) {
			return c.contentOfVolume(ctx, change.to.tree, change.to.pathInVolume(change.instancePath))
		},
	})
	if verdict == dataloss.RefuseEmpty {
		return verdict, oldReadErr
	}
	return verdict, err
}

// volumeKind returns External for a volume that the user supplies with the setting `existing`, and Volume for one that the provider creates.
func volumeKind(v renderer.Volume) dataloss.Kind {
	if v.Existing != "" {
		return dataloss.External
	}
	return dataloss.Volume
}

// contentOfVolume finds out whether a folder of a volume contains files. A volume that doesn't exist yet counts as empty.
func (c PlannedChange) contentOfVolume(ctx context.Context, tree incus.FileTree, folder string) (dataloss.Content, error) {
	_, _, err := c.Volumes.Incus.UseTarget(tree.Member).GetStoragePoolVolume(ctx, tree.Pool, tree.Volume)
	if errors.Is(err, incus.ErrNotFound) {
		return dataloss.Empty, nil
	}
	return dataloss.ContentIf(err == nil && c.mayHaveFiles(ctx, tree, folder)), err
}

// pathInVolume converts a path of the instance into the corresponding path within the mounted volume.
func (m volumeMount) pathInVolume(at string) string {
	return path.Join("/", strings.TrimPrefix(at, m.path))
}

// problem returns the error for a path that would get an empty volume, with advice that fits the kind of change.
func (change volumeChange) problem() inventory.Problem {
	const problem = "%s would get the new, empty volume %q, but its data is in volume %s. "
	if change.from.path != change.to.path { // one mount point is inside the other
		return inventory.Refusal(problem+"To keep using the data, first give %[2]q another path, apply, and move the files there in the instance. "+
			"Then apply this change. To start without the data, first move it out of the way", change.instancePath, change.to.key, change.from.tree.Volume)
	}
	if change.from.key == change.to.key { // the key is the same, but its setting `existing` has changed
		return inventory.Refusal(problem+"To keep using the data, set existing = %[3]q again. "+
			"To start without it, keep that in volumes with another key and path, and remove it after this apply",
			change.instancePath, change.to.key, change.from.tree.Volume)
	}
	return inventory.Refusal(problem+"To keep using the data, call the volume %q again. "+
		"To start without it, keep %[4]q in volumes with another path, and remove it after this apply",
		change.instancePath, change.to.key, change.from.tree.Volume, change.from.key)
}
