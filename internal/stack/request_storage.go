package stack

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file validates the argument `volumes` and plans the imports that fill new volumes, from import_from or from an adopted folder. It also tells
// the user where the data of each new volume comes from.
//
// An adopted folder is a server folder that the argument adopt_folders turns into a volume. In a renderer.Volume, Common describes a volume that the
// stack owns, and is nil for an external one. A volume has a key in the Compose files, and a name in Incus; f.composeKeys maps the name to the key.
// A remount is a path in a container whose data is in another location after the change.

// storageOf returns the settings for a volume, with the source of its import resolved. v.Common.Name must already be the volume's name in Incus.
func (f facts) storageOf(v renderer.Volume) Storage {
	key := f.composeKeys[v.Common.Name()]
	s := f.builder.VolumeSettings[key]
	if s.ImportFrom == FromDocker {
		s.ImportFrom = cmp.Or(f.builder.Project.DockerFolders[key], FromDocker)
	}

	s.ImportFrom = cmp.Or(s.ImportFrom, v.Common.Folder)
	s.UserKey = cmp.Or(s.UserKey, v.Common.Folder)
	return s
}

// storagePlan holds the imports that fill new volumes, the related warnings, and an error if the settings are invalid.
type storagePlan struct {
	imports  []deploy.Import
	warnings app.Warnings
	refusal  error
}

// planStorage validates the argument `volumes`, and plans the imports for all volumes that the requests mount.
func (f facts) planStorage(wants []plan.Request, remounts []remount) (p storagePlan) {
	// Choose one mount for each volume, preferring a writable one.
	mounted := map[string]renderer.Volume{}
	for _, want := range wants {
		for _, v := range want.App.Volumes {
			if v.Common == nil || len(want.ReplicaList()) == 0 {
				continue
			}
			if !v.ReadOnly || !f.change.isMountedWritable(v.Common.Name()) {
				mounted[f.composeKeys[v.Common.Name()]] = v
			}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(f.builder.VolumeSettings)) {
		if err := f.checkVolumeKey(key, mounted); err != nil {
			return storagePlan{refusal: err}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(mounted)) {
		for _, s := range f.importSourcesOf(mounted[key]) {
			one := f.planVolume(mounted[key], s, remounts)
			p.imports = append(p.imports, one.imports...)
			p.warnings.Add(one.warnings...)
			if one.refusal != nil {
				return storagePlan{warnings: p.warnings, refusal: one.refusal}
			}
		}
	}
	p.refusal = f.checkFirstUses(wants)
	return f.withDataChecks(p)
}

// checkVolumeKey returns an error if the element of `volumes` with the given key cannot take effect. mounted holds the mounted volumes by key.
// Images can declare volumes too, so every key is accepted while an image can't be read.
func (f facts) checkVolumeKey(key string, mounted map[string]renderer.Volume) error {
	if s := f.builder.VolumeSettings[key]; s.AcceptData != "" && !f.builder.storageChoices[key].isShared && len(f.imageErrors) == 0 {
		return refuse("volumes has accept_data for %q, which is not in shared storage. Remove it", s.UserKey)
	}
	if s, choice := f.builder.VolumeSettings[key], f.builder.storageChoices[key]; s.SharedReason != "" && choice.why != "" && !choice.isShared {
		return refuse("volumes has shared for %q, but that volume is local, because %s. Remove it", s.UserKey, choice.why)
	}
	if mounted[key].Common != nil || f.builder.storageChoices[key].isShared || len(f.imageErrors) > 0 {
		return nil
	}

	keys := slices.Concat(slices.Sorted(maps.Keys(mounted)), slices.Sorted(maps.Keys(f.builder.sharedFolders())))

	// The key is no mounted volume. It may still name a VOLUME that an image declares below a mount, but such a folder can only be imported into.
	s, inner := f.builder.VolumeSettings[key], f.nestedImageVolumes()
	at := slices.IndexFunc(inner, func(v dataPath) bool { return v.key() == key })
	switch {
	case at < 0: // the key names neither a volume nor a VOLUME of an image below a mount
		return refuse("volumes has %q, but the stack has no such volume. It has: %s", s.UserKey,
			strings.Join(mapSlice(keys, f.builder.userVolumeName), ", "))
	case inner[at].inSharedStorage, s.LocalReason != "", f.builder.Input.ShareSafe[key] != "":
		return refuse("volumes has %q, which is only a folder of the mount at %s. Set local or share_safe for the volume of that mount",
			s.UserKey, inner[at].volume.Path)
	case inner[at].isServerFolder():
		return refuse("volumes has %q, but that is %s, which no import changes. To make it a part of a volume, set %s", s.UserKey, inner[at].location,
			compose.AdoptLine(append(slices.Clone(f.builder.Input.AdoptFolders), inner[at].mountedFolder())))
	case s.Size != "" || s.Pool != "":
		return refuse("volumes has %q, which is a folder in %s. Move its size and pool to %q", s.UserKey, inner[at].location,
			f.builder.userVolumeName(f.composeKeys[inner[at].storageName()]))
	}
	return nil
}

// userVolumeName returns the name under which the user refers to a volume in the argument `volumes`: its path if it replaces a folder, and otherwise its key.
func (b appBuilder) userVolumeName(key string) string { return cmp.Or(b.Project.Folders[key], key) }

// awaitsBackup reports whether the stack has no volumes yet, and is about to get them from a backup.
func (f facts) awaitsBackup() bool {
	lacksData := f.deployed.services.Empty() || f.change.losesData(f.deployed)
	return f.builder.RestoresBackup && !f.change.isRestoredFromBackup && lacksData && len(f.deployed.volumes) == 0
}

// folderTitle is the title of the warnings that explain which volume replaces a folder.
const folderTitle = "Folders and volumes"

// planVolume plans the import of one source into volume v. If nothing is imported, it may return a warning or an error that explains why.
func (f facts) planVolume(v renderer.Volume, s importSource, remounts []remount) (p storagePlan) {
	name := v.Common.Name()
	folder := f.builder.Project.Folders[f.composeKeys[name]] // the folder that the volume replaces, if any
	mustWaitForStop := slices.ContainsFunc(f.importSourcesOf(v), func(one importSource) bool {
		return one.ImportFrom != "" && f.mayWriteToSource(one.ImportFrom, name, remounts)
	})

	switch stored, exists := f.deployed.volumes[name]; {
	case exists && s.Pool != "" && s.Pool != stored.Pool:
		p.refusal = refuse("volume %s is in pool %q, and stays there. To move it, destroy the stack, which keeps its volumes, "+
			"run `incus storage volume move %[2]s/%[1]s %[3]s/%[1]s`, and apply again", name, stored.Pool, s.Pool)
	case stored.Config[app.KeyRestoring] != "": // the data comes from a backup, and no apply has succeeded since
	case s.ImportFrom == FromDocker: // storageOf found no Docker volume for it
		p.refusal = refuse("import_from of %q is %q, but that is only for a named volume. Write the absolute path of its folder", s.UserKey, FromDocker)
	// Repeat the import of a failed update, or import a folder that running services still write to.
	case s.ImportFrom != "" && f.deployed.isUnfinishedImport(stored), s.ImportFrom != "" && !exists && mustWaitForStop:
		return f.planImportInDowntime(deploy.Import{
			Volume: v, From: s.ImportFrom, Subfolder: s.targetFolder, AdoptRoot: s.adoptedRoot, VolumeExists: exists,
		}, s.UserKey)
	case f.deployed.isUnfinishedImport(stored):
		p.refusal = refuse("volume %s has what the import of a failed update has copied, which may be outdated or incomplete. "+
			"To copy again, set import_from. To start empty, give the volume another name", name)
	// An existing volume is never overwritten. Warn if it is a leftover that no service mounts now, or was not filled from this source.
	case exists && s.ImportFrom != "" &&
		(f.builder.volumeKeys.isUnmounted[name] || !strings.Contains(stored.Config[app.KeyImported], "from "+s.ImportFrom+" at ")):
		p.warnings.Addf("Nothing is imported", "volume %s exists, so %s is not read. Its last import: %s. To import, destroy the stack, and rename the volume "+
			"with `incus storage volume rename %s %[1]s old-%[1]s`.", name, s.ImportFrom, cmp.Or(stored.Config[app.KeyImported], "none"), stored.Pool)
	case exists && folder != "" && f.builder.volumeKeys.isUnmounted[name]:
		p.warnings.Addf(folderTitle, "%s is the existing volume %s, not a folder of the server.", folder, name)
	case exists && f.builder.volumeKeys.isUnmounted[name] && f.change.priorState == nil && !f.change.isRestoredFromBackup:
		p.warnings.Addf(deploy.ExistingData, "the new stack starts on volume %s, which an earlier stack of this name has left. "+
			"To start empty, first run `incus storage volume delete %s %[1]s`.", name, stored.Pool)
	case exists, f.awaitsBackup(): // the volume has its data, or gets it from the backup
	case slices.Contains(f.missingArchives, s.ImportFrom):
		p.refusal = refuse("import_from of %q is %s, but the machine that runs Terraform has no such file", s.UserKey, s.ImportFrom)
	case s.ImportFrom != "":
		p.imports = append(p.imports, deploy.Import{Volume: v, From: s.ImportFrom, Subfolder: s.targetFolder, AdoptRoot: s.adoptedRoot})
		what := "the new volume " + name
		if s.targetFolder != "" {
			what = "a folder in " + what
		}
		text := fmt.Sprintf("%s is %s, and gets only a copy of %s. Stop all that uses the source before the apply.", s.UserKey, what, s.ImportFrom)
		if s.adoptedRoot != "" {
			text += " " + staleFolderText
		}
		p.warnings.Addf(folderTitle, "%s", text)
	case folder != "" && len(v.Common.Files) == 0:
		p.warnings.Addf(folderTitle, "%s is the new volume %s, and starts empty. To use a folder of the server, write its absolute path. "+
			"To bring data in, set import_from in `volumes`.", folder, name)
	case folder != "":
		p.warnings.Addf(folderTitle, "%s is the new volume %s, and gets a copy of its files (%d). Nothing is copied back.", folder, name, len(v.Common.Files))
	}
	return p
}

// mayWriteToSource reports whether the running services may write to the source of an import, so that the copy must wait until they have stopped. A symbolic
// link may give their folder another name, so any server folder that the volume replaces counts too.
func (f facts) mayWriteToSource(source, volumeName string, remounts []remount) bool {
	if deploy.IsArchive(source) || !f.change.GetsNewInstances() {
		return false
	}
	return slices.ContainsFunc(f.deployed.writableServerFolders(), func(folder string) bool { return app.PathsOverlap(folder, path.Clean(source)) }) ||
		slices.ContainsFunc(remounts, func(m remount) bool { return m.from.isServerFolder() && m.to.storageName() == volumeName })
}

// planImportInDowntime plans an import that runs while the stack's services are stopped. userKey is the user's name for the volume.
func (f facts) planImportInDowntime(i deploy.Import, userKey string) (p storagePlan) {
	i.WaitsForStop = true
	p.imports = []deploy.Import{i}

	text := fmt.Sprintf("%s is volume %s, and gets a copy of %s while all services are stopped, which adds to the downtime. "+
		"The source stays as it is, and a failed update returns to it.", userKey, i.Volume.Common.Name(), i.From)
	if i.AdoptRoot != "" {
		text += " " + staleFolderText
	}
	if f.builder.Policy.Rehearse {
		text += " This update is not rehearsed, because the volume has no data before the stop."
	}
	p.warnings.Addf("Folder is copied into a volume", "%s", text)
	return p
}
