package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/files"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// This file implements `homelabops history NAME`, which lists the points in time that a workload can be restored to. These are restore points (images
// and volume snapshots on the server) and backups (in a restic repository). history_return.go prints the steps to restore one of them, and
// history_path.go lists a single path in the backups.

// historyEntry is a restore point or a backup, as printed by `homelabops history --json`.
type historyEntry struct {
	Name     string            `json:"name"` // the value for the restore_point argument that restores this entry
	Kind     string            `json:"kind"`
	Time     time.Time         `json:"time"`
	Cause    string            `json:"cause"`
	Versions map[string]string `json:"versions"` // keyed by service or App name
	// Caution explains why the entry's data may be damaged or incomplete. It is empty if no problem is known.
	Caution string `json:"caution,omitempty"`

	point    *restore.Point   // nil for a backup
	snapshot *backup.Snapshot // nil for a restore point
}

// Values of historyEntry.Kind.
const (
	restorePointKind = "restore point"
	backupKind       = "backup"
	momentKind       = "moment"
)

// workloadHistory holds the restore points and backups of a stack, an App or an instance.
type workloadHistory struct {
	owner      string
	replicas   replicas        // empty if the workload is gone
	backups    files.Backups   // zero if there are none
	entries    []historyEntry  // newest first
	periods    []backup.Period // of PostgreSQL, newest first
	backupsErr error           // why the backups could not be listed, if they couldn't
}

func (p workloadHistory) instances() (all []incus.Instance) {
	for _, r := range p.replicas {
		all = append(all, r.rawInstance())
	}
	return all
}

func historyCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history NAME [ENTRY|MOMENT] | NAME[/SERVICE]:PATH",
		Short: "List restore points and backups, and show how to return to one",
		Long: `List the restore points and the backups of a stack, an App or an instance, newest
first. With an entry of that list, print the edits that return to it. For
PostgreSQL, it also lists the periods in which any moment can be such an entry.

With a path, list that file or folder in the backups, for use with cp --backup.
The backups of a stack that is gone can be listed too.`,
		Example: "  homelabops history shop\n  homelabops history shop shop-g3\n  homelabops history pg-db " + app.MomentExample +
			"\n  homelabops history shop/web:/data/photos",
		Args:                  argsBetween(1, 2),
		ValidArgsFunction:     s.completeNames(1),
		DisableFlagsInUseLine: true,
	}
	asJSON := jsonFlag(cmd)
	index := cmd.Flags().String("index", "", indexUsage)

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		var (
			result printable
			err    error
		)
		at := parseOperand(words[0])
		hasPath := !at.isLocal() // NAME:PATH; the parser is that of cp, to which a plain NAME looks like a local file
		switch {
		case hasPath && len(words) > 1:
			return fmt.Errorf("usage: %s", cmd.UseLine())
		case hasPath:
			result, err = on.historyOfPath(ctx, at, *index)
		case len(words) > 1:
			result, err = on.restoreInstructions(ctx, words[0], words[1])
		default:
			result, err = on.listHistory(ctx, words[0])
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

// printable is a result that can be printed as text as well as JSON.
type printable interface{ print(io.Writer) error }

// historyOutput is the output of `homelabops history NAME`.
type historyOutput struct {
	Name     string          `json:"name"`
	Entries  []historyEntry  `json:"entries"`
	Periods  []backup.Period `json:"periods,omitempty"` // in which PostgreSQL can return to any moment, newest first
	Problems []string        `json:"problems"`
}

func (s server) listHistory(ctx context.Context, name string) (historyOutput, error) {
	history, err := s.readHistory(ctx, name)
	if err != nil {
		return historyOutput{}, err
	}

	h := historyOutput{Name: history.owner, Entries: append([]historyEntry{}, history.entries...), Periods: history.periods, Problems: []string{}}
	if history.backupsErr != nil {
		h.Problems = append(h.Problems, "the backups could not be listed: "+oneLine(history.backupsErr.Error()))
	}
	h.Problems = append(h.Problems, history.backups.Agents.LackProblems(history.owner, history.instances())...)
	return h, nil
}

// readHistory reads the restore points and backups of a workload. A failure to list the backups is stored in backupsErr instead of being returned, so
// that the restore points can still be shown.
func (s server) readHistory(ctx context.Context, name string) (history workloadHistory, err error) {
	var lookupErr error
	history.owner, history.replicas, lookupErr = s.findOwner(ctx, name)
	if lookupErr != nil && !errors.As(lookupErr, new(unknownNameError)) {
		return history, lookupErr
	}

	if lookupErr == nil { // a workload can return to a restore point only while it exists
		points, err := s.Engine.RestorePoints(ctx, history.owner, history.replicas.appNames()...)
		if err != nil {
			return history, fmt.Errorf("could not read the restore points of %s: %w", history.owner, err)
		}
		for _, point := range points {
			history.entries = append(history.entries, entryOfPoint(point))
		}
	}

	history.backups, err = s.backupsOf(ctx, history.owner, history.replicas)
	switch {
	case err == nil:
		_ = history.backups.UploadLog(ctx, s.Engine.Clock, time.Time{}) // without it, the last period ends a little earlier
		var snapshots []backup.Snapshot
		snapshots, history.backupsErr = history.backups.List()
		history.addBackups(snapshots)
		history.periods = backup.Periods(snapshots)
	case lookupErr != nil:
		return history, explainNoBackups(history.owner, lookupErr, err)
	case !errors.Is(err, errNoBackups):
		history.backupsErr = err
	}

	slices.SortStableFunc(history.entries, func(a, b historyEntry) int { return b.Time.Compare(a.Time) })
	return history, nil
}

// entryOfPoint describes a restore point as an entry of the history.
func entryOfPoint(p restore.Point) historyEntry {
	e := historyEntry{Name: p.Name, Kind: restorePointKind, Time: p.Time.UTC(), Cause: p.Why(), Versions: map[string]string{}, point: &p}
	for _, a := range p.Apps { // the App of a service is named STACK-SERVICE
		e.Versions[strings.TrimPrefix(a.Name, p.Owner+"-")] = a.Release()
	}

	switch p.Reason {
	case restore.Failed, restore.Interrupted:
		e.Caution = "has the data of a failed version"
	case restore.Return: // taken just before the user restored another entry
		e.Caution = "has the data that you returned from"
	}
	return e
}

// addBackups adds an entry for each of the workload's backups. It skips a backup that a restore has already downloaded, because that one is listed as
// a restore point with the same name.
func (p *workloadHistory) addBackups(snapshots []backup.Snapshot) {
	for _, s := range snapshots {
		name := app.BackupPoint(s.ID)
		if slices.ContainsFunc(p.entries, func(e historyEntry) bool { return e.Name == name }) {
			continue
		}

		e := historyEntry{Name: name, Kind: backupKind, Time: s.Time.UTC(), Cause: "scheduled", Versions: map[string]string{}, snapshot: &s}
		switch {
		case s.StartsLog:
			e.Cause = "to begin a period"
		case s.Manual:
			e.Cause = "on request"
		}
		for app, version := range s.Versions {
			e.Versions[strings.TrimPrefix(app, s.Owner+"-")] = version
		}

		switch {
		case !s.Complete:
			e.Caution = "is " + s.Outcome()
		case s.LastBeforeLoss != "": // the ID of an earlier backup that has much more data
			e.Caution = "has much less data than " + app.BackupPoint(s.LastBeforeLoss)
		case len(s.Lacks) > 0:
			e.Caution = "lacks " + strings.Join(s.Lacks, ", ")
		}
		p.entries = append(p.entries, e)
	}
}

func (e historyEntry) versionText() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(e.Versions)) {
		all = append(all, name+" "+e.Versions[name])
	}
	return strings.Join(all, ", ")
}

func (h historyOutput) print(out io.Writer) error {
	var footer []string
	for _, problem := range h.Problems {
		footer = append(footer, colourize(out, red, "PROBLEM:")+" "+problem)
	}
	if len(h.Entries) == 0 {
		_, err := fmt.Fprintln(out, strings.Join(append([]string{h.Name + " has no restore point and no backup."}, footer...), "\n"))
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

	// The example names the newest entry without a caution, if there is one.
	example := h.Entries[max(slices.IndexFunc(h.Entries, func(e historyEntry) bool { return e.Caution == "" }), 0)]
	footer = append(footer, fmt.Sprintf("To see how to return to an entry, name it: homelabops history %s %s", h.Name, example.Name))

	if len(h.Periods) > 0 {
		footer = append(footer, "", h.Name+" can also return to any moment in these periods:")
		for _, p := range h.Periods {
			footer = append(footer, "  "+app.MomentText(p.From)+" to "+app.MomentText(p.Until))
		}
		footer = append(footer, fmt.Sprintf("To see how, name the moment: homelabops history %s %s", h.Name, app.MomentText(h.Periods[0].Until)))
	}
	return printTable(out, rows, footer)
}

// entryOfMoment describes a moment as an entry of the history. Its snapshot is the backup on which the write-ahead log is replayed.
func (p workloadHistory) entryOfMoment(text string, now time.Time) (historyEntry, error) {
	moment, err := app.ParseMoment(text)
	if err != nil {
		return historyEntry{}, err
	}
	if p.backupsErr != nil || p.backups.List == nil {
		return historyEntry{}, fmt.Errorf("a moment needs backups, but those of %s could not be listed: %w", p.owner, cmp.Or(p.backupsErr, errNoBackups))
	}
	base, err := p.backups.Choose(backup.Choice{Moment: moment}, now)
	return historyEntry{Name: app.MomentText(moment), Kind: momentKind, Time: moment, Versions: base.Versions, snapshot: &base}, err
}

// findEntry returns the entry with the given name, backup ID or moment.
func (p workloadHistory) findEntry(name string, now time.Time) (historyEntry, error) {
	if app.IsMoment(name) {
		return p.entryOfMoment(name, now)
	}

	var names []string
	for _, e := range p.entries {
		if e.Name == name || e.Name == app.BackupPoint(name) {
			return e, nil
		}
		names = append(names, e.Name)
	}

	if p.backupsErr != nil {
		return historyEntry{}, fmt.Errorf("%s has no restore point %q, and its backups could not be listed: %w", p.owner, name, p.backupsErr)
	}
	return historyEntry{}, fmt.Errorf("%s has no entry %q. It has: %s", p.owner, name, cmp.Or(strings.Join(names, ", "), "none"))
}
