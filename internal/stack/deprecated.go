package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file keeps stacks working that earlier versions of the provider created. Those versions are identified by their commit, such as 4a513180.
//
// Most of the file is about writable single-file mounts. Version 4a513180 copied such a file into each instance that mounts it, whereas it now lives
// in a volume. An old stack stays as it is until its instances are next replaced, and each file then moves into its volume. The other functions
// deal with file permissions, ~ and ${PWD}, which earlier versions also treated differently.

// keepsFilesInInstances reports whether no existing service mounts one of the volumes for writable files, so that the stack may still keep those
// files in its instances.
func (d *Draft) keepsFilesInInstances(existing Services) bool {
	return !existing.any(func(s *Service) bool {
		return slices.ContainsFunc(d.Project.FileVolumes(), func(name string) bool { return slices.Contains(s.Volumes, name) })
	})
}

// privateFileWarnings warns about files that other users can no longer read once the instances created by version 4a513180 are replaced.
func (c Change) privateFileWarnings() (all app.Warnings) {
	for _, s := range c.Services {
		// A level is a version's way of reading Compose files, and FirstLevel is that of 4a513180. Only a service that leaves it now is affected.
		if s.existing == nil || s.existing.level() > compose.FirstLevel || c.compatLevel == compose.FirstLevel {
			continue
		}
		var paths []string
		for _, v := range s.Want.App.Volumes {
			paths = append(paths, mapSlice(compose.PrivatePaths(v.Common), func(name string) string { return v.Path + name })...)
		}
		for _, f := range s.Want.App.Files {
			const readableByOthers = 0o004
			if f.ForUser && f.Permissions()&readableByOthers == 0 { // with ForUser, the container's user owns the file
				paths = append(paths, f.Path)
			}
		}
		if len(paths) > 0 {
			all = append(all, app.Warningf("Files become private", "as in Docker, other users in service %s can no longer read %s. "+
				"If they must, run `chmod o+rX` on the local files first.", s.Name, inventory.Joined(paths)))
		}
	}
	return all
}

// checkTilde returns an error if volume v would replace a mounted home folder of the server. Version 4a513180 resolved ~ in an included Compose file
// to a folder of the server, whereas such a path is now a volume, which would start empty.
func (b appBuilder) checkTilde(service string, before renderer.App, v renderer.Volume) error {
	folder := b.Project.Folders[v.Common.Key]
	for _, device := range before.Devices {
		if strings.HasPrefix(folder, "~") && app.IsHostPath(device) && device["path"] == v.Path {
			return fmt.Errorf("%w: %s is the server's %s now, but %s is a volume. To keep using the data, write its absolute path. "+
				"To start without it, set overrides = { %q = { start_empty = [%[2]q] } }", inventory.ErrRefused, v.Path, device["source"], folder, service)
		}
	}
	return nil
}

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
				all.warnings.Addf("Changes to a file are lost", "service %s has its own copy of %s, which this apply deletes. "+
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

// withFormerPWD returns the project loaded with compose.Input.PWDOfFile if the existing stack depends on that former meaning of ${PWD}, and nil
// otherwise. With the option, ${PWD} in an included or extended file is the folder of that file. now is the project loaded without the option, or nil
// if that failed. The stack depends on the option if its files load only with it, or if a deployed service matches the files only with it.
func withFormerPWD(ctx context.Context, in compose.Input, now *compose.Project, existing Services) *compose.Project {
	if len(existing) == 0 || (now != nil && !now.NestsPWD) { // the stack is new, or the option makes no difference
		return nil
	}
	in.PWDOfFile = true
	former, err := compose.Load(ctx, in)
	if err != nil {
		return nil
	}
	if now != nil && !existing.any(func(s *Service) bool { return s.matchesOnlyFirst(former, now) }) {
		return nil
	}

	former.Notes.Add(app.Warning{Title: compose.Differs, Kind: app.ShownOnce, Text: "in an included or extended file of this stack, ${PWD} is the folder " +
		"of that file. In Docker and in a new stack, it is that of the project. Write . in its place to keep these paths."})
	return former
}

// matchesOnlyFirst reports whether the existing service has a volume or a key value that matches the first project but not the second. The two projects
// come from the same files, loaded with different options.
func (s *Service) matchesOnlyFirst(one, other *compose.Project) bool {
	inOne, _ := one.Service(s.Name)
	inOther, _ := other.Service(s.Name)
	otherKeys := shortDigests(inOther.Keys)
	for key, digest := range shortDigests(inOne.Keys) {
		if digest == s.KeyDigests[key] && digest != otherKeys[key] {
			return true
		}
	}
	return slices.ContainsFunc(s.Volumes, func(name string) bool { return one.Mounts(name) && !other.Mounts(name) })
}
