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

// This file reads files from a single backup. It runs `restic ls` and `restic dump` in the backup agent (the instance that has access to the
// repository) and streams their output. The backup's manifest maps volumes and server folders to paths in the repository.

// Backup is one backup of a stack, an App or an instance.
type Backup struct {
	backup.Snapshot
	manifest backup.Manifest
	backups  Backups
}

// Source returns the backed-up copy of the path name in instance i, as a source for Copy.
func (b Backup) Source(ctx context.Context, i *inventory.Instance, name string) Source {
	return Source{name, func(visit func(entry) error) error {
		repoPath, err := b.repoPathOf(i, name)
		if err != nil {
			return err
		}
		top, err := b.stat(ctx, repoPath)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s does not exist in backup %s. %s", name, b.ID, b.backups.suggestBackup(ctx, repoPath))
		}
		if err != nil {
			return fmt.Errorf("could not read %s in backup %s: %w", name, b.ID, err)
		}

		// restic dumps a file as its raw content, and a folder as a tar archive.
		if top.mode.IsRegular() {
			return b.dump(ctx, b.ID, repoPath, func(content io.Reader) error {
				top.content = content
				return visit(top)
			})
		}
		if err := visit(top); err != nil {
			return err
		}
		// With SNAPSHOT:FOLDER, the names in the archive are relative to that folder.
		return b.dump(ctx, b.ID+":"+repoPath, "/", func(archive io.Reader) error { return walkArchive(archive, visit) })
	}}
}

// repoPathOf translates a path in an instance to its path in the repository.
func (b Backup) repoPathOf(i *inventory.Instance, name string) (string, error) {
	relative, found := b.relativePathOf(i, locateIn(i, name))
	if !found {
		return "", fmt.Errorf("%s of %s is in no volume and no folder of backup %s", name, i.Name, b.ID)
	}
	return path.Join(backup.SourceFolder, b.Owner, relative), nil
}

// relativePathOf returns the path of a location relative to the workload's folder in the backup, or false if the backup doesn't cover the location. A
// location is the storage behind a path in an instance, such as a path in a volume or on the server.
func (b Backup) relativePathOf(i *inventory.Instance, at location) (string, bool) {
	for _, v := range b.manifest.Volumes {
		// A seed is the volume of one member of a database cluster, backed up on behalf of all members. So it stands for i's own data volume.
		if v.Seed {
			v.Name = i.VolumeAt(v.Config[app.KeyVolume])
		}
		if v.Name == at.volume {
			return path.Join(v.Folder, at.path), true
		}
	}
	for _, f := range b.manifest.Folders {
		if at.storage == onServer && app.PathIsWithin(at.path, f.Path) {
			return path.Join(f.Folder, strings.TrimPrefix(at.path, f.Path)), true
		}
	}
	return "", false
}

// resticNode is a file or folder in the output of `restic ls --json`.
type resticNode struct {
	Owner
	Path  string
	Size  int64
	Mode  fs.FileMode
	Mtime time.Time
}

// listNodes returns the node of a repository path followed, for a folder, by its direct children. It returns no nodes if the path doesn't exist.
func (b Backup) listNodes(ctx context.Context, name string) (nodes []resticNode, err error) {
	err = b.restic(ctx, []string{"ls", "--no-lock", "--json", b.ID, name}, func(list io.Reader) error {
		lines := bufio.NewScanner(list)
		for lines.Buffer(nil, maxListLine); lines.Scan(); {
			var n resticNode
			if json.Unmarshal(lines.Bytes(), &n) == nil && (n.Path == name || path.Dir(n.Path) == name) {
				nodes = append(nodes, n)
			}
		}
		return nil
	})
	return nodes, err
}

// maxListLine is the maximum line length in the output of `restic ls`. The first line is long, because it lists all tags and exclusions.
const maxListLine = 1 << 20

// stat returns the metadata of a repository path as the root entry of a copy.
func (b Backup) stat(ctx context.Context, name string) (entry, error) {
	nodes, err := b.listNodes(ctx, name)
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
	return entry{name: ".", mode: n.Mode, modified: n.Mtime, size: n.Size, backupOwner: &n.Owner}, nil
}

func (b Backup) dump(ctx context.Context, snapshot, name string, read func(io.Reader) error) error {
	return b.restic(ctx, []string{"dump", "--no-lock", "--quiet", snapshot, name}, read)
}

// errEnded marks the end of restic's output. It replaces io.EOF, which would make package tar accept a truncated archive as complete.
var errEnded = errors.New("the output of restic has ended")

// restic runs a restic command in the backup agent, and streams its output to read. It returns an error if read or the command fails.
func (b Backup) restic(ctx context.Context, arguments []string, read func(io.Reader) error) error {
	ctx, stop := context.WithCancel(ctx)
	output, input := io.Pipe()
	var running sync.WaitGroup
	running.Go(func() {
		// backup.Program is the provider's program in the agent. Its subcommand "restic" runs restic on the agent's repository.
		post := incus.ExecPost{Command: append([]string{backup.Program, "restic"}, arguments...), Cwd: "/", Output: input}
		ended, err := b.backups.agent.Points.Instances.Exec(ctx, b.backups.agent.Name, post)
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

	// Drain the output to learn whether restic has succeeded.
	if _, err := io.Copy(io.Discard, output); !errors.Is(err, errEnded) {
		return err
	}
	return nil
}

// walkArchive calls visit for each entry of a tar archive.
func walkArchive(stream io.Reader, visit func(entry) error) error {
	for archive := tar.NewReader(stream); ; {
		h, err := archive.Next()
		if err == io.EOF { // not errors.Is, because the error of a lost connection may wrap io.EOF
			return nil
		}
		if err != nil {
			return fmt.Errorf("the copy lacks files: %w", err)
		}

		e := entry{name: path.Clean(h.Name), mode: h.FileInfo().Mode(), modified: h.ModTime, size: h.Size, content: archive, linkTarget: h.Linkname}
		e.backupOwner = &Owner{h.Uid, h.Gid}
		if err := visit(e); err != nil {
			return err
		}
	}
}
