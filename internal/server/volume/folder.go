package volume

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file copies files from a local folder beside the Compose file into a volume of a stack. The stack's services may modify these files, so before
// the provider replaces or deletes a file, it compares three versions: the local file, the file in the volume, and the version that it copied last.

// Titles of the warnings about a file that both the user and a service have written.
const (
	FileReplaced = "Changed file is replaced"
	FileKept     = "Local file is not copied"
)

// Untouched reports whether a file found in a volume matches digest, which is a renderer.File.Digest. The digest covers the mode too, so Untouched
// tries both the plain and the executable mode. found.Other marks a special or oversized file, which the provider can't have written.
func Untouched(found incus.FoundFile, digest string) bool {
	matchesWithMode := func(mode int) bool { return renderer.File{Content: found.Content, Mode: mode}.Digest() == digest }
	return !found.Other && (matchesWithMode(0o644) || matchesWithMode(0o755))
}

// FateOf decides what to do with a file that already exists in a volume at the path of a local file. copied is the digest of the version that the
// provider last wrote there, or empty if it has never written one.
func FateOf(found incus.FoundFile, local renderer.File, copied string) incus.ConflictPolicy {
	switch digest := local.Digest(); {
	case digest == copied: // the local file hasn't changed
		return incus.Keep
	case Untouched(found, copied), Untouched(found, digest): // no change by a service would be lost
		return incus.Replace
	case copied == "": // a service has created the file
		return incus.Keep
	}
	return incus.SetAside // both sides have changed the file
}

// Conflict returns the warning for a file that a service has written and that conflicts with the local file. It reports false if there is no
// conflict.
func Conflict(v renderer.Volume, found incus.FoundFile, local renderer.File) (app.Warning, bool) {
	// v.Common describes the stack's volume. Its Copied has the digest of each file as the provider last wrote it.
	lastCopiedDigest, filePath := v.Common.Copied[local.Path], path.Join(v.Path, local.Path)
	aside := filePath + incus.AsideSuffix
	if v.IsFile() {
		filePath, aside = v.Path, fmt.Sprintf("the file %s%s of volume %s", local.Path, incus.AsideSuffix, v.Common.Name())
	}

	switch fate := FateOf(found, local, lastCopiedDigest); {
	case fate == incus.SetAside:
		return app.Warning{Title: FileReplaced, UnlessRolledBack: true, Text: fmt.Sprintf("both you and a service have changed %s. Your version replaces it. "+
			"The service's version becomes %s, with a number if that name is taken. Copy what you need from it into your file.", filePath, aside)}, true
	case fate == incus.Keep && lastCopiedDigest == "":
		return app.Warningf(FileKept, "a service has written %s, so it stays, and your file has no effect. "+
			"To replace it, edit your file after this apply, and apply again.", filePath), true
	}
	return app.Warning{}, false
}

// CopyFolders brings the volumes of a stack up to date with their local folders. It deletes the files that were removed locally, unless a service has
// changed them, then creates the folders and writes the files. As with WriteFiles, no running instance may use the volumes.
func (s *Set) CopyFolders(ctx context.Context) error {
	for _, v := range s.withFiles() {
		if v.Want.Common == nil { // not a volume of a stack
			continue
		}

		var entries []incus.VolumeFile
		for _, name := range v.Want.Common.Removed {
			entries = append(entries, incus.VolumeFile{Path: name, Remove: true, IfFound: func(found incus.FoundFile) incus.ConflictPolicy {
				if Untouched(found, v.Want.Common.Copied[name]) {
					return incus.Replace // with Remove, this deletes the file
				}
				return incus.Keep
			}})
		}

		// Modes has the permissions of the local files and folders. Create the folders, and reset the permissions of the entries that Chmod lists.
		modes := v.Want.Common.Modes
		for _, name := range slices.Sorted(maps.Keys(modes)) {
			entry := s.volumeFile(name, modes[name])
			entry.Chmod = slices.Contains(v.Want.Common.Chmod, name)
			if entry.Folder || entry.Chmod {
				entries = append(entries, entry)
			}
		}

		for _, f := range v.Want.Common.Files {
			entry := s.volumeFile(f.Path, cmp.Or(modes[f.Path], renderer.Mode{FileMode: fs.FileMode(f.Permissions())}))
			entry.Content, entry.IfFound = f.Content, func(found incus.FoundFile) incus.ConflictPolicy {
				if w, conflict := Conflict(v.Want, found, f); conflict {
					s.store.Note(w)
				}
				return FateOf(found, f, v.Want.Common.Copied[f.Path])
			}
			entries = append(entries, entry)
		}

		if err := s.writeToVolume(ctx, v, entries); err != nil {
			return err
		}
	}
	return nil
}

// volumeFile returns the path, mode and owner that a local file or folder gets in the volume. The owner is normally the service's user, s.UID. A
// service that starts as root often switches to the owner of the local files later, as images with a PUID variable do. It could then not use folders
// and private files that belong to root. So if the service's user is root, all folders, and the files that others can't read, keep their local owner.
func (s *Set) volumeFile(name string, mode renderer.Mode) incus.VolumeFile {
	f := incus.VolumeFile{Path: name, Folder: mode.IsDir(), Mode: int(mode.Perm()), UID: s.UID, GID: s.GID}
	if s.UID == 0 && (mode.IsDir() || mode.Private()) {
		f.UID, f.GID = mode.UID, mode.GID
	}
	return f
}

// AdoptFiles copies single files from the stopped old instance into the volumes that hold these files from now on. For such a volume, Common.Adopts
// is the file's path in the volume. This migrates the stacks of earlier releases, which kept writable files in the instance itself. AdoptFiles returns
// the volumes that it has written to.
func (s *Set) AdoptFiles(ctx context.Context, old *inventory.Instance) ([]Placed, error) {
	var all []Placed
	for _, v := range s.Stored() {
		if v.Want.Common == nil || v.Want.Common.Adopts == "" {
			continue
		}
		from, name := TreeAt(old, v.Want.Path)
		if err := s.here().CopyFileToVolume(ctx, from, name, v.Pool, v.Name, v.Want.Common.Adopts); err != nil {
			return nil, fmt.Errorf("could not copy %s of %s to volume %s: %w", v.Want.Path, old.Name, v.Name, err)
		}
		all = append(all, v)
	}
	return all, nil
}

// TreeAt finds where the path name of an instance is stored. It returns the innermost volume that contains the path, or else the root disk, together
// with the path inside that volume or disk.
func TreeAt(i *inventory.Instance, name string) (tree incus.FileTree, inside string) {
	tree, inside = incus.FileTree{Instance: i.Name}, name
	for device, mounted := range i.Mounts {
		mountPath := path.Clean(app.DeviceAsWritten(i.OwnDevices[device])["path"]) // as the user has configured it
		rest, below := strings.CutPrefix(name+"/", mountPath+"/")
		if rest = path.Join("/", rest); below && len(rest) < len(inside) { // the innermost mount leaves the shortest rest
			tree, inside = incus.FileTree{Pool: mounted.Pool, Volume: mounted.Volume, Member: i.LocationOf(device).Node}, rest
		}
	}
	return tree, inside
}
