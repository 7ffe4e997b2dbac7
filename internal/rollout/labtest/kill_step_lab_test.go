//go:build lab

package labtest_test

import (
	"bufio"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// killPoint specifies when to kill a run.
type killPoint struct {
	line string // regular expression for the log line to wait for
	call string // regular expression for the method and path of a later write, after which the run is killed; empty to kill it at the line
	skip int    // number of earlier lines that match, such as those of other replicas
}

const anyWrite = "."

// during returns two points for each log line: at the line, and after the next write.
func during(lines ...string) (points []killPoint) {
	for _, line := range lines {
		points = append(points, killPoint{line: line}, killPoint{line: line, call: anyWrite})
	}
	return points
}

// inSteps returns the points of steps of the replica that takes them as the nth, counted from 0.
func inSteps(nth int, steps ...plan.Step) (points []killPoint) {
	for _, step := range steps {
		points = append(points, during(lineOf(step))...)
	}
	for n := range points {
		points[n].skip = nth
	}
	return points
}

// inRollback returns the points of steps of a rollback.
func inRollback(steps ...plan.Step) (points []killPoint) {
	for _, step := range steps {
		points = append(points, during("^roll back: "+strings.TrimPrefix(lineOf(step), "^"))...)
	}
	return points
}

// lineOf returns a regular expression for the log line with which a step begins.
func lineOf(step plan.Step) string {
	text := regexp.QuoteMeta(step.Text(plan.Task{Instance: "INSTANCE"}))
	return "^" + strings.ReplaceAll(text, "INSTANCE", "(the (old|new) instance )?[a-z0-9-]+") + "$"
}

// plannedSteps returns the steps for the App's first replica.
func (p *testApp) plannedSteps(t *testing.T, w work) []plan.Step {
	t.Helper()
	kind, err := p.Types.Get(w.Desired.App.Type)
	if err != nil {
		t.Fatal(err)
	}
	seen, err := p.Observe(t.Context(), w.Desired.App.Name, inventory.App{})
	if err != nil {
		t.Fatal(err)
	}
	planned, err := plan.Of(kind, w.Desired, seen)
	if err != nil {
		t.Fatal(err)
	}
	return planned.Tasks[0].Steps.Forward.All()
}

// killIn starts a run and kills it at the given killPoint. It returns the run's last log line and the API call after which it was
// killed, if any. The run pauses at each log line until onLine returns.
func (p *testApp) killIn(t *testing.T, w work, at killPoint, onLine func(string)) (line, call string) {
	t.Helper()
	w.Pauses = true
	cmd, stderr := process(t, p.killer.socket, p.client.Project(), w)
	paused, resume, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer paused.Close()
	defer resume.Close()
	cmd.ExtraFiles = []*os.File{paused}
	log, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var end func() string
	if at.line == "" {
		end = p.killer.killAfterCall(cmd.Process, at.call)
	}
	for lines := bufio.NewScanner(log); lines.Scan(); {
		line = lines.Text()
		onLine(line)
		switch {
		case end != nil || !regexp.MustCompile(at.line).MatchString(line):
		case at.skip > 0:
			at.skip--
		case at.call == "":
			_ = cmd.Process.Kill()
		default:
			end = p.killer.killAfterCall(cmd.Process, at.call)
		}
		_, _ = resume.Write([]byte{0})
	}
	if err := cmd.Wait(); cmd.ProcessState.Exited() {
		t.Fatalf("the run ended before %+v: %v %s", at, err, stderr)
	}
	if end != nil {
		call = end()
	}
	return line, call
}
