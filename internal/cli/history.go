package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// entry is a restore point or a backup. Its JSON is the output of `homelabops history`.
type entry struct {
	Name     string            `json:"name"` // the value of restore_point that returns to it
	Kind     string            `json:"kind"`
	Time     time.Time         `json:"time"`
	Cause    string            `json:"cause"`
	Versions map[string]string `json:"versions"` // by service, or by App
	// Caution says why its data may be damaged or incomplete; empty if nothing is known against it.
	Caution string `json:"caution,omitempty"`

	point    *restore.Point   // nil for a backup that is only in its repository
	snapshot *backup.Snapshot // nil for a restore point
}

// The kinds of entries.
const (
	restorePointKind = "restore point"
	backupKind       = "backup"
)

// past is the history of a stack, an App or an instance.
type past struct {
	replicas replicas
	agents   backup.Agents // nil without the argument backup
	entries  []entry       // newest first
	unread   error         // why the backups are missing
}

func (p past) owner() string { return p.replicas[0].owner() }

func historyCommand(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history NAME [ENTRY] | NAME[/SERVICE]:PATH",
		Short: "List restore points and backups, and show how to return to one",
		Long: `List the restore points and the backups of a stack, an App or an instance, newest
first. With an entry of that list, print the edits that return to it.

With a path, list that file or folder in the backups, for use with cp --backup.`,
		Example:               "  homelabops history shop\n  homelabops history shop shop-g3\n  homelabops history shop/web:/data/photos",
		Args:                  takes(1, 2),
		ValidArgsFunction:     s.complete(1),
		DisableFlagsInUseLine: true,
	}
	asJSON := jsonFlag(cmd)
	index := cmd.Flags().String("index", "", indexUsage)

	cmd.RunE = s.connected(func(ctx context.Context, on server, words []string) error {
		var (
			result printable
			err    error
		)
		switch at := parseOperand(words[0]); {
		case !at.isLocal() && len(words) > 1:
			return fmt.Errorf("usage: %s", cmd.UseLine())
		case !at.isLocal():
			result, err = on.historyOfPath(ctx, at, *index)
		case len(words) > 1:
			result, err = on.wayBack(ctx, words[0], words[1])
		default:
			result, err = on.history(ctx, words[0])
		}

		switch {
		case err != nil:
			return err
		case *asJSON:
			return printJSON(cmd.OutOrStdout(), result)
		}
		return result.print(cmd.OutOrStdout())
	})
	return cmd
}

// printable is an output that has a form for people, besides its JSON.
type printable interface{ print(io.Writer) error }

// history is the list of entries.
type history struct {
	Name     string   `json:"name"`
	Entries  []entry  `json:"entries"`
	Problems []string `json:"problems"`
}

func (s server) history(ctx context.Context, name string) (history, error) {
	p, err := s.readPast(ctx, name)
	if err != nil {
		return history{}, err
	}

	h := history{Name: p.owner(), Entries: append([]entry{}, p.entries...), Problems: []string{}}
	if p.unread != nil {
		h.Problems = append(h.Problems, "the backups could not be listed: "+oneLine(p.unread.Error()))
	}
	return h, nil
}

func (s server) readPast(ctx context.Context, name string) (p past, err error) {
	named, err := s.find(ctx, name)
	if err != nil {
		return p, err
	}
	if p.replicas, err = s.find(ctx, named[0].owner()); err != nil { // name may be that of one instance
		return p, err
	}

	points, err := s.Engine.RestorePoints(ctx, p.owner(), p.replicas.apps()...)
	if err != nil {
		return p, fmt.Errorf("could not read the restore points of %s: %w", p.owner(), err)
	}
	for _, point := range points {
		p.entries = append(p.entries, entryOfPoint(point))
	}

	p.agents, p.unread = s.agentsOf(p.replicas[0])
	if p.agents != nil {
		var snapshots []backup.Snapshot
		snapshots, p.unread = p.agents.List(ctx)
		p.addBackups(snapshots)
	}

	slices.SortStableFunc(p.entries, func(a, b entry) int { return b.Time.Compare(a.Time) })
	return p, nil
}

// agentsOf returns the agents of the repository from which a replica is restored; nil if it has no backup.
func (s server) agentsOf(r replica) (backup.Agents, error) {
	raw := r.app.Project.Where(func(raw incus.Instance) bool { return raw.Name == r.Name })[0]
	name := app.BackupOf(raw.Config).To
	if name == "" {
		return nil, nil
	}

	agents, err := backup.AgentsIn(r.app.Project, s.Engine.Points(), name)
	if err == nil {
		_, err = agents.On("")
	}
	if err != nil {
		return nil, err
	}
	return agents, nil
}

func entryOfPoint(p restore.Point) entry {
	e := entry{Name: p.Name, Kind: restorePointKind, Time: p.Time.UTC(), Cause: p.Why(), Versions: map[string]string{}, point: &p}
	for _, a := range p.Apps {
		e.Versions[strings.TrimPrefix(a.Name, p.Owner+"-")] = a.Release()
	}

	switch p.Reason {
	case restore.Failed, restore.Interrupted:
		e.Caution = "has the data of a failed version"
	case restore.Return:
		e.Caution = "has the data that you returned from"
	}
	return e
}

// addBackups leaves out a backup that a return has downloaded, because its restore point has the same name.
func (p *past) addBackups(snapshots []backup.Snapshot) {
	for _, s := range snapshots {
		name := app.BackupPoint(s.ID)
		if s.Owner != p.owner() || slices.ContainsFunc(p.entries, func(e entry) bool { return e.Name == name }) {
			continue
		}

		e := entry{Name: name, Kind: backupKind, Time: s.Time.UTC(), Cause: "scheduled", Versions: map[string]string{}, snapshot: &s}
		if s.Manual {
			e.Cause = "on request"
		}
		for app, version := range s.Versions {
			e.Versions[strings.TrimPrefix(app, s.Owner+"-")] = version
		}

		switch {
		case !s.Complete:
			e.Caution = "is " + s.Outcome()
		case s.Fuller != "":
			e.Caution = "has much less data than " + app.BackupPoint(s.Fuller)
		}
		p.entries = append(p.entries, e)
	}
}

func (e entry) versionText() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(e.Versions)) {
		all = append(all, name+" "+e.Versions[name])
	}
	return strings.Join(all, ", ")
}

func (h history) print(out io.Writer) error {
	var below []string
	for _, problem := range h.Problems {
		below = append(below, paint(out, red, "PROBLEM:")+" "+problem)
	}
	if len(h.Entries) == 0 {
		_, err := fmt.Fprintln(out, strings.Join(append([]string{h.Name + " has no restore point and no backup."}, below...), "\n"))
		return err
	}

	rows := [][]string{{"ENTRY", "TIME", "VERSIONS", "CAUSE"}}
	for _, e := range h.Entries {
		cause := e.Kind + " " + e.Cause
		if e.Kind == backupKind {
			cause = e.Kind + ", " + e.Cause
		}
		if e.Caution != "" {
			cause += "; CAUTION: " + e.Caution
		}
		rows = append(rows, []string{e.Name, backup.When(e.Time), e.versionText(), cause})
	}

	sound := h.Entries[max(slices.IndexFunc(h.Entries, func(e entry) bool { return e.Caution == "" }), 0)]
	below = append(below, fmt.Sprintf("To see how to return to an entry, name it: homelabops history %s %s", h.Name, sound.Name))
	return printTable(out, rows, below)
}

// find takes the ID of a backup as well as the name of an entry.
func (p past) find(name string) (entry, error) {
	var names []string
	for _, e := range p.entries {
		if e.Name == name || e.Name == app.BackupPoint(name) {
			return e, nil
		}
		names = append(names, e.Name)
	}

	if p.unread != nil {
		return entry{}, fmt.Errorf("%s has no restore point %q, and its backups could not be listed: %w", p.owner(), name, p.unread)
	}
	return entry{}, fmt.Errorf("%s has no entry %q. It has: %s", p.owner(), name, cmp.Or(strings.Join(names, ", "), "none"))
}
