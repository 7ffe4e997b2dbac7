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

const (
	readPause = 50 * time.Millisecond
	// foreignPause is the time between two lines about a resource of another provider that takes long.
	foreignPause = 30
)

// growing is a file to which another process appends lines. Unlike a pipe, it doesn't end that process if this one is killed.
type growing struct {
	file    *os.File
	show    func(line string)
	lines   *bufio.Reader
	started string // a line that has no end yet
}

func (r runner) newGrowing(name string, show func(line string)) (*growing, error) {
	file, err := os.OpenFile(filepath.Join(r.work, name), os.O_RDONLY|os.O_CREATE, 0o600)
	return &growing{file: file, show: show, lines: bufio.NewReader(file)}, err
}

func (g *growing) showNew() {
	for {
		part, err := g.lines.ReadString('\n')
		g.started += part
		if err != nil {
			return
		}
		g.show(strings.TrimSuffix(g.started, "\n"))
		g.started = ""
	}
}

// runWithSteps runs Terraform, and shows the provider's steps and the lines of further files meanwhile.
func (r runner) runWithSteps(run *exec.Cmd, further ...*growing) error {
	steps, err := r.newGrowing("steps", r.printStep)
	if err != nil {
		return err
	}
	defer func() { _ = steps.file.Close() }()
	run.Env = append(run.Environ(), provider.StepsVariable+"="+steps.file.Name())

	var (
		hasEnded atomic.Bool
		showing  sync.WaitGroup
	)
	showing.Go(func() {
		for isLast := false; !isLast; time.Sleep(readPause) {
			isLast = hasEnded.Load()
			for _, g := range append([]*growing{steps}, further...) {
				g.showNew()
			}
		}
	})

	code, err := terraform.Run(r.cmd.Context(), run, r.cmd.ErrOrStderr())
	hasEnded.Store(true)
	showing.Wait()
	return cmp.Or[error](err, exitCode(code))
}

func (r runner) printStep(text string) {
	out := r.cmd.ErrOrStderr()
	clock := "  " + time.Now().Format(time.TimeOnly) + " "
	fmt.Fprintln(out, clock+strings.ReplaceAll(wrap(out, mask.Plain(text), len(clock)), "\n", "\n"+strings.Repeat(" ", len(clock))))
}

// applySaved applies the plan that the user has seen. Terraform refuses it if the state has changed since.
func (r runner) applySaved(saved savedPlan, arguments []string) error {
	report := &applyReport{runner: r, saved: saved}
	events, err := r.newGrowing("events", func(line string) { report.show(terraform.ParseEvent([]byte(line))) })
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
	err = r.runWithSteps(run, events)
	for _, m := range report.errors { // last, so that they stay on the screen
		printMessage(r.cmd, m)
	}
	return err
}

// applyReport shows the events of an apply.
type applyReport struct {
	runner
	saved  savedPlan
	errors []brief.Message
}

var pastTenses = map[string]string{"create": "created", "update": "updated", "delete": "destroyed"}

func (a *applyReport) show(e terraform.Event) {
	out := a.cmd.OutOrStdout()
	name := a.saved.short.NameOf(e.Hook.Resource.Addr)
	isForeign := !strings.Contains(e.Hook.Resource.Addr, "homelabops_")

	switch e.Type {
	case "diagnostic":
		a.showMessage(brief.MessageOf(e.Diagnostic))
	case "apply_complete":
		if e.Hook.Changes() {
			a.printStep(fmt.Sprintf("%s: %s after %s", name, cmp.Or(pastTenses[e.Hook.Action], "done"), time.Duration(e.Hook.Seconds)*time.Second))
		}
	case "apply_progress":
		if isForeign && math.Mod(e.Hook.Seconds, foreignPause) == 0 {
			a.printStep(e.Message)
		}
	case "provision_progress", "action_progress", "log", "":
		a.printStep(e.Message)
	case "change_summary":
		if a.saved.short.Totals() != "" && strings.Contains(e.Message, "complete") {
			fmt.Fprintf(out, "\n%s\n", e.Message)
		}
	case "outputs":
		for _, name := range slices.Sorted(maps.Keys(e.Outputs)) {
			a.showOutput(name, e.Outputs[name])
		}
	}
}

// showMessage leaves out what the plan has said. The apply plans each change again.
func (a *applyReport) showMessage(m brief.Message) {
	wasShown := slices.ContainsFunc(a.saved.events.Diagnostics(), func(d terraform.Diagnostic) bool {
		shown := brief.MessageOf(d)
		isSame := shown.Text == m.Text || (shown.IsDowntime() && m.IsDowntime())
		return isSame && shown.Place == m.Place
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
	if value != "" { // OpenTofu repeats the outputs of the plan, which have none
		fmt.Fprintf(a.cmd.OutOrStdout(), "%s = %s\n", name, value)
	}
}
