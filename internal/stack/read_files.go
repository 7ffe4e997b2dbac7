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

// fileReader looks into the volumes of a stack, and into the folders that its instances mount.
type fileReader struct {
	deployed deployed
	client   *incus.Client
}

// findData returns a file that is not as the provider has copied it there; empty for none.
func (r fileReader) findData(ctx context.Context, at location) (string, error) {
	name := at.volume.Common.Name()
	if _, exists := r.deployed.stored(name); !exists {
		return "", nil
	}

	copied := r.deployed.copiedTo(name)
	var ours []string
	data, err := r.client.FindAnyFile(ctx, r.deployed.treeOf(at), at.folder, func(path string) bool {
		ours = append(ours, path)
		return copied[path] == ""
	})
	if err != nil || data != "" || len(ours) == 0 {
		return data, err
	}

	found, err := r.client.FindFiles(ctx, r.deployed.treeOf(at), ours)
	for _, path := range ours {
		if found[path] != nil && !volume.Untouched(*found[path], strings.TrimPrefix(copied[path], gonePrefix)) {
			return path, nil
		}
	}
	return "", err
}

// findOutside returns a file of a mount that only the old instance shows; empty for none. If that can't tell, it returns the path itself.
func (r fileReader) findOutside(ctx context.Context, m remount) string {
	old := m.old.First()
	if old == nil || !old.Running() || old.Frozen() {
		return m.at
	}
	found, err := r.client.FindAnyFile(ctx, incus.FileTree{Instance: old.Name}, m.at, func(name string) bool {
		at, _ := locationOf(m.before, name)
		return at.volume.Path == m.from.volume.Path
	})
	if err != nil {
		return m.at
	}
	return found
}

// findOldData returns a file of the former mount; empty for none.
func (r fileReader) findOldData(ctx context.Context, m remount) (string, error) {
	if m.from.inStack() {
		return r.findData(ctx, m.from)
	}
	return r.findOutside(ctx, m), nil
}

// alreadyCopied reports whether the project supplies the same file at the new mount. The user has then carried the data over.
func (r fileReader) alreadyCopied(ctx context.Context, m remount, file string) bool {
	from, folder := r.deployed.treeOf(m.from), m.from.folder
	if !m.from.inStack() {
		old := m.old.First()
		if old == nil {
			return false
		}
		from, folder = incus.FileTree{Instance: old.Name}, m.at
	}

	found, _ := r.client.FindFiles(ctx, from, []string{file})
	target := path.Join(m.to.folder, strings.TrimPrefix(file, folder))
	return found[file] != nil && slices.ContainsFunc(m.to.volume.Common.Files, func(f renderer.File) bool {
		return f.Path == target && volume.Untouched(*found[file], f.Digest())
	})
}

// firstMissing returns the first folder on the way to a part that its volume lacks; zero for none.
func (r fileReader) firstMissing(ctx context.Context, part location) (missing location, err error) {
	var way []string
	for at := part.folder; at != "/"; at = path.Dir(at) {
		way = append(way, at)
	}

	found, err := r.client.FindFiles(ctx, r.deployed.treeOf(part), way)
	for _, at := range way {
		if found[at] == nil {
			missing = location{volume: part.volume, folder: at}
		}
	}
	return missing, err
}

// folderHasFiles reports whether a service sees files in the server's own version of a part.
func (r fileReader) folderHasFiles(ctx context.Context, part location) bool {
	return r.deployed.now.any(func(s *Service) bool {
		if s.Adopted[part.holder()] == "" || !s.showsFiles() {
			return false
		}

		at := app.AdoptedPath(part.holder()) + part.folder
		found, _ := r.client.FindAnyFile(ctx, incus.FileTree{Instance: s.Seen.First().Name}, at, func(string) bool { return true }) // it may be private
		return found != ""
	})
}

// measureLimit is how long a plan adds up the files of one folder.
const measureLimit = 5 * time.Second

// sizeOf describes the size of a folder of the server. A plan sees a folder only through a service that mounts it.
func (r fileReader) sizeOf(ctx context.Context, folder string) string {
	unknown := fmt.Sprintf("the space that `du -sh %s` shows on the server", shellquote.Join(folder))
	views := r.deployed.now.viewsOf(location{folder: path.Clean(folder)})
	if len(views) == 0 {
		return unknown
	}

	ctx, stop := context.WithTimeout(ctx, measureLimit)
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
