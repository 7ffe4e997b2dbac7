//go:build lab

package acceptance_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// terminal applies App web with two replicas and interrupts the CLI with Ctrl-C.
type terminal struct {
	*configuration
	is, wished string            // current and configured version of the App; empty if it doesn't exist
	before     map[string]tagged // instances before the interrupted run
	visitors   *load.Load
	rows       []string
}

type tagged struct{ replica, phase, version, status string }

// interruption is Ctrl-C at a certain moment.
type interruption struct {
	verb, when string
	reached    func(d *terminal, now map[string]tagged) bool
	finishes   bool // all replicas are already promoted, so the run completes
}

// candidate returns a condition that is true once the replica has a new instance that matches the predicate.
func candidate(replica string, is func(tagged) bool) func(*terminal, map[string]tagged) bool {
	return func(d *terminal, now map[string]tagged) bool {
		for name, i := range now {
			if _, old := d.before[name]; !old && i.replica == replica && is(i) {
				return true
			}
		}
		return false
	}
}

func created(tagged) bool    { return true }
func runs(i tagged) bool     { return i.status == "Running" }
func promoted(i tagged) bool { return i.phase == "active" }

var interruptions = []interruption{
	{"create", "while the first instance is created", candidate("0", created), false},
	{"create", "during the health checks of the instances", candidate("1", runs), false},
	{"upgrade", "while the first candidate is created", candidate("0", created), false},
	{"upgrade", "after the promotion of the first replica", candidate("0", promoted), false},
	{"upgrade", "during the health checks of the second candidate", candidate("1", runs), false},
	{"upgrade", "after the promotion of the last replica", candidate("1", promoted), true},
	{"upgrade", "during the health checks of the first candidate", candidate("0", runs), false},
	{"destroy", "while instances stop", func(_ *terminal, now map[string]tagged) bool {
		for _, i := range now {
			if runs(i) {
				return len(now) < 2
			}
		}
		return true
	}, false},
}

// TestTortureInterruptedCLI presses Ctrl-C in the terminal of the CLI, so that both the CLI and the provider get the signal. After one Ctrl-C,
// the provider cancels its change; after two, the CLI exits immediately. In both cases the state is saved, no request fails, and the next
// apply continues.
func TestTortureInterruptedCLI(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	built, err := builtProvider()
	if err != nil {
		t.Fatal(err)
	}
	d := &terminal{configuration: s.configuration(built)}
	for _, i := range sample.Of(t, 4, interruptions) {
		d.interrupt(i, 1)
	}
	for _, i := range sample.Of(t, 1, interruptions) { // the next apply may wait a minute for the lock
		d.interrupt(i, 2)
	}
	t.Logf("when | Ctrl-C | exit code | error | instances\n%s", strings.Join(d.rows, "\n"))
}

// write changes the version of the App. It sets lock_timeout, so that an apply can wait until the lock of a killed run expires.
// gate is its min_healthy_time and its settle_time.
func (d *terminal) write(version, gate string) {
	d.t.Helper()
	text := strings.Replace(d.web("web/"+version, 2), "provider \"homelabops\" {\n", "provider \"homelabops\" {\n  lock_timeout = \"90s\"\n", 1)
	d.must(d.w.Write("main.tf", strings.ReplaceAll(text, `_time = "1s"`, fmt.Sprintf("_time = %q", gate))))
	d.wished = version
}

func (d *terminal) interrupt(i interruption, presses int) {
	d.t.Helper()
	const longGate = "10s" // the run must still be at the same moment when the signal arrives, even on a busy machine
	verb := "apply"
	if d.is == "" && i.verb != "create" {
		d.write("1.0.0", "1s")
		d.mustRun("created", d.w.Apply)
		d.is = d.wished
	}
	switch i.verb {
	case "create":
		if d.is != "" {
			d.mustRun("destroyed", d.w.Destroy)
			d.is = ""
		}
		d.write("1.0.0", longGate)
	case "upgrade":
		if d.visitors == nil {
			d.visitors = load.Start(context.Background(), "http://"+d.listen+"/", 2)
		}
		d.write(map[string]string{"1.0.0": "1.1.0", "1.1.0": "1.0.0"}[d.is], longGate)
	case "destroy":
		verb = "destroy"
		d.checkVisitors("before the destroy")
	}
	d.before = d.instances()
	out := d.interruptCLI(i, presses, verb, "-auto-approve", "-input=false", "-no-color")
	state, left := d.stateReplicas(), d.instances()
	d.rows = append(d.rows, strings.Join([]string{
		i.verb + " " + i.when, fmt.Sprint(presses), fmt.Sprintf("%d after %.1f s", out.Code, out.Took.Seconds()), lastError(out.Text), summary(left),
	}, " | "))
	if i.finishes && presses == 1 {
		d.is = d.wished
	}
	switch {
	case presses == 1:
		d.stopped(i, out, state, left)
	case i.verb == "upgrade" && !slices.Equal(state, slices.Sorted(maps.Keys(d.before))): // the exit code doesn't show whether the state was saved
		d.t.Errorf("%s %s, two Ctrl-C: state has %v, want the old instances\n%s", i.verb, i.when, state, out.Text)
	}
	d.write(d.wished, "1s")
	again := d.w.Apply
	if i.verb == "destroy" {
		again = d.w.Destroy
	}
	d.mustRun("the next "+verb, again)
	d.is = d.wished
	if i.verb == "destroy" {
		d.is = ""
	}
	if now := d.instances(); !d.asExpected(now) {
		d.t.Errorf("after the next %s the instances are %s, want version %q", verb, summary(now), d.is)
	}
	if i.verb == "upgrade" {
		d.checkVisitors(i.when)
	}
}

// stopped checks the result of a run that was interrupted once.
func (d *terminal) stopped(i interruption, out terraform.Output, state []string, left map[string]tagged) {
	d.t.Helper()
	said := "Error: Rolled back"
	switch {
	case i.finishes:
		said = "Warning: Completed although cancelled"
	case i.verb == "create":
		said = "run was cancelled"
	case i.verb == "destroy": // the destroy may have finished
		said = ""
	}
	if !strings.Contains(strings.Join(strings.Fields(out.Text), " "), said) {
		d.t.Errorf("%s %s: the CLI does not say %q:\n%s", i.verb, i.when, said, out.Text)
	}
	if i.verb == "upgrade" && !i.finishes {
		outputHas(d.t, out.Text, "run was cancelled")
	}
	if i.verb == "destroy" {
		for name, i := range left {
			if !runs(i) {
				d.t.Errorf("%s is %s, want it deleted or running", name, i.status)
			}
		}
		return
	}
	if !d.asExpected(left) {
		d.t.Errorf("%s %s: the instances are %s, want version %q\n%s", i.verb, i.when, summary(left), d.is, out.Text)
	}
	if names := slices.Sorted(maps.Keys(left)); !slices.Equal(state, names) {
		d.t.Errorf("%s %s: state has %v, the server has %v\n%s", i.verb, i.when, state, names, out.Text)
	}
}

// asExpected reports whether the App has two running replicas of the expected version, or no instances if it must not exist.
func (d *terminal) asExpected(now map[string]tagged) bool {
	for _, i := range now {
		if i.version != d.is || !promoted(i) || !runs(i) {
			return false
		}
	}
	return d.is == "" && len(now) == 0 || d.is != "" && len(now) == 2
}

func (d *terminal) mustRun(what string, run func(context.Context, ...string) (terraform.Output, error)) {
	d.t.Helper()
	out, err := run(d.t.Context())
	if err != nil || out.Code != 0 {
		d.t.Fatalf("%s: exit code %d (%v)\n%s", what, out.Code, err, out.Text)
	}
	d.t.Logf("%s: %.1f s", what, out.Took.Seconds())
}

func (d *terminal) checkVisitors(when string) {
	d.t.Helper()
	if d.visitors == nil {
		return
	}
	result := d.visitors.Stop()
	d.visitors = nil
	d.t.Logf("%s: %s", when, result)
	if result.Failed > 0 {
		d.t.Errorf("requests failed")
	}
}

// interruptCLI runs the CLI in its own process group, like a shell, and sends SIGINT to the group at the given moment.
func (d *terminal) interruptCLI(i interruption, presses int, arguments ...string) terraform.Output {
	d.t.Helper()
	cmd := d.w.Command(context.Background(), arguments...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var text bytes.Buffer
	cmd.Stdout, cmd.Stderr = &text, &text
	d.must(cmd.Start())
	ended := make(chan struct{})
	var how error
	go func() {
		how = cmd.Wait()
		close(ended)
	}()
	end := func(why string) {
		d.t.Helper()
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-ended
		d.t.Fatalf("%s %s: %s\n%s", i.verb, i.when, why, text.String())
	}
	for until := time.Now().Add(2 * time.Minute); !i.reached(d, d.instances()); time.Sleep(100 * time.Millisecond) {
		select {
		case <-ended:
			if i.verb != "destroy" || how != nil { // a destroy has no gate, and may end between two looks
				d.t.Fatalf("%s %s: the CLI exited (%v) before this moment\n%s", i.verb, i.when, how, text.String())
			}
		default:
		}
		if time.Now().After(until) {
			end("this moment did not come within 2 minutes")
		}
	}
	begun := time.Now()
	for n := range presses {
		if n > 0 {
			time.Sleep(500 * time.Millisecond)
		}
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) // an error means that the process has exited
	}
	select {
	case <-ended:
	case <-time.After(3 * time.Minute):
		end("the CLI still runs 3 minutes after the signal")
	}
	return terraform.Output{Text: text.String(), Code: cmd.ProcessState.ExitCode(), Took: time.Since(begun)}
}

func (d *terminal) instances() map[string]tagged {
	d.t.Helper()
	var all []struct {
		Name, Status string
		Config       map[string]string
	}
	list, err := d.Incus(d.t.Context(), "query", "/1.0/instances?recursion=1&project="+d.project) // `incus list` also reads all states, which is slow
	d.must(err)
	d.must(json.Unmarshal([]byte(list), &all))
	instances := map[string]tagged{}
	for _, i := range all {
		instances[i.Name] = tagged{i.Config[app.KeyReplica], i.Config[app.KeyPhase], i.Config[app.KeyVersion], i.Status}
	}
	return instances
}

// stateReplicas returns the instances in state. It fails if the state is missing or invalid.
func (d *terminal) stateReplicas() []string {
	d.t.Helper()
	apps, err := d.w.Instances(context.Background())
	d.must(err)
	var all []string
	for _, m := range apps["web"] {
		if m.Instance != "" {
			all = append(all, m.Instance)
		}
	}
	slices.Sort(all)
	return all
}

func summary(instances map[string]tagged) string {
	var all []string
	for name, i := range instances {
		all = append(all, strings.ToLower(name+" "+i.version+" "+i.phase+" "+i.status))
	}
	slices.Sort(all)
	return cmp.Or(strings.Join(all, ", "), "nothing")
}

// lastError returns the last error or warning of the provider. If there is none, it returns the first error of the CLI.
func lastError(text string) string {
	said := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		ours := strings.HasPrefix(line, "Warning: Completed") || strings.HasPrefix(line, "Error: ") && line != "Error: execution halted"
		if ours || said == "" && strings.HasPrefix(line, "Error: ") {
			said = line
		}
	}
	return said
}
