package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Backup describes a new backup. Its JSON is the output of `homelabops backup`.
type Backup struct {
	Name  string    `json:"name"` // of the stack, the App or the instance
	To    string    `json:"to"`   // the name of the homelabops_backup
	ID    string    `json:"id"`
	Time  time.Time `json:"time"`
	Size  int64     `json:"size_bytes"`
	Added int64     `json:"added_bytes"` // to the repository
}

func (b Backup) String() string {
	return fmt.Sprintf("Backup %s of %s is in %s: %s, of which %s are new.", b.ID, b.Name, b.To,
		humanize.IBytes(uint64(b.Size)), humanize.IBytes(uint64(b.Added)))
}

// BackUp backs up a stack, an App or an instance to each of its repositories. Without a name, it backs up all that have the argument backup.
// One failure doesn't stop the others, so there may be both backups and an error.
func (r Runner) BackUp(ctx context.Context, name string) (made []Backup, err error) {
	project, err := inventory.ReadProject(ctx, r.Client, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	chosen, err := r.withBackup(project, name)
	if err != nil {
		return nil, err
	}

	var failures []string
	for _, t := range chosen {
		for _, to := range t.destinations() {
			one, err := r.backUpTo(rollout.WithLogPrefix(ctx, t.name), project, t, to)
			if ctx.Err() != nil {
				return made, &Error{"The backup of " + t.name + " was cancelled. It counts as failed until the next one.", ctx.Err()}
			}
			if err != nil {
				failures = append(failures, fmt.Sprintf("Could not back up %s to %s: %s", t.name, to, strings.TrimPrefix(err.Error(), t.name+": ")))
				continue
			}
			made = append(made, one)
		}
	}

	if name == "" && slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return raw.Unreachable() }) {
		failures = append(failures, "A node is offline, so what runs only there was not backed up.")
	}
	if len(failures) > 0 {
		return made, &Error{text: strings.Join(failures, "\n\n")}
	}
	return made, nil
}

func (r Runner) withBackup(project inventory.Project, name string) (chosen []target, err error) {
	all := targetsIn(project)
	maps.DeleteFunc(all, func(_ string, t target) bool { return len(t.destinations()) == 0 })
	names := slices.Sorted(maps.Keys(all))

	if name != "" {
		if _, err := r.find(project, name); err != nil {
			return nil, err
		}
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("%s has no argument `backup`. These have it: %s", name, listOf(names))
		}
		names = []string{name}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("nothing in project %s has the argument `backup`. See %sguides/backup.md", r.Project, app.Manual)
	}

	for _, name := range names {
		chosen = append(chosen, all[name])
	}
	return chosen, nil
}

// destinations returns the name of each homelabops_backup that the workload uses.
func (t target) destinations() (names []string) {
	for _, raw := range t.instances {
		for _, name := range app.BackupOf(raw.Config).Destinations() {
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

func (r Runner) backUpTo(ctx context.Context, project inventory.Project, t target, to string) (Backup, error) {
	agents, err := backup.AgentsIn(project, r.Engine.Points(), to)
	if err != nil {
		return Backup{}, err
	}
	r.Engine.Log(ctx, "back up to "+to, app.IsStep())
	if err := agents.BackUpNow(ctx, t.name); err != nil {
		return Backup{}, err
	}

	all, err := agents.List(ctx)
	agent, _ := agents.On("") // it has just run
	at := slices.IndexFunc(all, func(s backup.Snapshot) bool {
		return s.Owner == t.name && s.Manual && s.Origin == agent.Settings.Origin()
	})
	if at < 0 {
		return Backup{}, fmt.Errorf("the backup was made, but its ID could not be read: %w", cmp.Or(err, errors.New("the repository doesn't list it")))
	}
	s := all[at]
	return Backup{Name: t.name, To: to, ID: s.ID, Time: s.Time.UTC(), Size: s.Size, Added: s.Added}, nil
}
