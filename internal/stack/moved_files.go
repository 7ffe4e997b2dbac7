package stack

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file moves the data of writable single-file mounts into volumes. Release 4a513180 copied such a file into each instance that mounts it.

// movedFile is a writable file that moves from the instances into a volume. Each service has its own copy so far, and one of the copies becomes the
// file that all services share.
type movedFile struct {
	pathByApp     map[string]string // by App name: the path in the volume at which the App's copy is saved
	sharedCopy    *incus.FoundFile  // the copy that becomes the shared file; nil if it could not be read
	copiedDigests map[string]string // by path in the volume: the digest of the shared file as the provider first wrote it
}

// movedFiles holds all files that the change moves into volumes, and the related warnings.
type movedFiles struct {
	byVolume map[string]*movedFile
	warnings app.Warnings
}

// findMovedFiles finds the writable files that move from replaced instances into volumes. It also warns about modified files that get no volume,
// because they are deleted together with their instance.
func (r reader) findMovedFiles(ctx context.Context) movedFiles {
	all := movedFiles{byVolume: map[string]*movedFile{}}
	for _, s := range r.change.Services {
		now := r.deployed.services[s.Want.App.Name]
		hasInstance := now != nil && now.record != nil && now.Observed.First() != nil
		if !hasInstance || (!s.Removed() && !s.Plan.Has(plan.Replace)) {
			continue
		}

		before := now.record.Config.load().App // the service's configuration as it was last applied
		// The service can write to a file that its user owns (ForUser).
		writable := slices.DeleteFunc(slices.Clone(before.Files), func(f renderer.File) bool { return !f.ForUser || !compose.MayBeData(f.Path) })
		if len(writable) == 0 {
			continue
		}
		found := r.filesOf(ctx, now, before)
		pushed := pushedDigests(s, now, before, found)
		for _, f := range writable {
			at := slices.IndexFunc(s.Want.App.Volumes, func(v renderer.Volume) bool { return v.IsFile() && v.Path == f.Path })
			switch {
			case at >= 0: // a volume now holds the file
				all.addCopy(s, s.Want.App.Volumes[at], found[f.Path], pushed[f.Path])
			case found[f.Path] == nil || !volume.Untouched(*found[f.Path], pushed[f.Path]):
				all.warnings.Addf(app.LostChangesTitle, "service %s has its own copy of %s, which this apply deletes. "+
					"To keep it, first run `homelabops cp %s:%[2]s .`", s.Name, f.Path, now.Observed.First().Name)
			}
		}
	}
	return all
}

// addCopy registers the copy of a file that service s has in its instance. pushed is the digest of the file as it was originally written there. The
// first modified copy becomes the shared file. All other copies are saved next to it, with the App's name as a suffix.
func (all *movedFiles) addCopy(s ServiceChange, v renderer.Volume, found *incus.FoundFile, pushed string) {
	name, self := v.Common.Name(), s.Want.App.Name
	m := cmp.Or(all.byVolume[name], &movedFile{pathByApp: map[string]string{}})
	all.byVolume[name] = m
	// A copy that could not be read counts as modified.
	changed := func(f *incus.FoundFile, digest string) bool { return f == nil || !volume.Untouched(*f, digest) }
	// An earlier copy remains the shared file, unless that copy is unmodified and this one is modified. renderer.OnlyFile is the shared file's path.
	if len(m.pathByApp) > 0 && (!changed(found, pushed) || changed(m.sharedCopy, m.copiedDigests[renderer.OnlyFile])) {
		m.pathByApp[self] = renderer.OnlyFile + "." + self
		// Warn if this copy has changes that the shared file may lack.
		if changed(found, pushed) && (found == nil || m.sharedCopy == nil || *found != *m.sharedCopy) {
			all.warnings.Addf(volume.FileReplaced, "from now on, the services share %s. The version of service %s becomes the file %s of volume %s.",
				v.Path, s.Name, m.pathByApp[self], name)
		}
		return
	}

	// This copy becomes the shared file.
	for other := range m.pathByApp {
		m.pathByApp[other] = renderer.OnlyFile + "." + other
	}
	m.pathByApp[self] = renderer.OnlyFile
	m.sharedCopy = found
	m.copiedDigests = map[string]string{}
	if pushed != "" {
		m.copiedDigests[renderer.OnlyFile] = pushed
	}
}

// filesOf reads the files that the provider wrote into the service's instance, keyed by path. Files that cannot be read are left out.
func (r reader) filesOf(ctx context.Context, now *Service, before renderer.App) map[string]*incus.FoundFile {
	i, all := now.Observed.First(), map[string]*incus.FoundFile{}
	for _, f := range before.Files {
		tree, inside := volume.TreeAt(i, f.Path)
		if found, _ := r.fileClient.FindFiles(ctx, tree, []string{inside}); found[inside] != nil {
			all[f.Path] = found[inside]
		}
	}
	return all
}

// maxAmbiguousFiles limits the number of files for which pushedDigests tries two digests, because each such file doubles the number of combinations.
const maxAmbiguousFiles = 8

// pushedDigests returns the digest that each file had when the provider wrote it into the instance, keyed by path, or nil if that cannot be determined.
//
// The service's record only stores one combined digest of all files. Unless a file was modified both locally and in the instance, its original
// content equals one of those two versions. So the function tries all combinations until one matches the combined digest.
func pushedDigests(s ServiceChange, now *Service, before renderer.App, found map[string]*incus.FoundFile) map[string]string {
	local, digests := compose.ContentOf(s.Want.App), map[string]string{}
	for _, v := range before.Volumes {
		if v.Common != nil {
			for path, digest := range now.record.CopiedDigests[v.Common.Name()] {
				digests[v.Path+path] = digest
			}
		}
	}

	// Each guess is a complete map from path to digest. The digests of the files in volumes are recorded, so all guesses begin with them.
	guesses := []map[string]string{digests}
	for _, f := range before.Files {
		digests := []string{local[f.Path]}
		if present := found[f.Path]; present != nil {
			f.Content = present.Content
			if f.Digest() != local[f.Path] && len(guesses) < 1<<maxAmbiguousFiles {
				digests = append(digests, f.Digest())
			}
		}
		var more []map[string]string
		for _, guess := range guesses {
			for _, digest := range digests {
				more = append(more, maps.Clone(guess))
				more[len(more)-1][f.Path] = digest
			}
		}
		guesses = more
	}

	for _, guess := range guesses {
		if shortDigests(map[string]string{"files": compose.ContentDigest(guess)})["files"] == now.KeyDigests["files"] {
			return guess
		}
	}
	return nil
}
