package nightly

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
)

// This file runs Terraform for the nightly job, and extracts problems and changed resources from its JSON events.

// maxStderrLength limits how much of Terraform's standard error is quoted in the report.
const maxStderrLength = 2000

// failedResources returns the addresses of the resources that have an error.
func failedResources(all terraform.Events) (addresses []string) {
	for _, e := range all {
		if e.IsError() && e.Diagnostic.Address != "" {
			addresses = append(addresses, e.Diagnostic.Address)
		}
	}
	return addresses
}

// pendingResources returns the addresses of the resources that have a planned change.
func pendingResources(all terraform.Events) (addresses []string) {
	for _, e := range all {
		if e.Type == "planned_change" && e.Change.IsChange() {
			addresses = append(addresses, e.Change.Resource.Addr)
		}
	}
	return addresses
}

// hasStartedChanges reports whether an apply got past its plan and started to change a resource.
func hasStartedChanges(all terraform.Events) bool {
	return slices.ContainsFunc(all, func(e terraform.Event) bool { return e.Type == "apply_start" && e.Hook.IsChange() })
}

// isSuspectUpdate reports whether d warns that an update passed its health checks but may be broken, judging by the service's web pages.
func isSuspectUpdate(d terraform.Diagnostic) bool {
	return strings.HasPrefix(d.Summary, page.ChangedTitle) || strings.HasPrefix(d.Summary, health.NoPageTitle)
}

// formatDiagnostic formats an error or a warning for the report.
func formatDiagnostic(d terraform.Diagnostic) string {
	return strings.TrimPrefix(d.Location()+": ", ": ") + d.Summary + "\n" + d.Detail
}

// runTerraform runs Terraform with additional environment variables, and logs its standard error. failure is a message for the report, or "" on success.
func (n *jobRun) runTerraform(ctx context.Context, variables []string, arguments ...string) (output []byte, failure string) {
	var stdout, stderr bytes.Buffer
	cmd := terraform.Command(n.Program, n.Folder, arguments...)
	cmd.Env = append(cmd.Environ(), variables...)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	code, err := terraform.Run(ctx, cmd, n.Out)
	fmt.Fprint(n.log, &stderr)
	switch {
	case err != nil:
		failure = fmt.Sprintf("The night is incomplete: %s.", err)
	case code != 0:
		failure = fmt.Sprintf("terraform %s ended with status %d.\n%s", arguments[0], code, mask.Shorten(mask.Plain(stderr.String()), maxStderrLength))
	}
	return stdout.Bytes(), failure
}

// runAndRecord runs a plan or an apply, logs its output, and records the resources that it changes. It records a problem for each error, suspect
// update and destroyed resource, and for each warning of an apply that needs attention. ok reports whether Terraform has succeeded.
func (n *jobRun) runAndRecord(ctx context.Context, variables []string, arguments ...string) (all terraform.Events, ok bool) {
	fmt.Fprintf(n.log, "%s%s: terraform %s\n", app.NightHeading, time.Now().Format(time.DateTime), strings.Join(arguments, " "))
	output, failure := n.runTerraform(ctx, variables, append(arguments, "-json", "-input=false", "-lock-timeout=10m")...)

	all = terraform.ParseEvents(output)
	for _, e := range all {
		fmt.Fprintln(n.log, strings.TrimSuffix(e.Message+"\n"+e.Diagnostic.Detail, "\n"))

		isDone := e.Type == "apply_complete" && e.Hook.IsChange()
		switch {
		case e.IsError(), isSuspectUpdate(e.Diagnostic), arguments[0] == "apply" && needsAttention(e.Diagnostic):
			n.addProblem(formatDiagnostic(e.Diagnostic))
		case isDone && e.Hook.Action == "delete":
			n.addProblem(e.Hook.Resource.Addr + ": Destroyed\nThis night has destroyed it.")
		case isDone:
			n.changedAddresses = append(n.changedAddresses, e.Hook.Resource.Addr)
		}
	}

	switch {
	case slices.ContainsFunc(all, terraform.Event.IsError): // already recorded above
	case failure != "":
		n.addProblem(failure)
	case all.NonJSONText() != "" && !all.IsComplete(): // plain text, and no final summary event
		n.addProblem("Terraform has printed text in place of JSON, as it does for a remote run. So this report lacks changes and warnings. " +
			"Read them in the folder logs, or at the remote service.")
	}
	return all, failure == ""
}

// needsAttention reports whether a diagnostic of `terraform apply` belongs in the report. An ordinary update has no warnings, so all that arise while
// a resource changes count. Of the plan before it, only losses count, because the last plan of the night repeats the other warnings.
func needsAttention(d terraform.Diagnostic) bool {
	m := brief.MessageOf(d)
	isGoodNews := m.Title == "Drill passed"
	return m.IsDataLoss() || (strings.Contains(d.Summary, " (apply of ") && !isGoodNews)
}
