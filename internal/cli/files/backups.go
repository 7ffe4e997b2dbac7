package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file selects one of a workload's backups, and the layout by which the user's paths are read. Neither needs an instance of the workload.

// Backups gives access to the backups of a stack, an App or an instance in one repository.
type Backups struct {
	Agents backup.Agents
	// List returns the workload's backups, newest first. It asks the repository only once.
	List func() ([]backup.Snapshot, error)

	owner      string
	repository repository
}

// NewBackups returns the backups of the workload named owner, or an error if none of the agents is running.
func NewBackups(ctx context.Context, agents backup.Agents, owner string) (Backups, error) {
	const anyNode = ""
	agent, err := agents.On(anyNode)
	list := sync.OnceValues(func() ([]backup.Snapshot, error) {
		all, err := agents.List(ctx)
		return slices.DeleteFunc(all, func(s backup.Snapshot) bool { return s.Owner != owner }), err
	})
	return Backups{Agents: agents, List: list, owner: owner, repository: repository{agent}}, err
}

// folder returns the path in the repository below which the workload's backups have their files.
func (all Backups) folder() string { return path.Join(backup.SourceFolder, all.owner) }

// Latest is the ID that selects the newest complete backup.
const Latest = backup.Latest

// choose returns the backup with the given ID among an owner's backups. Several servers may share a repository, so Latest prefers the backups with the
// origin of this server. A new server has none yet.
func choose(all []backup.Snapshot, id, localOrigin string) (backup.Snapshot, bool) {
	var matches []backup.Snapshot
	for _, s := range all {
		if (id == Latest && s.Complete) || strings.HasPrefix(id, s.ID) { // s.ID is a short ID, and the user may have written the full one
			matches = append(matches, s)
		}
	}
	if len(matches) == 0 {
		return backup.Snapshot{}, false
	}
	return matches[max(slices.IndexFunc(matches, func(s backup.Snapshot) bool { return s.Origin == localOrigin }), 0)], true
}

// Subject is the service, App or instance whose paths the user writes.
type Subject struct {
	Service, Replica string         // empty if the user hasn't named one
	Live             *backup.Layout // nil if it has no instance now
}

// Open returns the backup with the given ID, or with the ID Latest.
func (all Backups) Open(ctx context.Context, id string, of Subject) (Backup, error) {
	s, err := all.find(id)
	if err != nil {
		return Backup{}, err
	}
	manifest, err := all.Agents.Manifest(ctx, s)
	return Backup{Snapshot: s, Manifest: manifest, backups: all, layouts: of.layoutsIn(manifest)}, err
}

// UploadLog has a PostgreSQL App upload its newest write-ahead log; see backup.Agents.UploadLog. It must be called before List.
func (all Backups) UploadLog(ctx context.Context, clock retry.Clock, needed time.Time) error {
	return all.Agents.UploadLog(ctx, clock, all.owner, needed)
}

// Choose returns the backup that has the data of a choice, or on which the write-ahead log is replayed to get that data.
func (all Backups) Choose(c backup.Choice, now time.Time) (backup.Snapshot, error) {
	s, err := all.find(cmp.Or(c.ID, Latest))
	snapshots, _ := all.List()
	if c.ID != "" {
		snapshots = []backup.Snapshot{s}
	}
	switch {
	case err != nil:
		return s, err
	case c.IsLatest:
		return backup.Furthest(s, snapshots), nil
	case !c.Moment.IsZero():
		return backup.BaseFor(snapshots, c.Moment, now, all.repository.agent.Settings.Origin())
	}
	return s, nil
}

// find returns the backup with the given ID, or with the ID Latest.
func (all Backups) find(id string) (backup.Snapshot, error) {
	snapshots, err := all.nonEmptyList()
	if err != nil {
		return backup.Snapshot{}, err
	}
	s, found := choose(snapshots, id, all.repository.agent.Settings.Origin())
	if !found {
		const maxExamples = 5
		var others []string
		for _, s := range snapshots[:min(len(snapshots), maxExamples)] {
			others = append(others, fmt.Sprintf("%s (%s)", s.ID, backup.When(s.Time)))
		}
		return s, fmt.Errorf("%s has no backup %q. Choose an ID, such as %s", all.owner, id, strings.Join(others, ", "))
	}
	return s, nil
}

func (all Backups) nonEmptyList() ([]backup.Snapshot, error) {
	snapshots, err := all.List()
	if err == nil && len(snapshots) == 0 {
		err = errors.New(all.owner + " has no backup yet")
	}
	return snapshots, err
}

// layoutsIn returns the layouts by which a path may be read in a backup, in order of preference: the mounts that the subject has now, those that it had
// at the time of the backup, and the names of the backup's volumes and folders.
func (s Subject) layoutsIn(m backup.Manifest) (all []backup.Layout) {
	if s.Live != nil {
		all = append(all, *s.Live)
	}

	recorded := slices.DeleteFunc(slices.Clone(m.KnownLayouts()), func(l backup.Layout) bool {
		return (s.Service != "" && l.Service != s.Service) || (s.Replica != "" && l.Replica != s.Replica)
	})
	isAmbiguous := slices.ContainsFunc(recorded, func(l backup.Layout) bool { return l.Service != recorded[0].Service })
	if len(recorded) > 0 && !isAmbiguous {
		all = append(all, recorded[0])
	}

	if s.Service == "" && s.Replica == "" {
		all = append(all, m.Contents())
	}
	return all
}
