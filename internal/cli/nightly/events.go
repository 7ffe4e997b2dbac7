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

func failedIn(all terraform.Events) (addresses []string) {
	for _, e := range all {
		if e.IsError() && e.Diagnostic.Address != "" {
			addresses = append(addresses, e.Diagnostic.Address)
		}
	}
	return addresses
}

func pendingIn(all terraform.Events) (addresses []string) {
	for _, e := range all {
		if e.Type == "planned_change" && e.Change.Changes() {
			addresses = append(addresses, e.Change.Resource.Addr)
		}
	}
	return addresses
}

func hasBegun(all terraform.Events) bool {
	return slices.ContainsFunc(all, func(e terraform.Event) bool { return e.Type == "apply_start" && e.Hook.Changes() })
}

// isDoubt reports whether a health gate has passed an update that may be broken.
func isDoubt(d terraform.Diagnostic) bool {
	return strings.HasPrefix(d.Summary, page.ChangedTitle) || strings.HasPrefix(d.Summary, health.NoPageTitle)
}

func textOf(d terraform.Diagnostic) string {
	return strings.TrimPrefix(d.Place()+": ", ": ") + d.Summary + "\n" + d.Detail
}

// call runs Terraform with further variables. failure is empty if it has succeeded.
func (n *night) call(ctx context.Context, variables []string, arguments ...string) (output []byte, failure string) {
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
		failure = fmt.Sprintf("terraform %s ended with status %d.\n%s", arguments[0], code, mask.Shorten(mask.Plain(stderr.String()), 2000))
	}
	return stdout.Bytes(), failure
}

// run runs a plan or an apply, and logs its output. Each error is a problem. So is each doubt of a health gate, and each resource that it destroys.
func (n *night) run(ctx context.Context, variables []string, arguments ...string) (all terraform.Events, ok bool) {
	fmt.Fprintf(n.log, "%s%s: terraform %s\n", app.NightHeading, time.Now().Format(time.DateTime), strings.Join(arguments, " "))
	output, failure := n.call(ctx, variables, append(arguments, "-json", "-input=false", "-lock-timeout=10m")...)

	all = terraform.ParseEvents(output)
	for _, e := range all {
		fmt.Fprintln(n.log, strings.TrimSuffix(e.Message+"\n"+e.Diagnostic.Detail, "\n"))

		isDone := e.Type == "apply_complete" && e.Hook.Changes()
		switch {
		case e.IsError(), isDoubt(e.Diagnostic), arguments[0] == "apply" && brief.MessageOf(e.Diagnostic).IsLoss():
			n.note(textOf(e.Diagnostic))
		case isDone && e.Hook.Action == "delete":
			n.note(e.Hook.Resource.Addr + ": Destroyed\nThis night has destroyed it.")
		case isDone:
			n.changed = append(n.changed, e.Hook.Resource.Addr)
		}
	}

	switch {
	case slices.ContainsFunc(all, terraform.Event.IsError):
	case failure != "":
		n.note(failure)
	case all.Text() != "" && !all.IsComplete():
		n.note("Terraform has printed text in place of JSON, as it does for a remote run. So this report lacks changes and warnings. " +
			"Read them in the folder logs, or at the remote service.")
	}
	return all, failure == ""
}
