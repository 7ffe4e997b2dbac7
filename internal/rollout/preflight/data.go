package preflight

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// emptiedProblems returns a problem for each path that has data in one volume, and would get a new one. An App.Owner checks its own volumes.
func (c Change) emptiedProblems(ctx context.Context, t plan.Task) ([]inventory.Problem, error) {
	if t.Action != plan.Replace || c.Want.App.Owner != "" || c.Plan.Class.Rolls() {
		return nil, nil
	}
	var all []inventory.Problem
	old := t.Current
	for _, v := range c.Volumes.OfTask(c.Seen, t, old.Node).Stored() {
		devices := slices.Sorted(maps.Keys(old.Mounts))
		at := slices.IndexFunc(devices, func(device string) bool {
			_, stays := c.Want.App.Volume(device)
			return old.OwnDevices[device]["path"] == v.Want.Path && !stays
		})
		if at < 0 {
			hidden, err := c.hiddenFolders(ctx, old, v)
			if err != nil {
				return nil, err
			}
			all = slices.Concat(all, hidden, c.movedNotices(old, v.Want))
		}
		if at < 0 || v.Want.Existing != "" {
			continue
		}
		server, from := c.Volumes.Incus.UseTarget(v.Node), old.Mounts[devices[at]]
		if _, _, err := server.GetStoragePoolVolume(ctx, v.Pool, v.Name); !errors.Is(err, incus.ErrNotFound) {
			if err != nil {
				return nil, err
			}
			continue
		}
		found, err := server.FindAnyFile(ctx, incus.FileTree{Pool: from.Pool, Volume: from.Volume, Member: old.PlaceOf(devices[at]).Node}, "/",
			func(string) bool { return true })
		if found != "" || err != nil { // Incus 6.0 can't tell
			all = append(all, inventory.Problem{Err: fmt.Errorf("%w: %s would get the new, empty volume %q, but its data is in volume %s. "+
				"To keep using the data, call the volume %q again. "+
				"To start without it, keep %[5]q in volumes with another path, and remove it after this apply",
				inventory.ErrRefused, v.Want.Path, v.Want.Name, from.Volume, devices[at])})
		}
	}
	return all, nil
}

// movedNotices names the paths of an old instance's volumes that are inside another mount, v, from now on. The software may be told so too.
func (c Change) movedNotices(old *inventory.Instance, v renderer.Volume) (all []inventory.Problem) {
	for _, device := range slices.Sorted(maps.Keys(old.Mounts)) {
		was := old.OwnDevices[device]["path"]
		stays := slices.ContainsFunc(c.Want.App.Volumes, func(other renderer.Volume) bool { return other.Path == was })
		if !stays && c.Want.App.Devices[device] == nil && (device == v.Name || strings.HasPrefix(was, v.Path+"/")) {
			all = append(all, inventory.Problem{Notice: "Data changes its path", Err: fmt.Errorf("the software no longer finds the files of volume %s at %s. "+
				"They are kept, but it may start without them. Configure it for the new path, or move the files first", old.Mounts[device].Volume, was)})
		}
	}
	return all
}

// OverwriteNotices names the files in volumes that the software has changed, and that a new instance gets again from `files`.
func OverwriteNotices(ctx context.Context, c Change) (all []inventory.Problem) {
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
			kept, lost := "Its version stays in the restore point of this update", c.Want.Rollout.KeepSnapshots == 0 || t.MovesData(f.Volume)
			if lost {
				kept = "Its version is lost, because no restore point of this update stays"
			}
			found, _ := c.Volumes.Incus.UseTarget("").FindFiles(ctx, tree, []string{inside}) // the restore point has it anyway
			if now := found[inside]; now != nil && (now.Other || (now.Content != f.Content && !c.wrote(t, f.Path, now.Content, !lost))) {
				all = append(all, inventory.Problem{Notice: volume.FileReplaced, Err: fmt.Errorf("%s in volume %s has been changed there, "+
					"and this update replaces it. %s", f.Path, tree.Volume, kept)})
			}
		}
	}
	return all
}

// wrote reports whether the previous configuration may have given a file this content. doubt is the answer for a secret file.
func (c Change) wrote(t plan.Task, path, content string, doubt bool) bool {
	before := c.Want.Prior.Config
	return before == nil || slices.ContainsFunc(before.AppOf(t.Replica.Key).Files, func(f renderer.File) bool {
		return f.Path == path && (f.Content == content || (f.Secret && doubt))
	})
}
