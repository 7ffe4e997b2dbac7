package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/files"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file finds the backups that the name of a workload refers to. They are needed most when the workload has no instances, so then all repositories
// of the project are searched.

// errNoBackups means that a workload has no argument `backup`, and that no repository has a backup of it.
var errNoBackups = errors.New("no homelabops_backup of the project has a backup of it")

// rawInstance returns the replica's instance as Incus has listed it.
func (r replica) rawInstance() incus.Instance {
	return r.app.Project.Where(func(raw incus.Instance) bool { return raw.Name == r.Name })[0]
}

// backupsOf returns the backups of the workload owner, which has the given replicas, if any.
func (s server) backupsOf(ctx context.Context, owner string, live replicas) (files.Backups, error) {
	if len(live) > 0 {
		if name := app.BackupOf(live[0].rawInstance().Config).To; name != "" {
			return s.backupsIn(ctx, live[0].app.Project, name, owner)
		}
	}

	project, err := inventory.ReadProject(ctx, s.Client, inventory.NoStates)
	if err != nil {
		return files.Backups{}, err
	}
	var (
		best     files.Backups // the repository with the newest backup
		newest   backup.Snapshot
		failures error
	)
	for _, name := range backup.NamesIn(project) {
		backups, err := s.backupsIn(ctx, project, name, owner)
		var snapshots []backup.Snapshot
		if err == nil {
			snapshots, err = backups.List()
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("could not read the repository of %s: %w", name, err))
		} else if len(snapshots) > 0 && snapshots[0].Time.After(newest.Time) {
			best, newest = backups, snapshots[0]
		}
	}

	switch {
	case newest.ID != "":
		return best, nil
	case failures != nil:
		return best, failures
	}
	return best, errNoBackups
}

// backupsIn returns the backups of owner in the repository of the homelabops_backup with the given name.
func (s server) backupsIn(ctx context.Context, project inventory.Project, name, owner string) (files.Backups, error) {
	agents, err := backup.AgentsIn(project, s.Engine.PointStore(), name)
	if err != nil {
		return files.Backups{}, err
	}
	return files.NewBackups(ctx, agents, owner)
}

// findOwner is like findReplicas for the whole workload of a name. It also returns the name of that workload, which is name itself if it has no replicas.
// In that case, the error is an unknownNameError.
func (s server) findOwner(ctx context.Context, name string) (string, replicas, error) {
	named, err := s.findReplicas(ctx, name)
	switch {
	case err != nil:
		return name, nil, err
	case named[0].workloadName() != name: // the name of a single instance
		return s.findOwner(ctx, named[0].workloadName())
	}
	return name, named, nil
}

// backupsOfOperand returns the backups that an operand NAME[/SERVICE]:PATH refers to, and the subject whose path that is. index is the flag --index.
func (s server) backupsOfOperand(ctx context.Context, at operand, index string) (files.Backups, files.Subject, error) {
	owner, subject := at.nameAndService[0], files.Subject{Replica: index}
	if len(at.nameAndService) > 1 {
		subject.Service = at.nameAndService[1]
	}

	live, lookupErr := s.findReplicas(ctx, owner)
	if lookupErr != nil && !errors.As(lookupErr, new(unknownNameError)) {
		return files.Backups{}, subject, lookupErr
	}
	if len(live) > 0 {
		owner = live[0].workloadName()
	}

	// A service or a replica that doesn't exist now may still be in a backup.
	named := slices.DeleteFunc(slices.Clone(live), func(r replica) bool { return subject.Service != "" && r.service() != subject.Service })
	if r, err := named.choose(at.nameAndService, index); err == nil {
		subject.Live = new(backup.LayoutOf(r.rawInstance()))
	}

	backups, err := s.backupsOf(ctx, owner, live)
	return backups, subject, explainNoBackups(owner, lookupErr, err)
}

// explainNoBackups adds the cause to the error of backupsOf. lookupErr is the error of the search for the workload's replicas.
func explainNoBackups(owner string, lookupErr, err error) error {
	switch {
	case errors.Is(err, errNoBackups) && lookupErr != nil:
		return fmt.Errorf("%w. And %w", lookupErr, err)
	case err != nil && lookupErr != nil:
		return fmt.Errorf("%w. The search for its backups has failed: %w", lookupErr, err)
	case errors.Is(err, errNoBackups):
		return fmt.Errorf("%s has no argument `backup`, and %w", owner, err)
	}
	return err
}
