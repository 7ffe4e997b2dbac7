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

// A volume of a stack gets files from a folder beside the Compose file. Its services may change them, so the provider looks at each file
// before it replaces or deletes it.

// The titles of the warnings about a file that both sides have changed.
const (
	FileReplaced = "Changed file is replaced"
	FileKept     = "Local file is not copied"
)

// Untouched reports whether a file has the content of which digest is the renderer.File.Digest.
func Untouched(found incus.FoundFile, digest string) bool {
	is := func(mode int) bool { return renderer.File{Content: found.Content, Mode: mode}.Digest() == digest }
	return !found.Other && (is(0o644) || is(0o755))
}

// FateOf decides what happens to the file that a volume has at the path of a local file. copied is the digest of what the provider has last
// written there; empty for nothing.
func FateOf(found incus.FoundFile, local renderer.File, copied string) incus.ConflictPolicy {
	switch digest := local.Digest(); {
	case digest == copied:
		return incus.Keep
	case Untouched(found, copied), Untouched(found, digest):
		return incus.Replace
	case copied == "":
		return incus.Keep
	}
	return incus.SetAside
}

// Conflict returns the warning about a file that a service has written and that differs from the local one. It reports false for other files.
func Conflict(v renderer.Volume, found incus.FoundFile, local renderer.File) (app.Warning, bool) {
	copied, at := v.Common.Copied[local.Path], path.Join(v.Path, local.Path)
	aside := at + incus.AsideSuffix
	if v.IsFile() {
		at, aside = v.Path, fmt.Sprintf("the file %s%s of volume %s", local.Path, incus.AsideSuffix, v.Common.Name())
	}
	switch fate := FateOf(found, local, copied); {
	case fate == incus.SetAside:
		return app.Warning{Title: FileReplaced, UnlessRolledBack: true, Text: fmt.Sprintf("both you and a service have changed %s. Your version replaces it. "+
			"The service's version becomes %s, with a number if that name is taken. Copy what you need from it into your file.", at, aside)}, true
	case fate == incus.Keep && copied == "":
		return app.Warningf(FileKept, "a service has written %s, so it stays, and your file has no effect. "+
			"To replace it, edit your file after this apply, and apply again.", at), true
	}
	return app.Warning{}, false
}

// CopyFolders writes the files that the volumes of a stack get from folders. It has the same requirements as WriteFiles.
func (s *Set) CopyFolders(ctx context.Context) error {
	for _, v := range s.withFiles() {
		if v.Want.Common == nil {
			continue
		}
		var inside []incus.VolumeFile
		for _, name := range v.Want.Common.Removed {
			inside = append(inside, incus.VolumeFile{Path: name, Remove: true, IfFound: func(found incus.FoundFile) incus.ConflictPolicy {
				if Untouched(found, v.Want.Common.Copied[name]) {
					return incus.Replace
				}
				return incus.Keep
			}})
		}
		modes := v.Want.Common.Modes
		for _, name := range slices.Sorted(maps.Keys(modes)) {
			entry := s.entry(name, modes[name])
			entry.Chmod = slices.Contains(v.Want.Common.Chmod, name)
			if entry.Folder || entry.Chmod {
				inside = append(inside, entry)
			}
		}
		for _, f := range v.Want.Common.Files {
			entry := s.entry(f.Path, cmp.Or(modes[f.Path], renderer.Mode{FileMode: fs.FileMode(f.Permissions())}))
			entry.Content, entry.IfFound = f.Content, func(found incus.FoundFile) incus.ConflictPolicy {
				if w, conflict := Conflict(v.Want, found, f); conflict {
					s.store.Note(w)
				}
				return FateOf(found, f, v.Want.Common.Copied[f.Path])
			}
			inside = append(inside, entry)
		}
		if err := s.write(ctx, v, inside); err != nil {
			return err
		}
	}
	return nil
}

// entry gives a local file or folder to the user of the service. A service that starts as root often becomes the local owner later, as with
// PUID, so that owner keeps what no other user could use.
func (s *Set) entry(name string, mode renderer.Mode) incus.VolumeFile {
	f := incus.VolumeFile{Path: name, Folder: mode.IsDir(), Mode: int(mode.Perm()), UID: s.UID, GID: s.GID}
	if s.UID == 0 && (mode.IsDir() || mode.Private()) {
		f.UID, f.GID = mode.UID, mode.GID
	}
	return f
}

// AdoptFiles copies files of the stopped old instance into the volumes that have them from now on; see renderer.CommonVolume.Adopts. It returns
// those volumes.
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

// TreeAt returns the volume or the root disk that has a path of an instance, and the path in it.
func TreeAt(i *inventory.Instance, name string) (tree incus.FileTree, inside string) {
	tree, inside = incus.FileTree{Instance: i.Name}, name
	for device, mounted := range i.Mounts {
		rest, below := strings.CutPrefix(name+"/", path.Clean(app.AsWritten(i.OwnDevices[device])["path"])+"/")
		if rest = path.Join("/", rest); below && len(rest) < len(inside) {
			tree, inside = incus.FileTree{Pool: mounted.Pool, Volume: mounted.Volume, Member: i.LocationOf(device).Node}, rest
		}
	}
	return tree, inside
}
