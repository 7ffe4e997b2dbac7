// Package nightly applies a configuration without a user, and reports what it has updated, and what has needed or needs attention.
package nightly

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Job is the nightly job of one configuration.
type Job struct {
	Folder  string
	Program string // Terraform or OpenTofu
	Out     io.Writer
}

// night is one run of a Job.
type night struct {
	Job
	log      io.Writer
	problems []string
	changed  []string // the addresses of the resources that it has created or updated
}

// Run reports whether the night was free of problems. It returns an error if it could not deliver its report.
func (j Job) Run(ctx context.Context) (good bool, err error) {
	n := &night{Job: j, log: io.Discard}
	var updates []string
	if log, err := openLog(j.Folder); err != nil {
		n.note(fmt.Sprintf("Nothing was applied, because the log can't be written: %s.", err))
	} else {
		defer func() { _ = log.Close() }()
		n.log = log

		before := n.survey(ctx)
		n.update(ctx)
		updates = n.updatesSince(ctx, before)
		n.review(ctx)
	}

	good = len(n.problems) == 0
	report := strings.Join(slices.Concat(n.problems, updates), "\n\n")
	if report != "" {
		fmt.Fprintf(n.log, "--- Report\n%s\n", report)
		_, err = fmt.Fprintln(j.Out, report)
	}
	return good, cmp.Or(sendReport(context.WithoutCancel(ctx), j.Folder, good, report), err)
}

func (n *night) note(problems ...string) {
	for _, problem := range problems {
		if !slices.Contains(n.problems, problem) {
			n.problems = append(n.problems, problem)
		}
	}
}

// survey looks first, because the apply repairs what is down.
func (n *night) survey(ctx context.Context) []resource {
	work, err := os.MkdirTemp("", "tmp.")
	if err != nil {
		n.note(fmt.Sprintf("The state before the apply could not be read: %s.", err))
		return nil
	}
	defer func() { _ = os.RemoveAll(work) }()

	found := filepath.Join(work, "found")
	if _, ok := n.run(ctx, nil, "plan", "-refresh-only", "-out="+found); !ok {
		return nil
	}
	all := n.show(ctx, found)
	for _, r := range all {
		n.note(r.troubles()...)
	}
	return all
}

func (n *night) update(ctx context.Context) {
	applied, ok := n.run(ctx, nil, "apply", "-auto-approve")
	failed := applied.failed()
	if ok || len(failed) == 0 {
		return
	}
	hasFailed := func(address string) bool { return slices.Contains(failed, address) }

	if !applied.began() { // an error in the plan of one resource stops all
		for _, address := range slices.DeleteFunc(n.listOurs(ctx), hasFailed) {
			n.run(ctx, nil, "apply", "-auto-approve", "-target="+address)
		}
		return
	}

	// Terraform has skipped what depends on a failed resource. If that resource has nothing left to try, go on.
	planned, ok := n.run(ctx, nil, "plan")
	if pending := planned.pending(); ok && len(pending) > 0 && !slices.ContainsFunc(pending, hasFailed) {
		n.run(ctx, nil, "apply", "-auto-approve")
	}
}

func (n *night) updatesSince(ctx context.Context, before []resource) (all []string) {
	if len(n.changed) == 0 {
		return nil
	}

	for _, r := range n.show(ctx) {
		if slices.Contains(n.changed, r.Address) {
			all = append(all, r.updateSince(before))
		}
	}
	return all
}

// review notes what a plan still warns of: a held update, a crashing or unhealthy service, a full pool, a failed backup.
func (n *night) review(ctx context.Context) {
	planned, _ := n.run(ctx, []string{"HOMELABOPS_CHECK_HEALTH=true"}, "plan")
	for _, e := range planned {
		if d := e.Diagnostic; d.Severity == "warning" && d.Range != nil { // the others are about Terraform itself
			n.note(d.String())
		}
	}
	for _, address := range planned.pending() {
		n.note(address + ": Not applied\nThe plan still has a change for this resource.")
	}
}

// openLog opens the log of today, and deletes those that are older than 30 days.
func openLog(folder string) (*os.File, error) {
	logs := filepath.Join(folder, "logs")
	if err := os.Mkdir(logs, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}

	const layout = time.DateOnly + ".log"
	entries, _ := os.ReadDir(logs) // an old log does no harm
	for _, entry := range entries {
		if day, err := time.Parse(layout, entry.Name()); err == nil && time.Since(day) > 31*24*time.Hour {
			_ = os.Remove(filepath.Join(logs, entry.Name()))
		}
	}
	return os.OpenFile(filepath.Join(logs, time.Now().Format(layout)), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}
