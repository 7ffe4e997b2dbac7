package preflight

import (
	"context"
	"maps"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// serverFolders returns the devices that mount a folder of the server.
func serverFolders(devices map[string]map[string]string) (all []map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := app.AsWritten(devices[name])
		if app.IsHostPath(device) && device["path"] != "" && device[app.KeyPartOf] == "" {
			all = append(all, device)
		}
	}
	return all
}

func writtenFolders(devices map[string]map[string]string) []map[string]string {
	return slices.DeleteFunc(serverFolders(devices), func(device map[string]string) bool { return app.IsTrue(device["readonly"]) })
}

// hiddenFolders returns a problem for each folder of the server whose files a volume would take the place of.
func (c PlannedChange) hiddenFolders(ctx context.Context, old *inventory.Instance, v volume.Placed) (all []inventory.Problem, err error) {
	for _, device := range serverFolders(old.OwnDevices) {
		at, isHidden := hiddenPath(device["path"], v.Want.Path, c.Want.App.Devices)
		if !isHidden {
			continue
		}

		change := dataloss.Change{IsOfApp: true, From: dataloss.Folder, To: kindOf(v.Want), WasReadOnly: app.IsTrue(device["readonly"])}
		verdict, err := dataloss.Resolve(change, dataloss.Readers{
			Old: func() (dataloss.Content, error) { // a stopped instance doesn't show the folder
				return dataloss.ContentIf(!old.Running() || c.mayHaveFiles(ctx, incus.FileTree{Instance: old.Name}, at)), nil
			},
			New: func() (dataloss.Content, error) {
				return c.contentOfVolume(ctx, incus.FileTree{Pool: v.Pool, Volume: v.Name, Member: v.Node}, "/")
			},
		})
		switch {
		case err != nil:
			return nil, err
		case verdict == dataloss.WarnOtherFiles:
			all = append(all, inventory.Warning("Folder is no longer mounted", "%s gets the files that volume %s has now, and no longer those of the "+
				"server's %s. If the volume is not a current copy of that folder, copy it first", at, v.Name, device["source"]))
		case verdict == dataloss.RefuseEmpty:
			all = append(all, inventory.Refusal("%s would be in the empty volume %q, but its data is in the server's %s. "+
				"First keep the device, give the volume another path, and apply. To keep using the data, copy it there in the instance, "+
				"while nothing writes to it. Then apply this change. To start without the data, first remove the device in an apply of its own",
				at, v.Want.Name, device["source"]))
		}
	}
	return all, nil
}

// hiddenPath returns where a new volume covers the files of an old folder, unless one of the new devices still mounts a folder there.
func hiddenPath(ofFolder, ofVolume string, devices map[string]map[string]string) (at string, isHidden bool) {
	at = ofFolder
	if app.Within(ofVolume, ofFolder) {
		at = ofVolume
	}

	stays := slices.ContainsFunc(writtenFolders(devices), func(now map[string]string) bool {
		return app.Within(at, now["path"]) && app.Within(now["path"], ofVolume)
	})
	return at, app.Within(at, ofVolume) && !stays
}

// mayHaveFiles reports whether a folder has a file, or can't be read.
func (c PlannedChange) mayHaveFiles(ctx context.Context, tree incus.FileTree, folder string) bool {
	found, err := c.Volumes.Incus.UseTarget("").FindAnyFile(ctx, tree, folder, func(string) bool { return true })
	return found != "" || err != nil
}

// folderNotices names the paths with data that a new instance has in another folder of the server. An App.Owner checks its own.
func (c PlannedChange) folderNotices() (all []inventory.Problem) {
	for _, planned := range c.Plan.Tasks {
		t := c.refreshed(planned)
		if t.Action != plan.Replace || t.Current == nil || c.Want.App.IsService() {
			continue
		}
		for _, now := range writtenFolders(c.Want.App.Devices) {
			for _, name := range slices.Sorted(maps.Keys(t.Current.OwnDevices)) {
				was := app.AsWritten(t.Current.OwnDevices[name])
				data := app.DataDisks(map[string]map[string]string{name: was})
				isReplaced := path.Clean(was["path"]) == path.Clean(now["path"]) && path.Clean(was["source"]) != path.Clean(now["source"])
				change := dataloss.Change{IsOfApp: true, From: dataloss.Folder, To: dataloss.Folder, WasReadOnly: app.IsTrue(was["readonly"])}
				if len(data) > 0 && isReplaced && dataloss.Evaluate(change, dataloss.Evidence{}) == dataloss.WarnToCopy {
					all = append(all, inventory.Warning("Data is not copied to the folder", "%s becomes the server's %s, and has the data of %s now. "+
						"Copy that data there before the apply, while the software is stopped", now["path"], now["source"], data[0]))
				}
			}
		}
	}
	return once(all)
}
