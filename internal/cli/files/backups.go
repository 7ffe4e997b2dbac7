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

// parallelLists limits the processes of restic in an agent, each of which loads the index of the repository.
const parallelLists = 3

// Backups holds the backups of a stack, an App or an instance.
type Backups struct {
	snapshots []backup.Snapshot // newest first; at least one
	agents    backup.Agents
	agent     backup.Agent
}

// ListBackups returns an error if an owner has no backup.
func ListBackups(ctx context.Context, agents backup.Agents, owner string) (Backups, error) {
	agent, err := agents.On("")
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

// Open returns the backup with an ID. "latest" is the newest complete one that this server has made.
func (all Backups) Open(ctx context.Context, id string) (Backup, error) {
	var others []string
	for _, s := range all.snapshots {
		isLatest := id == "latest" && s.Complete && s.Origin == all.agent.Settings.Origin()
		if isLatest || strings.HasPrefix(id, s.ID) {
			manifest, err := all.agents.Manifest(ctx, s)
			s.Time = manifest.Time // of its data, as all messages have it
			return Backup{s, manifest, all}, err
		}
		others = append(others, fmt.Sprintf("%s (%s)", s.ID, backup.When(s.Time)))
	}

	owner := all.snapshots[0].Owner
	return Backup{}, fmt.Errorf("%s has no backup %q. Choose an ID, such as %s", owner, id, strings.Join(others[:min(len(others), 5)], ", "))
}

// adviceOn names the newest backup that has a path of the repository.
func (all Backups) adviceOn(ctx context.Context, inside string) string {
	for _, s := range all.snapshots {
		nodes, err := Backup{Snapshot: s, among: all}.list(ctx, inside)
		if err != nil {
			return "The other backups could not be searched: " + err.Error()
		}
		if len(nodes) > 0 {
			return fmt.Sprintf("The newest backup that has it is of %s: use --backup %s", backup.When(s.Time), s.ID)
		}
	}
	return "No other backup has it either"
}

// Listing is what one backup has of a path: the file itself, or the content of the folder.
type Listing struct {
	ID    string
	Files []Listed
}

// Listed is a file or a folder in a Listing.
type Listed struct {
	Path     string // in the instance
	IsFolder bool
	Size     int64
	Modified time.Time
}

// ListPath returns a Listing for each backup that has a path of an instance, newest first.
func (all Backups) ListPath(ctx context.Context, i *inventory.Instance, name string) ([]Listing, error) {
	inside, err := all.locate(ctx, i, name)
	if err != nil {
		return nil, err
	}

	found := make([][]node, len(all.snapshots))
	lists, ctx := errgroup.WithContext(ctx)
	lists.SetLimit(parallelLists)
	for n, s := range all.snapshots {
		lists.Go(func() (err error) {
			found[n], err = Backup{Snapshot: s, among: all}.list(ctx, inside)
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
			nodes = nodes[1:]
		}

		l := Listing{ID: all.snapshots[n].ID}
		for _, one := range nodes {
			l.Files = append(l.Files, Listed{path.Join(name, strings.TrimPrefix(one.Path, inside)), one.Mode.IsDir(), one.Size, one.Mtime})
		}
		listings = append(listings, l)
	}
	return listings, nil
}

// locate is Backup.locate for all backups. A volume has the same place in each, but the latest ones may have left it out.
func (all Backups) locate(ctx context.Context, i *inventory.Instance, name string) (string, error) {
	for _, s := range all.snapshots {
		b, err := all.Open(ctx, s.ID)
		if err != nil {
			return "", err
		}
		if inside, err := b.locate(i, name); err == nil {
			return inside, nil
		}
	}
	return "", fmt.Errorf("%s of %s is in no volume and no folder that is backed up", name, i.Name)
}
