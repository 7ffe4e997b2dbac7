package stack

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file protects services from stale data in adopted folders. Adopting a folder of the server (argument adopt_folders) copies it into a volume,
// which the services mount from then on. The original folder stays on the server but receives no more writes, so anything that mounts or copies it
// later would get outdated data.
//
// An app.FolderUse says that an owner (a stack or an App) mounts a folder of the server or, if Adopted is set, adopts it. For a volume of the stack,
// v.Common.Folder is the folder that it has adopted, if any.

// staleFolderText is appended to the warning that announces an adoption.
const staleFolderText = "The folder gets no new data from then on, which matters to your own backups and shares of it. " +
	"A file with a hard link outside the folder becomes a copy of its own, and a service can make no such link any more."

// adoptedRootOf returns the entry of adopt_folders that covers the folder which v replaces, or "" if v replaces no folder.
func (b appBuilder) adoptedRootOf(v renderer.Volume) string {
	if v.Common.Folder == "" {
		return ""
	}
	return app.Scope{Folders: b.Input.AdoptFolders}.FolderOf(v.Common.Folder)
}

// FolderUses returns the server folders that the services mount after the change, and the folders that the change newly adopts.
func (c Change) FolderUses() (all []app.FolderUse) {
	for _, s := range c.Services {
		if s.StaysStopped() {
			continue
		}
		all = append(all, app.FolderUses(c.Input.Name, s.Want.App.Devices)...)
		for _, v := range s.Want.App.Volumes {
			if v.Common != nil && v.Common.Folder != "" && !c.volumeKeys.exists[v.Common.Name()] {
				all = append(all, app.FolderUse{Owner: c.Input.Name, Path: v.Common.Folder, Adopted: true})
			}
		}
	}
	return all
}

// CheckFolders compares the folders of one stack or App (own) with the folders of all others. It returns inventory.ErrRefused if two owners would
// stop sharing their files because one of them adopts the folder. Mounting a parent of an adopted folder only causes a warning.
func CheckFolders(own, others []app.FolderUse) (warnings app.Warnings, err error) {
	for _, a := range own {
		for _, b := range others {
			adopted, other := a, b
			if !a.Adopted {
				adopted, other = b, a
			}

			switch {
			case !adopted.Adopted || !app.PathsOverlap(a.Path, b.Path): // neither adopts its folder, or the folders are unrelated
			case other.Adopted || app.PathIsWithin(other.Path, adopted.Path): // both adopt, or the other owner mounts the adopted folder or a part of it
				return nil, refuse("%s is a volume of stack %s, but %s uses %s, so they would no longer share their files. Name only other folders in "+
					"adopt_folders. Or let the second one mount that volume with `external: true` and `name: %[2]s-%[5]s`",
					adopted.Path, adopted.Owner, other.Owner, other.Path, compose.VolumeKey(adopted.Path))
			case other.Path != "/": // the other owner mounts a parent of the adopted folder
				warnings.Addf(compose.StaleFolder, "%s mounts %s, and finds no new data in %s, which is a volume of stack %s. If it backs that data up, "+
					"give the stack the argument backup.", other.Owner, other.Path, adopted.Path, adopted.Owner)
			}
		}
	}
	return warnings, nil
}

// checkAdoptions checks the folders that the stack newly mounts or adopts. It returns an error if such a folder conflicts with an adoption by another
// owner, or if a volume has already replaced the folder.
func checkAdoptions(ctx context.Context, e *rollout.Engine, c Change, before deployed, pools []string) (app.Warnings, error) {
	uses := slices.DeleteFunc(c.FolderUses(), before.usesAlready)
	if len(uses) == 0 {
		return nil, nil
	}

	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	warnings, err := CheckFolders(uses, usesOfOthers(project, c.Input.Name))
	if err != nil {
		return warnings, err
	}
	return warnings, before.checkStale(ctx, e.Volumes(pools), uses)
}

// usesOfOthers returns the folders used by the instances outside the given stack, except for the provider's agents and temporary instances.
func usesOfOthers(project inventory.Project, stack string) (all []app.FolderUse) {
	for _, raw := range project.Instances {
		owner := cmp.Or(app.StackOf(raw.Config), raw.Config[app.KeyApp], raw.Name)
		if owner != stack && !app.IsAgent(raw.Config) && !temporary.IsInstance(raw.Name) {
			all = append(all, app.FolderUses(owner, raw.ExpandedDevices)...)
		}
	}
	return all
}

// usesAlready reports whether an existing service already uses the folder in the same way.
func (d deployed) usesAlready(use app.FolderUse) bool {
	return d.services.any(func(s *Service) bool {
		config, _ := s.Config()
		return slices.Contains(app.FolderUses(use.Owner, config.App.Devices), use)
	})
}

// checkStale returns an error if one of uses would mount or copy a folder whose newer data is in a volume. That includes volumes that another stack
// has left behind.
func (d deployed) checkStale(ctx context.Context, store *volume.Store, uses []app.FolderUse) error {
	volumes, err := store.Named(ctx, nil /* no extra pools */, func(name string) bool {
		return slices.ContainsFunc(uses, func(use app.FolderUse) bool { return mayHaveAdopted(name, use) })
	})
	if err != nil {
		return err
	}

	for _, stored := range volumes {
		for _, use := range uses {
			if d.isStale(use, stored) {
				return refuseStale(use, stored)
			}
		}
	}
	return nil
}

// mayHaveAdopted reports whether the name of a volume suggests that it has adopted a folder which overlaps use.Path. It serves as a filter, because
// reading all volumes is slow. The name of such a volume ends with a key that is derived from the folder's path.
func mayHaveAdopted(volume string, use app.FolderUse) bool {
	for folder := use.Path; folder != "/"; folder = path.Dir(folder) {
		if slices.ContainsFunc(compose.KeysOf(folder), func(key string) bool { return strings.HasSuffix(volume, "-"+key) }) {
			return true
		}
	}
	// If use adopts the folder, a volume that has adopted one of its subfolders matters too.
	return use.Adopted && strings.Contains(volume, "-"+compose.KeyPrefix(use.Path))
}

// isStale reports whether the volume holds newer data than use would get from its folder.
func (d deployed) isStale(use app.FolderUse, stored volume.Stored) bool {
	if !d.hasAdoptedFolder(stored) {
		return false
	}

	folder, owner := stored.Config[app.KeyAdopted], stored.Config[app.KeyStack]
	if !use.Adopted { // a plain mount is stale if it is the adopted folder or a part of it
		return app.PathIsWithin(use.Path, folder)
	}
	// A new adoption would copy stale data from any overlapping folder. The exception is a stack that adopts the same folder again, and so gets its volume.
	getsThatVolume := owner == use.Owner && use.Path == folder
	return app.PathsOverlap(use.Path, folder) && !getsThatVolume
}

// refuseStale returns the error for a folder whose newer data is in a volume.
func refuseStale(use app.FolderUse, stored volume.Stored) error {
	return refuse("a service would get the stale data in %s, because volume %s has taken the place of %s. Undo the change of adopt_folders or "+
		"of the mounts. Or write the volume back (%s), and run `incus storage volume unset %s %[2]s %[6]s`",
		use.Path, stored.Name, stored.Config[app.KeyAdopted], app.ManualURL+"guides/move-from-docker.md#the-way-back", stored.Pool, app.KeyAdopted)
}

// WrittenFolders warns about adopted folders that were modified after they were copied into their volume, because no service sees those
// modifications. Folders that cannot be read are skipped.
func (all Services) WrittenFolders(ctx context.Context, server *incus.Client) (warnings app.Warnings) {
	seen := map[string]bool{}
	for _, s := range all.Sorted() {
		if !s.hasReadableMounts() {
			continue
		}

		i := s.Observed.First()
		for _, device := range slices.Sorted(maps.Keys(i.Mounts)) {
			m := i.Mounts[device]
			if s.AdoptedFolders[m.Volume] == "" || seen[m.Volume] {
				continue
			}
			seen[m.Volume] = true
			if file := findModifiedFile(ctx, server.UseTarget(cmp.Or(s.Nodes()...)), i, m); file != "" {
				warnings = append(warnings, app.Warningf("Adopted folder was changed", "%s was changed after volume %s has taken its "+
					"place, and no service gets that change. Stop what writes there, such as Docker, and copy what you need into the service. "+
					"To end this warning, run `incus storage volume unset %s %[2]s %[4]s`.", s.AdoptedFolders[m.Volume]+file, m.Volume, m.Pool,
					app.KeyLastWrite))
			}
		}
	}
	return warnings
}

// findModifiedFile returns a file in the adopted folder of mount m that was modified after the copy. The path is relative to the folder and begins with a
// slash. The result is "" if there is no such file or the folder cannot be read.
func findModifiedFile(ctx context.Context, server *incus.Client, i *inventory.Instance, m inventory.Mount) string {
	stored, _, err := server.GetStoragePoolVolume(ctx, m.Pool, m.Volume)
	if err != nil {
		return ""
	}
	seconds, err := strconv.ParseInt(stored.Config[app.KeyLastWrite], 10, 64) // files modified after this Unix time are newer than the copy
	if err != nil {
		return ""
	}

	// The server's folders can be read only through an instance, so the instance also mounts the original folder, at app.AdoptedPath.
	folder, isLater := app.AdoptedPath(m.Volume), func(e incus.Entry) bool { return e.ModTime().After(time.Unix(seconds, 0)) }
	file, _ := server.SearchFolder(ctx, incus.FileTree{Instance: i.Name}, folder, isLater)
	if file == folder { // a single file was adopted
		return "/"
	}
	return strings.TrimPrefix(file, folder)
}
