package files

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Backup is one backup of a stack, an App or an instance.
type Backup struct {
	backup.Snapshot
	manifest backup.Manifest
	among    Backups
}

// Source returns what the backup has of a path of an instance.
func (b Backup) Source(ctx context.Context, i *inventory.Instance, name string) Source {
	return Source{name, func(visit func(entry) error) error {
		inside, err := b.locate(i, name)
		if err != nil {
			return err
		}
		top, err := b.describe(ctx, inside)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s does not exist in backup %s. %s", name, b.ID, b.among.adviceOn(ctx, inside))
		}
		if err != nil {
			return fmt.Errorf("could not read %s in backup %s: %w", name, b.ID, err)
		}

		if top.mode.IsRegular() {
			return b.dump(ctx, b.ID, inside, func(content io.Reader) error {
				top.content = content
				return visit(top)
			})
		}
		if err := visit(top); err != nil {
			return err
		}
		return b.dump(ctx, b.ID+":"+inside, "/", func(archive io.Reader) error { return walkArchive(archive, visit) })
	}}
}

// locate returns the path in the repository for a path of an instance.
func (b Backup) locate(i *inventory.Instance, name string) (string, error) {
	inside, found := b.pathOf(i, locateIn(i, name))
	if !found {
		return "", fmt.Errorf("%s of %s is in no volume and no folder of backup %s", name, i.Name, b.ID)
	}
	return path.Join(backup.SourceFolder, b.Owner, inside), nil
}

func (b Backup) pathOf(i *inventory.Instance, at location) (string, bool) {
	for _, v := range b.manifest.Volumes {
		if v.Seed { // it is the volume of any member
			v.Name = i.VolumeAt(v.Config[app.KeyVolume])
		}
		if v.Name == at.volume {
			return path.Join(v.Folder, at.path), true
		}
	}
	for _, f := range b.manifest.Folders {
		if at.storage == onServer && app.Within(at.path, f.Path) {
			return path.Join(f.Folder, strings.TrimPrefix(at.path, f.Path)), true
		}
	}
	return "", false
}

// node is a line of `restic ls`.
type node struct {
	Owner
	Path  string
	Size  int64
	Mode  fs.FileMode
	Mtime time.Time
}

// list returns the node of a path, and for a folder also those directly in it. It returns none if the backup lacks the path.
func (b Backup) list(ctx context.Context, name string) (nodes []node, err error) {
	err = b.restic(ctx, []string{"ls", "--no-lock", "--json", b.ID, name}, func(list io.Reader) error {
		lines := bufio.NewScanner(list)
		for lines.Buffer(nil, maxListLine); lines.Scan(); {
			var n node
			if json.Unmarshal(lines.Bytes(), &n) == nil && (n.Path == name || path.Dir(n.Path) == name) {
				nodes = append(nodes, n)
			}
		}
		return nil
	})
	return nodes, err
}

// maxListLine leaves room for the first line of `restic ls`, which has all tags and exclusions of the backup.
const maxListLine = 1 << 20

func (b Backup) describe(ctx context.Context, name string) (entry, error) {
	nodes, err := b.list(ctx, name)
	if err != nil {
		return entry{}, err
	}
	if len(nodes) == 0 {
		return entry{}, fs.ErrNotExist
	}

	n := nodes[0]
	if !n.Mode.IsDir() && !n.Mode.IsRegular() {
		return entry{}, errors.New("it is neither a file nor a folder")
	}
	return entry{name: ".", mode: n.Mode, modified: n.Mtime, size: n.Size, owner: &n.Owner}, nil
}

func (b Backup) dump(ctx context.Context, snapshot, name string, read func(io.Reader) error) error {
	return b.restic(ctx, []string{"dump", "--no-lock", "--quiet", snapshot, name}, read)
}

// errEnded takes the place of io.EOF, which package tar would take for the end of an archive that was cut off.
var errEnded = errors.New("the output of restic has ended")

// restic passes the output of a command to read while it runs.
func (b Backup) restic(ctx context.Context, arguments []string, read func(io.Reader) error) error {
	ctx, stop := context.WithCancel(ctx)
	output, input := io.Pipe()
	var running sync.WaitGroup
	running.Go(func() {
		post := incus.ExecPost{Command: append([]string{backup.Program, "restic"}, arguments...), Cwd: "/", Output: input}
		ended, err := b.among.agent.Points.Instances.Exec(ctx, b.among.agent.Name, post)
		if err == nil && ended.ExitCode != 0 {
			err = fmt.Errorf("restic has ended with status %d: %s", ended.ExitCode, ended.Stderr)
		}
		input.CloseWithError(cmp.Or(err, errEnded))
	})
	defer running.Wait()
	defer func() { _ = output.Close() }()
	defer stop()

	if err := read(output); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, output); !errors.Is(err, errEnded) {
		return err
	}
	return nil
}

func walkArchive(stream io.Reader, visit func(entry) error) error {
	for archive := tar.NewReader(stream); ; {
		h, err := archive.Next()
		if err == io.EOF { // a lost connection may wrap it
			return nil
		}
		if err != nil {
			return fmt.Errorf("the copy lacks files: %w", err)
		}

		e := entry{name: path.Clean(h.Name), mode: h.FileInfo().Mode(), modified: h.ModTime, size: h.Size, content: archive, target: h.Linkname}
		e.owner = &Owner{h.Uid, h.Gid}
		if err := visit(e); err != nil {
			return err
		}
	}
}
