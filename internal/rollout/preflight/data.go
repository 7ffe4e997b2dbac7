package preflight

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// movedNotices names the paths of an old instance's volumes that are inside another mount, v, from now on. The software may be told so too.
func (c PlannedChange) movedNotices(old *inventory.Instance, v renderer.Volume) (all []inventory.Problem) {
	for _, device := range slices.Sorted(maps.Keys(old.Mounts)) {
		was := app.AsWritten(old.OwnDevices[device])["path"]
		stays := slices.ContainsFunc(c.Want.App.Volumes, func(other renderer.Volume) bool { return other.Path == was })
		if !stays && c.Want.App.Devices[device] == nil && (device == v.Name || strings.HasPrefix(was, v.Path+"/")) {
			all = append(all, inventory.Problem{WarningTitle: "Data changes its path", Err: fmt.Errorf("the software no longer finds the files of volume %s at %s. "+
				"They are kept, but it may start without them. Configure it for the new path, or move the files first", old.Mounts[device].Volume, was)})
		}
	}
	return all
}

// unmountedNotices names the volumes that the configuration no longer has. A stack names them itself.
func (c PlannedChange) unmountedNotices(ctx context.Context) (all []inventory.Problem, err error) {
	unmounted := c.unmounted()
	if c.Want.App.IsService() || len(unmounted) == 0 {
		return nil, nil
	}

	stored, err := c.Volumes.List(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range unmounted {
		fate := "It is kept with its data"
		if slices.ContainsFunc(stored, func(v volume.Stored) bool { return v.Name == name && v.Config[app.KeyRetain] == "false" }) {
			fate = "It had retain = false, so it is kept only until this resource is destroyed"
		}
		all = append(all, inventory.Warning(volume.Kept, "volume %s is no longer mounted. %s", name, fate))
	}
	return all, nil
}

func (c PlannedChange) unmounted() (names []string) {
	for _, t := range c.Plan.Tasks {
		if t.Current == nil {
			continue
		}
		for device, mounted := range t.Current.Mounts {
			stays := slices.ContainsFunc(c.Want.App.Volumes, func(v renderer.Volume) bool { return v.Name == device })
			if c.wasVolume(t, device) && !stays && c.Want.App.Devices[device] == nil {
				names = append(names, mounted.Volume)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// wasVolume reports whether the previous configuration may have had a key in volumes. Other disks are from `devices`, or from a manual change.
func (c PlannedChange) wasVolume(t plan.Task, key string) bool {
	before := c.Want.Prior.Config
	return before == nil || slices.ContainsFunc(before.AppOf(t.Replica.Key).Volumes, func(v renderer.Volume) bool { return v.Name == key })
}

// OverwriteWarnings names the files in volumes that the software has changed, and that a new instance gets again from `files`.
func OverwriteWarnings(ctx context.Context, c PlannedChange) (all []inventory.Problem) {
	for _, planned := range c.Plan.Tasks {
		t := c.refreshed(planned)
		if t.Action != plan.Replace {
			continue
		}
		for _, f := range c.Plan.Rendered[t.Replica.Key].Spec.Files {
			tree, inside := volume.TreeAt(t.Current, f.Path)
			if f.Volume == "" || tree.Volume == "" {
				continue
			}
			kept, lost := "Unless Terraform replaces the resource, its version stays in the restore point of this update", c.Want.Rollout.KeepSnapshots == 0 || t.MovesData(f.Volume)
			if lost {
				kept = "Its version is lost, because no restore point of this update stays"
			}
			found, err := c.Volumes.Incus.UseTarget("").FindFiles(ctx, tree, []string{inside})
			if err != nil && lost { // otherwise the restore point has it
				all = append(all, inventory.Warning(volume.FileReplaced, "this update replaces %s in volume %s, which may have been changed there: %s. %s",
					f.Path, tree.Volume, err, kept))
			}
			if now := found[inside]; now != nil && (now.Other || (now.Content != f.Content && !c.wrote(t, f.Path, now.Content, !lost))) {
				all = append(all, inventory.Problem{WarningTitle: volume.FileReplaced, Err: fmt.Errorf("%s in volume %s has been changed there, "+
					"and this update replaces it. %s", f.Path, tree.Volume, kept)})
			}
		}
	}
	return all
}

// wrote reports whether the previous configuration may have given a file this content. doubt is the answer for a secret file.
func (c PlannedChange) wrote(t plan.Task, path, content string, doubt bool) bool {
	before := c.Want.Prior.Config
	return before == nil || slices.ContainsFunc(before.AppOf(t.Replica.Key).Files, func(f renderer.File) bool {
		return f.Path == path && (f.Content == content || (f.Secret && doubt))
	})
}
