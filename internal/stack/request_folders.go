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
// Each folder carries a mark (see dataloss.Mark), from which the apply can tell whether the folder holds the stack's latest data.

// planShared returns the description of shared storage for deploy.Stack.Shared. It is empty if the stack does not use shared storage.
func (f facts) planShared(wants []plan.Request, remounts []remount) deploy.Shared {
	if f.resolved.sharedFolder() == "" {
		return deploy.Shared{}
	}

	wants = slices.DeleteFunc(slices.Clone(wants), isIdle)
	shared := deploy.Shared{Export: f.resolved.SharedStorage, Volumes: f.sharedVolumes(wants, remounts)}
	shared.New = f.newFolders(wants, shared.Volumes)
	for _, n := range f.resolved.cluster.Nodes {
		isUsed := !slices.Contains(f.resolved.Drained, n.Name) || len(f.resolved.placed.ServicesOn(n.Name)) > 0
		if n.Online() && isUsed {
			shared.Nodes = append(shared.Nodes, n.Name)
		}
	}

	arrives := func(s ServiceChange) bool {
		return len(s.Want.App.Container.Options.Shared) > 0 && (s.Plan.Has(plan.Create) || s.leavesNode())
	}
	shared.Arrives = f.change.prior == nil || slices.ContainsFunc(f.change.Services, arrives)
	shared.Starts = f.change.prior == nil || f.change.GetsInstances() || f.change.Repairs() || f.change.restores()
	return shared
}

// sharedVolumes returns the volumes in shared storage that the requests mount, sorted by key.
func (f facts) sharedVolumes(wants []plan.Request, remounts []remount) (all []deploy.SharedVolume) {
	folders := f.resolved.sharedFolders()
	for _, key := range slices.Sorted(maps.Keys(folders)) {
		v := deploy.SharedVolume{Folder: folders[key], Named: f.resolved.Project.Volume(key).Named, Written: f.resolved.asWritten(key)}
		v.ByName = f.resolved.folderByName(v.Named)
		v.Left = f.leftFolders(v.Folder)
		v.Start = f.startOf(v.Folder, remounts)
		v.Start.Accepts = f.resolved.Storage[key].Accepts

		for _, want := range wants {
			for _, mount := range want.App.Container.Options.Shared {
				if mount.Folder != v.Folder {
					continue
				}
				v.Service = want.App.Config[app.KeyService]
				v.At = mount.Path
				v.Start.MayBeEmpty = v.Start.MayBeEmpty || slices.Contains(f.resolved.Overrides[v.Service].StartEmpty, v.At)
			}
		}
		if v.Service != "" {
			all = append(all, v)
		}
	}
	return all
}

// startOf returns what the stack's history and the change imply about the data in a folder. Package dataloss uses that to decide whether services may
// start on the folder.
func (f facts) startOf(folder string, remounts []remount) dataloss.Start {
	isNew := f.deployed.now.Empty()
	s := dataloss.Start{
		Mark: dataloss.FirstMark(f.certificate, folder), WasUsed: f.lastSharedFolders()[path.Base(folder)] == folder,
		MayBeEmpty: isNew && f.resolved.StartsEmpty, Restores: isNew && f.resolved.RestoresBackup,
	}

	history := f.deployed.past.History
	last := history.Folders[path.Base(folder)]
	s.WasMarked = s.WasUsed && last.Path == folder
	s.WasLeft = !s.WasUsed && slices.Contains(last.Left, folder)
	for _, m := range remounts {
		if !m.to.shared || !app.Within(m.to.source(), folder) {
			continue
		}
		s.GetsCopy = true
		for _, former := range history.Folders { // a copy under a new key inherits the mark of the old folder
			isLater := last.Mark == "" || dataloss.ParseMark(former.Mark).Vouches(dataloss.ParseMark(last.Mark))
			if isLater && m.from.shared && app.Within(m.from.source(), former.Path) {
				last.Mark = former.Mark
				s.CopyIsMarked = m.from.source() == former.Path && m.to.source() == folder
			}
		}
	}

	if last.Mark != "" {
		s.Mark = dataloss.ParseMark(last.Mark)
	}
	return s
}

// leftFolders returns the folders that the volume used before it moved to folder. It is the value of plan.SharedFolder.Left after the change.
func (f facts) leftFolders(folder string) []string {
	name := path.Base(folder)
	all := append(slices.Clone(f.deployed.past.History.Folders[name].Left), f.lastSharedFolders()[name])
	return slices.DeleteFunc(sortedUnique(all), func(other string) bool { return other == "" || other == folder })
}

// folderByName returns the folder that belongs to a default Docker volume name, such as the folder "uploads" for "shop_uploads". It returns "" if
// named does not have that form, or if a volume of the stack uses that folder.
func (b appBuilder) folderByName(named string) string {
	key, isUsual := strings.CutPrefix(named, b.Input.Name+"_")
	folder := path.Join(b.sharedFolder(), compose.VolumeKey(key))
	if !isUsual || slices.Contains(slices.Collect(maps.Values(b.sharedFolders())), folder) {
		return ""
	}
	return folder
}

// newFolders returns the folders that the apply may create, including newly mounted subfolders. A folder that has held data is only created again if
// it may start empty or is restored from a backup.
func (f facts) newFolders(wants []plan.Request, volumes []deploy.SharedVolume) (all []string) {
	for _, v := range volumes {
		if !v.Start.WasUsed || v.Start.MayBeEmpty || v.Start.Restores {
			all = append(all, v.Folder)
		}
	}

	var present []string
	for _, s := range f.deployed.now {
		config, _ := s.Config()
		present = append(present, each(config.App.Container.Options.Shared, launcher.SharedVolume.Source)...)
	}
	for _, want := range wants {
		for _, v := range want.App.Container.Options.Shared {
			if v.Subpath != "" && (slices.Contains(all, v.Folder) || !slices.Contains(present, v.Source())) {
				all = append(all, v.Source())
			}
		}
	}
	return sortedUnique(all)
}

// sharedFolderWarnings warns if a new stack starts on existing data in shared storage, and about folders there that no service mounts any more.
func (f facts) sharedFolderWarnings(shared deploy.Shared, remounts []remount) (warnings app.Warnings) {
	if len(f.imageErrors) > 0 || f.change.isRestored {
		return nil
	}

	var used []string
	for _, v := range shared.Volumes {
		used = append(used, v.Folder)
		if f.change.prior == nil && v.Start.WasUsed && !v.Start.Restores {
			warnings.Addf(deploy.ExistingData, "the new stack starts on %s, which an earlier stack of this name has left. To start empty, "+
				"first move that folder away, and set overrides = { %q = { start_empty = [%q] } }.", v.Folder, v.Service, v.At)
		}
	}

	for _, folder := range slices.Sorted(maps.Values(f.lastSharedFolders())) {
		isLeft := func(m remount) bool { return m.from.shared && app.Within(m.from.source(), folder) }
		mounts := func(s ServiceChange) bool {
			return slices.Contains(s.Want.App.Container.Options.SharedFolders(), folder)
		}
		wasMounted := f.deployed.now.any(func(s *Service) bool { return slices.Contains(s.Shared, folder) })
		switch {
		case folder == "", slices.Contains(used, folder), slices.ContainsFunc(f.change.Services, mounts):
		case slices.ContainsFunc(remounts, isLeft): // the check of the remount reports this folder
		case f.change.prior == nil:
			warnings.Addf(unusedDataTitle, "an earlier stack of this name has left %s in shared storage, which no service mounts. "+
				"Mount it, or delete it if you don't need its data.", folder)
		case wasMounted:
			warnings.Addf(volume.Kept, "no service mounts %s in shared storage any more. It is kept with its data. "+
				"If you have renamed a service or a volume, the new one starts empty.", folder)
		}
	}
	return warnings
}
