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

// Backup describes a backup that was just made. Its JSON encoding is the output of `homelabops backup`.
type Backup struct {
	Name  string    `json:"name"` // the name of the stack, App or instance
	To    string    `json:"to"`   // the name of the homelabops_backup resource
	ID    string    `json:"id"`
	Time  time.Time `json:"time"`
	Size  int64     `json:"size_bytes"`
	Added int64     `json:"added_bytes"`     // the bytes that the backup added to the repository
	Lacks []string  `json:"lacks,omitempty"` // what the backup lacks although the user hasn't excluded it
}

func (b Backup) String() string {
	text := fmt.Sprintf("Backup %s of %s is in %s: %s of files. It added %s to the repository.", b.ID, b.Name, b.To,
		humanize.IBytes(uint64(b.Size)), humanize.IBytes(uint64(b.Added)))
	if len(b.Lacks) > 0 {
		text += fmt.Sprintf(" IT LACKS %s. `terraform plan` says what to do.", strings.Join(b.Lacks, ", "))
	}
	return text
}

// BackUp backs up a stack, an App or an instance to each of its repositories. If name is empty, it backs up all workloads that have the argument
// `backup`. It continues after a failure, so it may return both backups and an error.
func (r Runner) BackUp(ctx context.Context, name string) (made []Backup, err error) {
	project, err := inventory.ReadProject(ctx, r.Client, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	chosen, err := r.backupTargets(project, name)
	if err != nil {
		return nil, err
	}

	var failures []string
	for _, t := range chosen {
		for _, to := range t.destinations() {
			created, err := r.backUpTo(rollout.WithLogPrefix(ctx, t.name), project, t, to)
			if ctx.Err() != nil {
				return made, &Error{"The backup of " + t.name + " was cancelled. It counts as failed until the next one.", ctx.Err()}
			}
			if err != nil {
				failures = append(failures, fmt.Sprintf("Could not back up %s to %s: %s", t.name, to, strings.TrimPrefix(err.Error(), t.name+": ")))
				continue
			}
			made = append(made, created)
		}
	}

	isUnreachable := func(raw incus.Instance) bool { return raw.Unreachable() }
	if name == "" && slices.ContainsFunc(project.Instances, isUnreachable) {
		failures = append(failures, "A node is offline, so what runs only there was not backed up.")
	}
	if len(failures) > 0 {
		return made, &Error{text: strings.Join(failures, "\n\n")}
	}
	return made, nil
}

// backupTargets returns the workload with the given name, or all workloads with the argument `backup` if name is empty. It returns an error if there
// is nothing to back up.
func (r Runner) backupTargets(project inventory.Project, name string) (chosen []target, err error) {
	all := targetsIn(project)
	maps.DeleteFunc(all, func(_ string, t target) bool { return len(t.destinations()) == 0 })
	names := slices.Sorted(maps.Keys(all))

	if name != "" {
		if _, err := r.findTarget(project, name); err != nil {
			return nil, err
		}
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("%s has no argument `backup`. These have it: %s", name, formatNames(names))
		}
		names = []string{name}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("nothing in project %s has the argument `backup`. See %sguides/backup.md", r.Project, app.ManualURL)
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

// backUpTo has the agents of the homelabops_backup named to back up t. Agents are the instances that run restic.
func (r Runner) backUpTo(ctx context.Context, project inventory.Project, t target, to string) (Backup, error) {
	agents, err := backup.AgentsIn(project, r.Engine.PointStore(), to)
	if err != nil {
		return Backup{}, err
	}
	r.Engine.Log(ctx, "back up to "+to, app.StepLogFields())
	if err := agents.BackUpNow(ctx, t.name); err != nil {
		return Backup{}, err
	}

	// Find the new backup in the list, which is sorted newest first. The origin identifies this server and project, because others may use the same
	// repository and the same workload names.
	snapshots, err := agents.List(ctx)
	agent, _ := agents.On("") // "" selects any running agent; there is one, because it has just made the backup
	index := slices.IndexFunc(snapshots, func(s backup.Snapshot) bool {
		return s.Owner == t.name && s.Manual && s.Origin == agent.Settings.Origin()
	})
	if index < 0 {
		return Backup{}, fmt.Errorf("the backup was made, but its ID could not be read: %w", cmp.Or(err, errors.New("the repository doesn't list it")))
	}
	s := snapshots[index]
	return Backup{Name: t.name, To: to, ID: s.ID, Time: s.Time.UTC(), Size: s.Size, Added: s.Added, Lacks: s.Lacks}, nil
}
