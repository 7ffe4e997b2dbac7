package stack

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// In this file, a location is the storage behind a path in a container, such as a folder in a volume. A remount is a path (mountPath) whose location
// changes, from `from` to `to`. Volume.Common describes a volume of the stack, including the files that the provider copies into it from the Compose project.

// fileReader inspects the files in a stack's volumes, and in the server folders that its instances mount. The checks use it to find out whether a
// mount contains data.
type fileReader struct {
	deployed deployed
	client   *incus.Client
}

// findData returns the path of a file at the location that counts as data, or "" if there is none. Files that the provider has copied there do not
// count, unless they were modified since.
func (r fileReader) findData(ctx context.Context, at location) (string, error) {
	name := at.volume.Common.Name()
	if _, exists := r.deployed.findVolume(name); !exists {
		return "", nil
	}

	copied := r.deployed.copiedDigests(name)
	// First look for a file that the provider has not copied. If there is none, compare the copied files with their digests.
	var copiedPaths []string
	data, err := r.client.FindAnyFile(ctx, r.deployed.fileTreeOf(at), at.folder, func(path string) bool {
		copiedPaths = append(copiedPaths, path)
		return copied[path] == ""
	})
	if err != nil || data != "" || len(copiedPaths) == 0 {
		return data, err
	}

	found, err := r.client.FindFiles(ctx, r.deployed.fileTreeOf(at), copiedPaths)
	for _, path := range copiedPaths { // a digest has gonePrefix if the file has since been deleted from the Compose project
		if found[path] != nil && !volume.Untouched(*found[path], strings.TrimPrefix(copied[path], gonePrefix)) {
			return path, nil
		}
	}
	return "", err
}

// findOutside returns the path of a file in an old mount that is not a volume of the stack, or "" if the mount is empty. Such a mount can only be
// read through the old instance. If that is not possible, findOutside assumes that there is data and returns the mount path.
func (r fileReader) findOutside(ctx context.Context, m remount) string {
	old := m.oldInstances.First()
	if old == nil || !old.Running() || old.Frozen() {
		return m.mountPath
	}
	found, err := r.client.FindAnyFile(ctx, incus.FileTree{Instance: old.Name}, m.mountPath, func(name string) bool {
		// Ignore the files of other mounts below this one.
		at, _ := locationOf(m.oldApp, name)
		return at.volume.Path == m.from.volume.Path
	})
	if err != nil {
		return m.mountPath
	}
	return found
}

// findOldData returns the path of a file with data in the old mount of m, or "" if there is none.
func (r fileReader) findOldData(ctx context.Context, m remount) (string, error) {
	if m.from.inStackVolume() {
		return r.findData(ctx, m.from)
	}
	return r.findOutside(ctx, m), nil
}

// alreadyCopied reports whether the Compose project supplies an identical copy of file for the new mount, which shows that the user has carried the
// data over.
func (r fileReader) alreadyCopied(ctx context.Context, m remount, file string) bool {
	from, folder := r.deployed.fileTreeOf(m.from), m.from.folder
	if !m.from.inStackVolume() {
		old := m.oldInstances.First()
		if old == nil {
			return false
		}
		from, folder = incus.FileTree{Instance: old.Name}, m.mountPath
	}

	found, _ := r.client.FindFiles(ctx, from, []string{file}) // a file that can't be read doesn't count as copied
	target := path.Join(m.to.folder, strings.TrimPrefix(file, folder))
	return found[file] != nil && slices.ContainsFunc(m.to.volume.Common.Files, func(f renderer.File) bool {
		return f.Path == target && volume.Untouched(*found[file], f.Digest())
	})
}

// firstMissing returns the topmost element of the subpath that does not exist in its volume, or the zero location if the whole path exists.
func (r fileReader) firstMissing(ctx context.Context, subpath location) (missing location, err error) {
	var ancestors []string
	for at := subpath.folder; at != "/"; at = path.Dir(at) {
		ancestors = append(ancestors, at)
	}

	found, err := r.client.FindFiles(ctx, r.deployed.fileTreeOf(subpath), ancestors)
	for _, at := range ancestors {
		if found[at] == nil {
			missing = location{volume: subpath.volume, folder: at}
		}
	}
	return missing, err
}

// folderHasFiles is for a volume that has replaced a server folder (adopt_folders). It reports whether that original folder has files at the subpath. It
// reads the folder through a running service, and returns false if it can't.
func (r fileReader) folderHasFiles(ctx context.Context, subpath location) bool {
	return r.deployed.services.any(func(s *Service) bool {
		if s.AdoptedFolders[subpath.storageName()] == "" || !s.hasReadableMounts() {
			return false
		}

		// The instance also mounts the original folder, at AdoptedPath.
		at := app.AdoptedPath(subpath.storageName()) + subpath.folder
		found, _ := r.client.FindAnyFile(ctx, incus.FileTree{Instance: s.Observed.First().Name}, at, func(string) bool { return true })
		return found != ""
	})
}

// measureTimeout is the maximum time that a plan spends on adding up the file sizes of one folder.
const measureTimeout = 5 * time.Second

// sizeOf describes the size of a server folder for a message. A plan can only read the folder through a running service that mounts it. Without one,
// the text tells the user how to measure the folder.
func (r fileReader) sizeOf(ctx context.Context, folder string) string {
	unknown := fmt.Sprintf("the space that `du -sh %s` shows on the server", shellquote.Join(folder))
	views := r.deployed.services.viewsOf(location{folder: path.Clean(folder)})
	if len(views) == 0 {
		return unknown
	}

	ctx, stop := context.WithTimeout(ctx, measureTimeout)
	defer stop()
	size, err := r.client.SizeOfFiles(ctx, incus.FileTree{Instance: views[0].instance}, views[0].path)
	switch {
	case err != nil:
		return unknown
	case ctx.Err() != nil:
		return fmt.Sprintf("more than %s (%s)", humanize.IBytes(size), unknown)
	}
	return "about " + humanize.IBytes(size)
}
