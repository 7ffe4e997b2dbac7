// Package nightly implements `homelabops nightly`, an unattended apply for cron. It reports the updates that it has made, and the problems that need
// the user's attention.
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

// jobRun holds the state of one run of a Job. A "hold" is an available image build that the plan doesn't install, or not yet.
type jobRun struct {
	Job
	log              io.Writer
	reportedHolds    []string // holds that earlier runs have reported
	holds            []string // holds that this run has found
	problems         []string // messages that make the run count as failed
	notes            []string // messages that need no action
	changedAddresses []string // addresses of the resources that this run has created or updated
}

// Run applies the configuration, and prints and sends the report. It reports whether the run was free of problems, and returns an error only if the
// report could not be delivered.
func (j Job) Run(ctx context.Context) (good bool, err error) {
	n := &jobRun{Job: j, log: io.Discard}
	n.reportedHolds = readReportedHolds(j.Folder)
	if log, err := openLog(j.Folder); err != nil {
		n.addProblem(fmt.Sprintf("Nothing was applied, because the log can't be written: %s.", err))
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

	// Mark the holds as reported only now, so that they count as new again if the delivery has failed. The next run reads these lines
	// from the log.
	for _, hold := range n.holds {
		fmt.Fprintln(n.log, reportedPrefix+hold)
	}
	return good, nil
}

// apply applies the configuration, and collects the problems and notes for the report.
func (n *jobRun) apply(ctx context.Context) {
	if terraform.RunsRemotely(ctx, n.Program, n.Folder) {
		n.addProblem("Nothing was applied, because the workspace runs remotely, where the nightly job can't follow its runs. " +
			"Set its execution mode to local, or schedule the runs in that service.")
		return
	}

	before := n.readStateBefore(ctx)
	n.applyChanges(ctx)
	n.recordUpdates(ctx, before)
	warnings := n.checkFinalPlan(ctx)
	n.recordOutages(before, warnings)
}

// noExtraEnv says that a Terraform command needs no additional environment variables.
var noExtraEnv []string

// addProblem adds problems to the report, without duplicates.
func (n *jobRun) addProblem(problems ...string) {
	for _, problem := range problems {
		if !slices.Contains(n.problems, problem) {
			n.problems = append(n.problems, problem)
		}
	}
}

// readStateBefore returns the refreshed resources before the apply. The apply repairs services that are down, so their outages would otherwise go
// unnoticed.
func (n *jobRun) readStateBefore(ctx context.Context) []resource {
	tempDir, err := os.MkdirTemp("", "tmp.")
	if err != nil {
		n.addProblem(fmt.Sprintf("The state before the apply could not be read: %s.", err))
		return nil
	}
	defer func() { _ = os.RemoveAll(tempDir) }()

	planFile := filepath.Join(tempDir, "found")
	if _, ok := n.runAndRecord(ctx, noExtraEnv, "plan", "-refresh-only", "-out="+planFile); !ok {
		return nil
	}
	return n.readResources(ctx, planFile)
}

// recordOutages records a problem for each instance that was down before the apply. It skips an instance that already has a crash loop warning,
// because that instance was merely observed between two restarts.
func (n *jobRun) recordOutages(before []resource, warnings []terraform.Diagnostic) {
	for _, r := range before {
		for _, o := range r.outages() {
			keepsCrashing := slices.ContainsFunc(warnings, func(d terraform.Diagnostic) bool {
				return d.Address == o.address && strings.HasPrefix(d.Summary, app.CrashTitle) && strings.Contains(d.Detail, o.instance+" ")
			})
			if !keepsCrashing {
				n.addProblem(o.String())
			}
		}
	}
}

// applyChanges runs `terraform apply`. If some resources fail, it tries to apply the others anyway.
func (n *jobRun) applyChanges(ctx context.Context) {
	applied, ok := n.runAndRecord(ctx, noExtraEnv, "apply", "-auto-approve")
	failed := failedResources(applied)
	if ok || len(failed) == 0 {
		return
	}
	hasFailed := func(address string) bool { return slices.Contains(failed, address) }

	// An error in the plan of one resource blocks the whole apply, so apply the other resources one by one.
	if !hasStartedChanges(applied) {
		for _, address := range slices.DeleteFunc(n.listAddresses(ctx), hasFailed) {
			n.runAndRecord(ctx, noExtraEnv, "apply", "-auto-approve", "-target="+address)
		}
		return
	}

	// Terraform has skipped the dependents of the failed resources. Apply again, unless that would retry a failed resource.
	planned, ok := n.runAndRecord(ctx, noExtraEnv, "plan")
	if pending := pendingResources(planned); ok && len(pending) > 0 && !slices.ContainsFunc(pending, hasFailed) {
		n.runAndRecord(ctx, noExtraEnv, "apply", "-auto-approve")
	}
}

// recordUpdates describes each changed resource in the report. A change counts as a problem only if it has removed a service or a replica.
func (n *jobRun) recordUpdates(ctx context.Context, before []resource) {
	if len(n.changedAddresses) == 0 {
		return
	}

	ours := n.readResources(ctx) // only the resources of this provider, which can be described in detail
	for _, address := range slices.Compact(slices.Sorted(slices.Values(n.changedAddresses))) {
		text, removedPart := address+": Applied", false
		if at := slices.IndexFunc(ours, func(r resource) bool { return r.Address == address }); at >= 0 {
			text, removedPart = ours[at].describeUpdate(before)
		}

		if removedPart {
			n.addProblem(text)
		} else {
			n.notes = append(n.notes, text)
		}
	}
}

// checkFinalPlan runs a final plan with health checks, records its warnings and unapplied changes, and returns its diagnostics. The warnings cover
// held updates, crashing or unhealthy services, full pools and failed backups.
func (n *jobRun) checkFinalPlan(ctx context.Context) []terraform.Diagnostic {
	planned, _ := n.runAndRecord(ctx, []string{"HOMELABOPS_CHECK_HEALTH=true"}, "plan") // runAndRecord records any error as a problem
	for _, d := range planned.Diagnostics() {
		switch m := brief.MessageOf(d); {
		case d.Severity != "warning" || d.Range == nil: // errors are already recorded, and a warning without a location is about Terraform itself
		case m.IsHeldUpdate():
			n.recordHolds(d, m.Items())
		default:
			n.addProblem(formatDiagnostic(d))
		}
	}
	for _, address := range pendingResources(planned) {
		n.addProblem(address + ": Not applied\nThe plan still has a change for this resource.")
	}
	return planned.Diagnostics()
}

// recordHolds records a warning about held updates. It counts as a problem only if one of the holds has not been reported before.
func (n *jobRun) recordHolds(d terraform.Diagnostic, reasons []string) {
	var lines []string
	for _, why := range reasons {
		lines = append(lines, d.Address+": Still held: "+strings.Join(strings.Fields(why), " "))
	}
	n.holds = append(n.holds, lines...)

	if slices.ContainsFunc(lines, func(line string) bool { return !slices.Contains(n.reportedHolds, line) }) {
		n.addProblem(formatDiagnostic(d))
		return
	}
	n.notes = append(n.notes, lines...)
}
