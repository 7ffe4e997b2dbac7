package stack

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file describes the stack's folders in shared storage for the apply: which ones it may create, and which data it should find in the others.
// Each folder carries a mark (an ID and a serial number), from which the apply can tell whether the folder holds the stack's latest data.
//
// Shared storage is a place that all nodes can reach, such as an NFS export. It has one folder for each volume, named after the volume's key.
// f.lastSharedFolders maps each key to the folder last used for it, or to "" for a local volume. A remount is a path in a container whose storage differs
// before (from) and after (to) the change.

// planShared returns the description of shared storage for deploy.Stack.Shared. It is empty if the stack does not use shared storage.
func (f facts) planShared(wants []plan.Request, remounts []remount) deploy.Shared {
	if f.builder.sharedRoot() == "" {
		return deploy.Shared{}
	}

	wants = slices.DeleteFunc(slices.Clone(wants), isRemovedOrStopped)
	shared := deploy.Shared{Export: f.builder.SharedStorage, Volumes: f.sharedVolumes(wants, remounts)}
	shared.NewFolders = f.newFolders(wants, shared.Volumes)
	for _, n := range f.builder.cluster.Nodes {
		isUsed := !slices.Contains(f.builder.DrainNodes, n.Name) || len(f.builder.placement.ServicesOn(n.Name)) > 0
		if n.Online() && isUsed {
			shared.Nodes = append(shared.Nodes, n.Name)
		}
	}

	getsOrMovesReplica := func(s ServiceChange) bool {
		return len(s.Want.App.Container.Options.SharedVolumes) > 0 && (s.Plan.Has(plan.Create) || s.leavesNode())
	}
	shared.HasNewReplica = f.change.priorState == nil || slices.ContainsFunc(f.change.Services, getsOrMovesReplica)
	shared.StartsInstance = f.change.priorState == nil || f.change.GetsNewInstances() || f.change.Repairs() || f.change.usesRestorePoint()
	return shared
}

// sharedVolumes returns the volumes in shared storage that the requests mount, sorted by key.
func (f facts) sharedVolumes(wants []plan.Request, remounts []remount) (all []deploy.SharedVolume) {
	folders := f.builder.sharedFolders()
	for _, key := range slices.Sorted(maps.Keys(folders)) {
		v := deploy.SharedVolume{Folder: folders[key], DockerName: f.builder.Project.Volume(key).Named, ConfigKey: f.builder.userVolumeName(key)}
		v.FolderByName = f.builder.folderByName(v.DockerName)
		v.FormerFolders = f.formerFolders(v.Folder)
		v.LastFolder = f.lastSharedFolders()[path.Base(v.Folder)]
		v.Start = f.expectedDataIn(v.Folder, remounts)
		v.Start.AcceptedMark = f.builder.VolumeSettings[key].AcceptData

		for _, want := range wants {
			for _, mount := range want.App.Container.Options.SharedVolumes {
				if mount.Folder != v.Folder {
					continue
				}
				v.Service = want.App.Config[app.KeyService]
				v.At = mount.Path
				v.Start.MayBeEmpty = v.Start.MayBeEmpty || slices.Contains(f.builder.Overrides[v.Service].StartEmpty, v.At)
			}
		}
		if isMounted := v.Service != ""; isMounted {
			all = append(all, v)
		}
	}
	return all
}

// expectedDataIn returns what the stack's history and the change imply about the data in a folder. Package dataloss uses that to decide whether services may
// start on the folder.
func (f facts) expectedDataIn(folder string, remounts []remount) dataloss.Start {
	isNew := f.deployed.services.Empty()
	s := dataloss.Start{
		Mark: dataloss.FirstMark(f.serverFingerprint, folder), WasUsed: f.lastSharedFolders()[path.Base(folder)] == folder,
		MayBeEmpty: isNew && f.builder.StartsEmpty, RestoresBackup: isNew && f.builder.RestoresBackup,
	}

	history := f.deployed.dataHistory.History
	last := history.Folders[path.Base(folder)]
	s.WasMarked = s.WasUsed && last.Path == folder                       // the stack has written its mark to this folder
	s.WasLeft = !s.WasUsed && slices.Contains(last.EarlierPaths, folder) // the stack once used this folder, and then moved to another one
	for _, m := range remounts {
		if !m.to.inSharedStorage || !app.PathIsWithin(m.to.sharedPath(), folder) {
			continue
		}
		// A mount moves into this folder, so the user is told to copy its data here. If the data comes from another folder in shared storage, expect that
		// folder's mark, unless the mark expected so far is newer or belongs to another volume.
		s.GetsCopy = true
		for _, former := range history.Folders {
			// IsSameOrNewer is true for the mark of the same volume with the same or a higher serial number.
			isLater := last.Mark == "" || dataloss.ParseMark(former.Mark).IsSameOrNewer(dataloss.ParseMark(last.Mark))
			if isLater && m.from.inSharedStorage && app.PathIsWithin(m.from.sharedPath(), former.Path) {
				last.Mark = former.Mark
				s.CopyIsMarked = m.from.sharedPath() == former.Path && m.to.sharedPath() == folder
			}
		}
	}

	if last.Mark != "" {
		s.Mark = dataloss.ParseMark(last.Mark)
	}
	return s
}

// formerFolders returns the folders that the volume used before it moved to folder. It is the value of plan.SharedFolder.EarlierPaths after the change.
func (f facts) formerFolders(folder string) []string {
	name := path.Base(folder)
	all := append(slices.Clone(f.deployed.dataHistory.History.Folders[name].EarlierPaths), f.lastSharedFolders()[name])
	return slices.DeleteFunc(sortedUnique(all), func(other string) bool { return other == "" || other == folder })
}

// folderByName returns the folder that belongs to a default Docker volume name, such as the folder "uploads" for "shop_uploads". It returns "" if
// dockerName does not have that form, or if a volume of the stack uses that folder.
func (b appBuilder) folderByName(dockerName string) string {
	key, isUsual := strings.CutPrefix(dockerName, b.Input.Name+"_")
	folder := path.Join(b.sharedRoot(), compose.VolumeKey(key))
	if !isUsual || slices.Contains(slices.Collect(maps.Values(b.sharedFolders())), folder) {
		return ""
	}
	return folder
}

// newFolders returns the folders that the apply may create, including newly mounted subfolders. A folder that has held data is only created again if
// it may start empty or is restored from a backup.
func (f facts) newFolders(wants []plan.Request, volumes []deploy.SharedVolume) (all []string) {
	for _, v := range volumes {
		if !v.Start.WasUsed || v.Start.MayBeEmpty || v.Start.RestoresBackup {
			all = append(all, v.Folder)
		}
	}

	// A mounted subfolder may be created if its volume's folder may, or if no service has mounted it so far.
	var present []string
	for _, s := range f.deployed.services {
		config, _ := s.Config()
		present = append(present, mapSlice(config.App.Container.Options.SharedVolumes, launcher.SharedVolume.Source)...)
	}
	for _, want := range wants {
		for _, v := range want.App.Container.Options.SharedVolumes {
			if v.Subpath != "" && (slices.Contains(all, v.Folder) || !slices.Contains(present, v.Source())) {
				all = append(all, v.Source())
			}
		}
	}
	return sortedUnique(all)
}

// sharedFolderWarnings warns if a new stack starts on existing data in shared storage, and about folders there that no service mounts any more.
func (f facts) sharedFolderWarnings(shared deploy.Shared, remounts []remount) (warnings app.Warnings) {
	if len(f.imageErrors) > 0 || f.change.isRestoredFromBackup {
		return nil
	}

	var used []string
	for _, v := range shared.Volumes {
		used = append(used, v.Folder)
		if f.change.priorState == nil && v.Start.WasUsed && !v.Start.RestoresBackup {
			warnings.Addf(deploy.ExistingData, "the new stack starts on %s, which an earlier stack of this name has left. To start empty, "+
				"first move that folder away, and set overrides = { %q = { start_empty = [%q] } }.", v.Folder, v.Service, v.At)
		}
	}

	for _, folder := range slices.Sorted(maps.Values(f.lastSharedFolders())) {
		isLeft := func(m remount) bool { return m.from.inSharedStorage && app.PathIsWithin(m.from.sharedPath(), folder) }
		mounts := func(s ServiceChange) bool {
			return slices.Contains(s.Want.App.Container.Options.SharedFolders(), folder)
		}
		wasMounted := f.deployed.services.any(func(s *Service) bool { return slices.Contains(s.SharedFolders, folder) })
		switch {
		case folder == "", slices.Contains(used, folder), slices.ContainsFunc(f.change.Services, mounts):
		case slices.ContainsFunc(remounts, isLeft): // the check of the remount reports this folder
		case f.change.priorState == nil:
			warnings.Addf(unusedDataTitle, "an earlier stack of this name has left %s in shared storage, which no service mounts. "+
				"Mount it, or delete it if you don't need its data.", folder)
		case wasMounted:
			warnings.Addf(volume.Kept, "no service mounts %s in shared storage any more. It is kept with its data. "+
				"If you have renamed a service or a volume, the new one starts empty.", folder)
		}
	}
	return warnings
}
