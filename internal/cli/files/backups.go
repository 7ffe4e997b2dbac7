package files

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file selects one of a workload's backups, and searches all of them for a path. The backups are restic snapshots, which are read through a
// backup agent (an instance that has access to the repository).

// parallelLists limits the number of concurrent restic processes in an agent, because each one loads the repository's index.
const parallelLists = 3

// Backups holds the backups of a stack, an App or an instance.
type Backups struct {
	snapshots []backup.Snapshot // newest first; at least one
	agents    backup.Agents
	agent     backup.Agent // the one of agents in which restic is run
}

// ListBackups returns the backups of the workload named owner, or an error if it has none.
func ListBackups(ctx context.Context, agents backup.Agents, owner string) (Backups, error) {
	const anyNode = ""
	agent, err := agents.On(anyNode)
	if err != nil {
		return Backups{}, err
	}
	all, err := agents.List(ctx)
	if err != nil {
		return Backups{}, err
	}

	all = slices.DeleteFunc(all, func(s backup.Snapshot) bool { return s.Owner != owner })
	if len(all) == 0 {
		return Backups{}, fmt.Errorf("%s has no backup yet", owner)
	}
	return Backups{all, agents, agent}, nil
}

// Open returns the backup with the given ID. The ID "latest" selects the newest complete backup that this server has made.
func (all Backups) Open(ctx context.Context, id string) (Backup, error) {
	var others []string
	for _, s := range all.snapshots {
		// Several servers may share a repository. Origin identifies the server and the project that made a backup.
		isLatest := id == "latest" && s.Complete && s.Origin == all.agent.Settings.Origin()
		if isLatest || strings.HasPrefix(id, s.ID) { // s.ID is a short ID, and the user may have written the full one
			manifest, err := all.agents.Manifest(ctx, s)
			s.Time = manifest.Time // when the data was captured, rather than when restic ran; other messages show this time too
			return Backup{s, manifest, all}, err
		}
		others = append(others, fmt.Sprintf("%s (%s)", s.ID, backup.When(s.Time)))
	}

	const maxExamples = 5
	owner := all.snapshots[0].Owner
	return Backup{}, fmt.Errorf("%s has no backup %q. Choose an ID, such as %s", owner, id, strings.Join(others[:min(len(others), maxExamples)], ", "))
}

// suggestBackup returns a hint for an error message that names the newest backup containing repoPath.
func (all Backups) suggestBackup(ctx context.Context, repoPath string) string {
	for _, s := range all.snapshots {
		nodes, err := Backup{Snapshot: s, backups: all}.listNodes(ctx, repoPath)
		if err != nil {
			return "The other backups could not be searched: " + err.Error()
		}
		if len(nodes) > 0 {
			return fmt.Sprintf("The newest backup that has it is of %s: use --backup %s", backup.When(s.Time), s.ID)
		}
	}
	return "No other backup has it either"
}

// Listing is the content of a path in one backup: the file itself, or the entries of the folder.
type Listing struct {
	ID    string
	Files []ListedFile
}

// ListedFile is a file or a folder in a Listing.
type ListedFile struct {
	Path     string // in the instance
	IsFolder bool
	Size     int64
	Modified time.Time
}

// ListPath returns a Listing for each backup that contains the path name of instance i, newest first.
func (all Backups) ListPath(ctx context.Context, i *inventory.Instance, name string) ([]Listing, error) {
	repoPath, err := all.repoPathOf(ctx, i, name)
	if err != nil {
		return nil, err
	}

	found := make([][]resticNode, len(all.snapshots))
	lists, ctx := errgroup.WithContext(ctx)
	lists.SetLimit(parallelLists)
	for n, s := range all.snapshots {
		lists.Go(func() (err error) {
			found[n], err = Backup{Snapshot: s, backups: all}.listNodes(ctx, repoPath)
			return err
		})
	}
	if err := lists.Wait(); err != nil {
		return nil, fmt.Errorf("could not read %s in the backups: %w", name, err)
	}

	var listings []Listing
	for n, nodes := range found {
		if len(nodes) == 0 {
			continue
		}
		if nodes[0].Mode.IsDir() {
			nodes = nodes[1:] // the folder's entries, without the folder itself
		}

		l := Listing{ID: all.snapshots[n].ID}
		for _, one := range nodes {
			l.Files = append(l.Files, ListedFile{path.Join(name, strings.TrimPrefix(one.Path, repoPath)), one.Mode.IsDir(), one.Size, one.Mtime})
		}
		listings = append(listings, l)
	}
	return listings, nil
}

// repoPathOf translates a path in an instance to its path in the repository. That path is the same in every backup, but the newest backups may have left
// out the volume, so it tries the backups in turn.
func (all Backups) repoPathOf(ctx context.Context, i *inventory.Instance, name string) (string, error) {
	for _, s := range all.snapshots {
		b, err := all.Open(ctx, s.ID)
		if err != nil {
			return "", err
		}
		if repoPath, err := b.repoPathOf(i, name); err == nil {
			return repoPath, nil
		}
	}
	return "", fmt.Errorf("%s of %s is in no volume and no folder that is backed up", name, i.Name)
}
