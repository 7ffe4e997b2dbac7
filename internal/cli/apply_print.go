package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
)

// This file shows the progress of an apply while Terraform runs. Progress comes from two files: the provider appends a line to "steps" for each step
// of a rollout, and Terraform's JSON output is redirected to "events". Both files are polled for new lines.

const (
	// progressPollInterval is the time between two reads of the progress files.
	progressPollInterval = 50 * time.Millisecond
	// foreignProgressSeconds is the interval between progress lines for a slow resource of another provider.
	foreignProgressSeconds = 30
)

// tailedFile follows a file to which another process appends lines, like `tail -f`. A pipe is not used, because a broken pipe would end the writing
// process if this process were killed.
type tailedFile struct {
	file        *os.File
	show        func(line string)
	lines       *bufio.Reader
	partialLine string // the start of a line whose newline has not been written yet
}

// tailFile opens or creates a file in the runner's temporary directory. showNewLines passes each of its lines to show.
func (r terraformRunner) tailFile(name string, show func(line string)) (*tailedFile, error) {
	file, err := os.OpenFile(filepath.Join(r.tempDir, name), os.O_RDONLY|os.O_CREATE, 0o600)
	return &tailedFile{file: file, show: show, lines: bufio.NewReader(file)}, err
}

func (t *tailedFile) showNewLines() {
	for {
		part, err := t.lines.ReadString('\n')
		t.partialLine += part
		if err != nil {
			return
		}
		t.show(strings.TrimSuffix(t.partialLine, "\n"))
		t.partialLine = ""
	}
}

// runWithProgress runs Terraform, and meanwhile prints the provider's steps and the new lines of otherFiles. The result is never nil: if Terraform has
// run, it is an exitCode, the error type that carries an exit status, even if that status is 0.
func (r terraformRunner) runWithProgress(run *exec.Cmd, otherFiles ...*tailedFile) error {
	steps, err := r.tailFile("steps", r.printStep)
	if err != nil {
		return err
	}
	defer func() { _ = steps.file.Close() }()
	run.Env = append(run.Environ(), provider.StepsVariable+"="+steps.file.Name())

	var (
		hasEnded atomic.Bool
		showing  sync.WaitGroup
	)

	// Read the files once more after Terraform has exited, so that the last lines aren't lost.
	showing.Go(func() {
		for isLast := false; !isLast; time.Sleep(progressPollInterval) {
			isLast = hasEnded.Load()
			for _, file := range append([]*tailedFile{steps}, otherFiles...) {
				file.showNewLines()
			}
		}
	})

	code, err := terraform.Run(r.cmd.Context(), run, r.cmd.ErrOrStderr())
	hasEnded.Store(true)
	showing.Wait()
	return cmp.Or[error](err, exitCode(code))
}

// printStep prints a progress line with the current time to standard error.
func (r terraformRunner) printStep(text string) {
	out := r.cmd.ErrOrStderr()
	clock := "  " + time.Now().Format(time.TimeOnly) + " "
	fmt.Fprintln(out, clock+strings.ReplaceAll(wrap(out, mask.Plain(text), len(clock)), "\n", "\n"+strings.Repeat(" ", len(clock))))
}

// applySaved applies the plan that was shown to the user, and returns Terraform's exit status as an exitCode. Terraform rejects the plan if the state
// has changed since it was saved.
func (r terraformRunner) applySaved(saved savedPlan, arguments []string) error {
	report := &applyReport{terraformRunner: r, saved: saved}
	events, err := r.tailFile("events", func(line string) { report.show(terraform.ParseEvent([]byte(line))) })
	if err != nil {
		return err
	}
	defer func() { _ = events.file.Close() }()
	output, err := os.OpenFile(events.file.Name(), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = output.Close() }()

	run := r.command(slices.Concat([]string{"apply", "-json", "-input=false"}, arguments, []string{saved.file})...)
	run.Stdout = output
	err = r.runWithProgress(run, events)
	for _, m := range report.errors { // errors come last, so that they stay on the screen
		printMessage(r.cmd, m)
	}
	return err
}

// applyReport prints Terraform's events during an apply, and collects the errors for the end.
type applyReport struct {
	terraformRunner
	saved  savedPlan
	errors []brief.Message
}

var pastTenses = map[string]string{"create": "created", "update": "updated", "delete": "destroyed"}

// show prints one event of Terraform's JSON output. An event without a type is a line that was not JSON.
func (a *applyReport) show(e terraform.Event) {
	out := a.cmd.OutOrStdout()
	name := a.saved.shortPlan.NameOf(e.Hook.Resource.Addr)
	isOtherProvider := !strings.Contains(e.Hook.Resource.Addr, "homelabops_")

	switch e.Type {
	case "diagnostic":
		a.showMessage(brief.MessageOf(e.Diagnostic))
	case "apply_complete":
		if e.Hook.IsChange() {
			verb := cmp.Or(pastTenses[string(e.Hook.Action)], "done")
			a.printStep(fmt.Sprintf("%s: %s after %s", name, verb, time.Duration(e.Hook.ElapsedSeconds)*time.Second))
		}
	case "apply_progress": // this provider's resources report their progress in the steps file instead
		if isOtherProvider && math.Mod(e.Hook.ElapsedSeconds, foreignProgressSeconds) == 0 {
			a.printStep(e.Message)
		}
	case "provision_progress", "action_progress", "log", "":
		a.printStep(e.Message)
	case "change_summary":
		hasChanges := a.saved.shortPlan.Totals() != ""
		if hasChanges && strings.Contains(e.Message, "complete") {
			fmt.Fprintf(out, "\n%s\n", e.Message)
		}
	case "outputs":
		for _, name := range slices.Sorted(maps.Keys(e.Outputs)) {
			a.showOutput(name, e.Outputs[name])
		}
	}
}

// showMessage collects an error, or prints a warning unless it was already shown with the plan. Warnings repeat because Terraform plans each change
// again during the apply.
func (a *applyReport) showMessage(m brief.Message) {
	wasShown := slices.ContainsFunc(a.saved.events.Diagnostics(), func(d terraform.Diagnostic) bool {
		shown := brief.MessageOf(d)
		isSame := shown.Text == m.Text || (shown.IsDowntime() && m.IsDowntime())
		return isSame && shown.Location == m.Location
	})

	switch {
	case m.Severity == "error":
		a.errors = append(a.errors, m)
	case !wasShown:
		printMessage(a.cmd, m)
	}
}

func (a *applyReport) showOutput(name string, o terraform.Output) {
	value := mask.Plain(string(o.Value))
	if o.Sensitive {
		value = "<sensitive>"
	}
	if value != "" { // OpenTofu also repeats the plan's outputs, which have no values
		fmt.Fprintf(a.cmd.OutOrStdout(), "%s = %s\n", name, value)
	}
}
