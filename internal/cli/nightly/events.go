package nightly

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
)

// event is a line of Terraform's output with -json.
type event struct {
	Message      string `json:"@message"`
	Type         string
	Diagnostic   diagnostic
	Hook, Change struct {
		Action   string
		Resource struct{ Addr string }
	}
}

type diagnostic struct {
	Severity, Address, Summary, Detail string
	Range                              *struct{}
}

func (d diagnostic) String() string {
	return strings.TrimPrefix(d.Address+": ", ": ") + d.Summary + "\n" + d.Detail
}

type events []event

func (e event) isError() bool { return e.Diagnostic.Severity == "error" }

// isDoubt reports whether a health gate has passed an update that may be broken.
func (e event) isDoubt() bool {
	return strings.HasPrefix(e.Diagnostic.Summary, page.ChangedTitle) || strings.HasPrefix(e.Diagnostic.Summary, health.NoPageTitle)
}

func (all events) failed() (addresses []string) {
	for _, e := range all {
		if e.isError() && e.Diagnostic.Address != "" {
			addresses = append(addresses, e.Diagnostic.Address)
		}
	}
	return addresses
}

func (all events) pending() (addresses []string) {
	for _, e := range all {
		if e.Type == "planned_change" && e.Change.Action != "read" && e.Change.Action != "noop" {
			addresses = append(addresses, e.Change.Resource.Addr)
		}
	}
	return addresses
}

func (all events) began() bool {
	return slices.ContainsFunc(all, func(e event) bool { return e.Type == "apply_start" && e.Hook.Action != "read" })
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
func (n *night) run(ctx context.Context, variables []string, arguments ...string) (all events, ok bool) {
	fmt.Fprintf(n.log, "--- %s: terraform %s\n", time.Now().Format(time.DateTime), strings.Join(arguments, " "))
	output, failure := n.call(ctx, variables, append(arguments, "-json", "-input=false", "-lock-timeout=10m")...)

	for line := range bytes.Lines(output) {
		var e event
		if json.Unmarshal(line, &e) != nil {
			continue
		}
		all = append(all, e)
		fmt.Fprintln(n.log, strings.TrimSuffix(e.Message+"\n"+e.Diagnostic.Detail, "\n"))

		switch {
		case e.isError(), e.isDoubt():
			n.note(e.Diagnostic.String())
		case e.Type == "apply_complete" && e.Hook.Action == "delete":
			n.note(e.Hook.Resource.Addr + ": Destroyed\nThis night has destroyed it.")
		case e.Type == "apply_complete" && e.Hook.Action != "read":
			n.changed = append(n.changed, e.Hook.Resource.Addr)
		}
	}

	if failure != "" && !slices.ContainsFunc(all, event.isError) {
		n.note(failure)
	}
	return all, failure == ""
}
