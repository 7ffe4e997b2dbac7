package preflight

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/database"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// A new image may migrate a database. If that database is outside the restore point, a rollback would start the old version on the migrated data. This
// file refuses such an update until the user has moved the database or accepted the risk. Other files outside the restore point are left as in Docker.

// searchTimeout limits the search of one mount, because a share may hang.
const searchTimeout = 30 * time.Second

// outsideMount is a writable mount whose data a rollback doesn't restore.
type outsideMount struct {
	name string // as the user writes it in rollout.unrestored
	at   string // the path in the instance
	fix  string // how to get the data into the restore point
}

// dataHolder is the App or one of the upstreams that a rollback restores with it.
type dataHolder struct {
	app      renderer.App
	instance *inventory.Instance // shows the files of the App's mounts
}

// UnrestoredProblems returns a refusal for each database outside the restore point that a new image could change.
func UnrestoredProblems(ctx context.Context, c PlannedChange) (all []inventory.Problem, err error) {
	if c.Seen.First() == nil || !c.meetsNewImage() || c.Plan.RestorePoint != "" {
		return nil, nil
	}
	holders, err := c.dataHolders(ctx)
	if err != nil {
		return nil, err
	}

	refuse := func(name, finding, fix string) {
		all = append(all, inventory.Refusal("%s. A rollback doesn't restore that, so the old version could find a database that the new image "+
			"has migrated. %sTo accept this risk, set:\n\n  rollout = { unrestored = [%q] }", finding, fix, name))
	}
	for _, holder := range holders {
		for _, m := range holder.outsideMounts() {
			if c.acceptsUnrestored(m.name) {
				continue
			}
			switch file, err := c.findDatabase(ctx, holder, m.at); {
			case err != nil:
				refuse(m.name, fmt.Sprintf("%s could not be searched (%s), and may have a database", m.name, err), "If it has none, there is no risk. ")
			case file != "":
				refuse(m.name, fmt.Sprintf("%s has a database (%s)", m.name, path.Join(m.name, strings.TrimPrefix(file, m.at))), m.fix)
			}
		}
	}
	for _, name := range c.Want.Neighbours.Databases {
		if !c.acceptsUnrestored(name) && c.Plan.Has(plan.Replace) {
			refuse(name, "it uses "+name+", the database of another stack", "Back that database up before an update, or move it into this stack. ")
		}
	}
	return all, nil
}

// dataHolders returns the App, and its existing upstreams with restore = true.
func (c PlannedChange) dataHolders(ctx context.Context) ([]dataHolder, error) {
	all := []dataHolder{{c.Want.App, c.Seen.First()}}
	for _, name := range c.Want.App.Owned() {
		upstream, err := c.Reader.List(ctx, name)
		if err != nil {
			return nil, err
		}
		instance := upstream.First()
		if instance == nil {
			continue
		}

		want, isKnown := c.Want.Others.Upstreams[name]
		if !isKnown { // a rollback then restores each volume that the instance mounts
			want.App.Name, want.App.Devices = name, maps.Clone(instance.OwnDevices)
			for device := range instance.Mounts {
				want.App.Volumes = append(want.App.Volumes, renderer.Volume{Path: instance.Devices[device]["path"]})
			}
			maps.DeleteFunc(want.App.Devices, func(_ string, device map[string]string) bool { return device["pool"] != "" })
		}
		all = append(all, dataHolder{want.App, instance})
	}
	return all, nil
}

// meetsNewImage reports whether a new image runs on the App's data after the change.
func (c PlannedChange) meetsNewImage() bool {
	if c.Want.App.IsService() {
		return c.Want.MeetsNewImage
	}
	before := c.Want.Prior.Config
	return c.Plan.Has(plan.Replace) && ((before != nil && !c.Want.HasImage(before.App.Image)) || c.Plan.ChangesDigest(c.Want.Expected))
}

func (c PlannedChange) acceptsUnrestored(name string) bool {
	return slices.ContainsFunc(c.Want.Rollout.Accepted.Unrestored, func(accepted string) bool { return app.PathIsWithin(name, path.Clean(accepted)) })
}

// outsideMounts returns the folders of the server, the shares and the unmanaged volumes to which the App can write.
func (h dataHolder) outsideMounts() (all []outsideMount) {
	a := h.app
	for _, name := range slices.Sorted(maps.Keys(a.Devices)) {
		device := a.Devices[name]
		if app.IsTrue(device["readonly"]) {
			continue
		}
		if mounted, isVolume := inventory.MountsOf(a.Devices)[name]; isVolume && device["path"] != "" {
			all = append(all, outsideMount{mounted.Volume, device["path"],
				fmt.Sprintf("Mount it in the volumes of %s with existing = %q, and not as a device. ", a.Name, mounted.Volume)})
		}
		folder, isData := app.ServerDataPath(device)
		if !isData {
			continue
		}

		fix := "Move the data into a volume of " + a.Name + ". "
		if a.IsService() && device[app.KeyShared] == "" {
			fix = fmt.Sprintf("To copy the folder into a volume, which rollbacks restore, set:\n\n  adopt_folders = [%q]\n\n", folder)
		}
		all = append(all, outsideMount{folder, device["path"], fix})
	}
	for _, share := range a.Container.Options.Shares {
		if !share.ReadOnly {
			all = append(all, outsideMount{share.String(), share.Path, "Move the data into a local volume. "})
		}
	}
	for _, v := range a.Volumes {
		if a.IsService() && v.Existing != "" && !v.ReadOnly {
			all = append(all, outsideMount{v.Existing, v.Path, "Move the data into a volume that isn't external. "})
		}
	}
	return all
}

// findDatabase returns the path of a database's file or folder in a mount, or "". Incus doesn't show the mounts of a stopped instance, so then only
// its image can tell.
func (c PlannedChange) findDatabase(ctx context.Context, h dataHolder, mount string) (string, error) {
	if folder := database.FolderOf(h.instance); folder != "" && app.PathIsWithin(folder, mount) && !h.isCoveredBelow(folder, mount) {
		return folder, nil
	}
	if !h.instance.Running() {
		return "", nil
	}

	ctx, stop := context.WithTimeout(ctx, searchTimeout)
	defer stop()
	return c.Incus.UseTarget(anyNode).SearchFolder(ctx, incus.FileTree{Instance: h.instance.Name}, mount, func(e incus.Entry) bool {
		return !h.isCoveredBelow(e.Path, mount) && database.IsFileOfOne(e)
	})
}

// isCoveredBelow reports whether a path in a mount belongs to a volume or to another disk that is mounted inside it.
func (h dataHolder) isCoveredBelow(name, mount string) bool {
	covers := func(at string) bool { return len(at) > len(mount) && app.PathIsWithin(name, at) }
	volume, _ := h.app.VolumeAt(name)
	devices := slices.Collect(maps.Values(h.app.Devices))
	return covers(volume.Path) || slices.ContainsFunc(devices, func(d map[string]string) bool { return covers(d["path"]) })
}
