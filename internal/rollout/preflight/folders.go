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

// This file checks changes to host folders that are mounted into instances as disk devices. If a volume or another host folder takes over such a
// path, the software no longer sees the files that it had there. Package dataloss decides whether such a change is safe. It calls the functions in
// dataloss.Readers to learn whether the old and the new location contain files.

// hostFolders returns the configured devices that mount a folder of the host. It skips devices that the provider has added itself.
func hostFolders(devices map[string]map[string]string) (all []map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := app.DeviceAsWritten(devices[name]) // without the provider's adaptations
		isAddedByProvider := device[app.KeyPartOf] != ""
		if app.IsHostPath(device) && device["path"] != "" && !isAddedByProvider {
			all = append(all, device)
		}
	}
	return all
}

func writableHostFolders(devices map[string]map[string]string) []map[string]string {
	return slices.DeleteFunc(hostFolders(devices), func(device map[string]string) bool { return app.IsTrue(device["readonly"]) })
}

// hiddenFolders returns a problem for each host folder of the old instance whose files would be hidden by the volume v. The problem is an error if
// the volume is empty, and a warning if it has files of its own.
func (c PlannedChange) hiddenFolders(ctx context.Context, old *inventory.Instance, v volume.Placed) (all []inventory.Problem, err error) {
	for _, device := range hostFolders(old.OwnDevices) {
		affectedPath, isHidden := hiddenPath(device["path"], v.Want.Path, c.Want.App.Devices)
		if !isHidden {
			continue
		}

		change := dataloss.Change{IsOfApp: true, From: dataloss.Folder, To: volumeKind(v.Want), WasReadOnly: app.IsTrue(device["readonly"])}
		verdict, err := dataloss.Resolve(change, dataloss.Readers{
			Old: func() (dataloss.Content, error) { // the folder is read through the old instance; if that is stopped, assume that it has files
				return dataloss.ContentIf(!old.Running() || c.mayHaveFiles(ctx, incus.FileTree{Instance: old.Name}, affectedPath)), nil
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
				"server's %s. If the volume is not a current copy of that folder, copy it first", affectedPath, v.Name, device["source"]))
		case verdict == dataloss.RefuseEmpty:
			all = append(all, inventory.Refusal("%s would be in the empty volume %q, but its data is in the server's %s. "+
				"First keep the device, give the volume another path, and apply. To keep using the data, copy it there in the instance, "+
				"while nothing writes to it. Then apply this change. To start without the data, first remove the device in an apply of its own",
				affectedPath, v.Want.Name, device["source"]))
		}
	}
	return all, nil
}

// hiddenPath reports whether a volume mounted at volumePath hides files of the host folder that was mounted at folderPath, and returns the affected
// path. Nothing is hidden if one of the new devices mounts a writable host folder there, on top of the volume.
func hiddenPath(folderPath, volumePath string, devices map[string]map[string]string) (at string, isHidden bool) {
	// The affected path is the deeper of the two. If neither contains the other, the final check fails.
	at = folderPath
	if app.PathIsWithin(volumePath, folderPath) {
		at = volumePath
	}

	stillMounted := slices.ContainsFunc(writableHostFolders(devices), func(device map[string]string) bool {
		return app.PathIsWithin(at, device["path"]) && app.PathIsWithin(device["path"], volumePath)
	})
	return at, app.PathIsWithin(at, volumePath) && !stillMounted
}

// mayHaveFiles reports whether a folder contains a file. It also returns true if the folder can't be read.
func (c PlannedChange) mayHaveFiles(ctx context.Context, tree incus.FileTree, folder string) bool {
	found, err := c.Volumes.Incus.UseTarget(anyNode).FindAnyFile(ctx, tree, folder, func(string) bool { return true })
	return found != "" || err != nil
}

// folderWarnings warns about each path with data at which a new instance gets a different host folder, because the provider doesn't copy the data
// there. It skips services, because a stack checks its own folders.
func (c PlannedChange) folderWarnings() (all []inventory.Problem) {
	for _, planned := range c.Plan.Tasks {
		t := c.refreshed(planned) // with t.Current, the old instance, as it is on the server now
		if t.Action != plan.Replace || t.Current == nil || c.Want.App.IsService() {
			continue
		}

		for _, newDevice := range writableHostFolders(c.Want.App.Devices) {
			for _, name := range slices.Sorted(maps.Keys(t.Current.OwnDevices)) {
				oldDevice := app.DeviceAsWritten(t.Current.OwnDevices[name])
				// DataDisks describes the device if it is a writable disk that outlives the instance, and otherwise returns nothing.
				descriptions := app.DataDisks(map[string]map[string]string{name: oldDevice})
				samePath := path.Clean(oldDevice["path"]) == path.Clean(newDevice["path"])
				isReplaced := samePath && path.Clean(oldDevice["source"]) != path.Clean(newDevice["source"])

				change := dataloss.Change{IsOfApp: true, From: dataloss.Folder, To: dataloss.Folder, WasReadOnly: app.IsTrue(oldDevice["readonly"])}
				var contentsUnknown dataloss.Evidence
				if len(descriptions) > 0 && isReplaced && dataloss.Evaluate(change, contentsUnknown) == dataloss.WarnToCopy {
					all = append(all, inventory.Warning(app.NotInFolderTitle, "%s becomes the server's %s, and has the data of %s now. "+
						"Copy that data there before the apply, while the software is stopped", newDevice["path"], newDevice["source"], descriptions[0]))
				}
			}
		}
	}
	return deduplicate(all)
}
