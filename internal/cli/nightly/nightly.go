// Package nightly applies a configuration without a user, and reports what it has updated, and what has needed or needs attention.
package nightly

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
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
	told     []string // the holds that earlier nights have delivered
	holds    []string // those of this night
	problems []string
	notes    []string // they need no action
	changed  []string // the addresses of the resources that it has created or updated
}

// Run reports whether the night was free of problems. It returns an error if it could not deliver its report.
func (j Job) Run(ctx context.Context) (good bool, err error) {
	n := &night{Job: j, log: io.Discard}
	n.told = toldHolds(j.Folder)
	if log, err := openLog(j.Folder); err != nil {
		n.note(fmt.Sprintf("Nothing was applied, because the log can't be written: %s.", err))
	} else {
		defer func() { _ = log.Close() }()
		n.log = log
		n.apply(ctx)
	}

	good = len(n.problems) == 0
	report := strings.Join(slices.Concat(n.problems, n.notes), "\n\n")
	if report != "" {
		fmt.Fprintf(n.log, "%sReport\n%s\n", app.NightHeading, report)
		_, err = fmt.Fprintln(j.Out, report)
	}
	if err := cmp.Or(sendReport(context.WithoutCancel(ctx), j.Folder, good, report), err); err != nil {
		return good, err
	}

	for _, hold := range n.holds {
		fmt.Fprintln(n.log, toldPrefix+hold)
	}
	return good, nil
}

func (n *night) apply(ctx context.Context) {
	if terraform.RunsRemotely(ctx, n.Program, n.Folder) {
		n.note("Nothing was applied, because the workspace runs remotely, where the nightly job can't follow its runs. " +
			"Set its execution mode to local, or schedule the runs in that service.")
		return
	}

	before := n.survey(ctx)
	n.update(ctx)
	n.noteUpdates(ctx, before)
	n.noteOutages(before, n.review(ctx))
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
	return n.show(ctx, found)
}

// noteOutages leaves out an instance that keeps crashing, which the survey has found between two runs.
func (n *night) noteOutages(before []resource, warnings []terraform.Diagnostic) {
	for _, r := range before {
		for _, o := range r.outages() {
			keepsCrashing := slices.ContainsFunc(warnings, func(d terraform.Diagnostic) bool {
				return d.Address == o.address && strings.HasPrefix(d.Summary, app.CrashTitle) && strings.Contains(d.Detail, o.instance+" ")
			})
			if !keepsCrashing {
				n.note(o.String())
			}
		}
	}
}

func (n *night) update(ctx context.Context) {
	applied, ok := n.run(ctx, nil, "apply", "-auto-approve")
	failed := failedIn(applied)
	if ok || len(failed) == 0 {
		return
	}
	hasFailed := func(address string) bool { return slices.Contains(failed, address) }

	if !hasBegun(applied) { // an error in the plan of one resource stops all
		for _, address := range slices.DeleteFunc(n.listOurs(ctx), hasFailed) {
			n.run(ctx, nil, "apply", "-auto-approve", "-target="+address)
		}
		return
	}

	// Terraform has skipped what depends on a failed resource. If that resource has nothing left to try, go on.
	planned, ok := n.run(ctx, nil, "plan")
	if pending := pendingIn(planned); ok && len(pending) > 0 && !slices.ContainsFunc(pending, hasFailed) {
		n.run(ctx, nil, "apply", "-auto-approve")
	}
}

func (n *night) noteUpdates(ctx context.Context, before []resource) {
	if len(n.changed) == 0 {
		return
	}

	ours := n.show(ctx)
	for _, address := range slices.Compact(slices.Sorted(slices.Values(n.changed))) {
		text, removes := address+": Applied", false
		if at := slices.IndexFunc(ours, func(r resource) bool { return r.Address == address }); at >= 0 {
			text, removes = ours[at].updateSince(before)
		}

		if removes {
			n.note(text)
		} else {
			n.notes = append(n.notes, text)
		}
	}
}

// review notes and returns what a plan still warns of: a held update, a crashing or unhealthy service, a full pool, a failed backup.
func (n *night) review(ctx context.Context) []terraform.Diagnostic {
	planned, _ := n.run(ctx, []string{"HOMELABOPS_CHECK_HEALTH=true"}, "plan")
	for _, d := range planned.Diagnostics() {
		switch m := brief.MessageOf(d); {
		case d.Severity != "warning" || d.Range == nil: // about Terraform itself
		case m.IsHold():
			n.noteHolds(d, m.Items())
		default:
			n.note(textOf(d))
		}
	}
	for _, address := range pendingIn(planned) {
		n.note(address + ": Not applied\nThe plan still has a change for this resource.")
	}
	return planned.Diagnostics()
}

// noteHolds makes a warning a problem only if one of its holds is new.
func (n *night) noteHolds(d terraform.Diagnostic, reasons []string) {
	var lines []string
	for _, why := range reasons {
		lines = append(lines, d.Address+": Still held: "+strings.Join(strings.Fields(why), " "))
	}
	n.holds = append(n.holds, lines...)

	if slices.ContainsFunc(lines, func(line string) bool { return !slices.Contains(n.told, line) }) {
		n.note(textOf(d))
		return
	}
	n.notes = append(n.notes, lines...)
}
