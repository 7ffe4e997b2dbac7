//go:build unix

package acceptance_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// receiver is a monitor like Healthchecks.
type receiver struct {
	lock  sync.Mutex
	pings []string
}

// installNightly puts the nightly job of the home server into a folder, with a monitor.
func installNightly(t *testing.T, folder string) *receiver {
	t.Helper()
	r := &receiver{}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body) // a short body fails the test
		r.lock.Lock()
		defer r.lock.Unlock()
		r.pings = append(r.pings, strings.TrimSpace(fmt.Sprintf("%s %s\n%s", request.Method, request.URL, body)))
	}))
	t.Cleanup(server.Close)
	script, err := os.ReadFile("../../examples/home-server/nightly.sh")
	if err != nil {
		t.Fatal(err)
	}
	writeProgram(t, folder, "nightly.sh", string(script))
	writeProgram(t, folder, "ping_url", server.URL+"/key?create=1\n")
	return r
}

func writeProgram(t *testing.T, folder, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

const (
	goodNight = "GET /key?create=1"
	badNight  = "POST /key/fail?create=1\n"
)

// only returns the one ping that has arrived since the last call.
func (r *receiver) only(t *testing.T) string {
	t.Helper()
	r.lock.Lock()
	defer r.lock.Unlock()
	if len(r.pings) != 1 {
		t.Fatalf("the monitor has got %q", r.pings)
	}
	ping := r.pings[0]
	r.pings = nil
	return ping
}

// scriptedCLI answers its nth call with the file n, and fails if that has an error.
const scriptedCLI = `#!/bin/sh
echo "$*" | sed 's/ -json.*//; s/ -auto-approve//' >>calls
answer=$(wc -l <calls | tr -d ' ')
cat "$answer" && ! grep -q '"error"' "$answer"
`

func TestTheNightlyJobReportsByStructureAndGoesOnAfterAFailure(t *testing.T) {
	diagnostic := func(severity, address, summary string) string {
		const format = `{"@message":%[3]q,"type":"diagnostic","diagnostic":{"severity":%[1]q,"address":%[2]q,"summary":%[3]q,"detail":"Why.","range":{}}}`
		return fmt.Sprintf(format+"\n", severity, address, summary)
	}
	change := func(address string) string {
		return fmt.Sprintf(`{"type":"planned_change","change":{"action":"update","resource":{"addr":%q}}}`+"\n", address)
	}
	const (
		a, b       = "homelabops_stack.a", `module.m.homelabops_stack.b["x y"]`
		begin      = `{"type":"apply_start","hook":{"action":"update"}}` + "\n"
		ofTheCLI   = `{"type":"diagnostic","diagnostic":{"severity":"warning","summary":"Overrides","detail":""}}` + "\nno JSON\n"
		notApplied = ": Not applied\nThe plan still has a change for this resource."
	)
	failure := diagnostic("error", a, "Failure")
	for name, c := range map[string]struct {
		answers     []string
		calls, ping string
	}{
		"good": {[]string{begin + diagnostic("warning", a, "Downtime"), ofTheCLI}, "apply, plan", goodNight},
		"warning": {
			[]string{diagnostic("warning", b, "Anything"), diagnostic("warning", b, "Anything")}, "apply, plan", badNight + b + ": Anything\nWhy.",
		},
		"skipped dependent": {[]string{begin + failure, change(b), begin, ""}, "apply, plan, apply, plan", badNight + a + ": Failure\nWhy."},
		"no second try": {
			[]string{begin + failure, change(a), change(a)}, "apply, plan, plan", badNight + a + ": Failure\nWhy.\n\n" + a + notApplied,
		},
		"failed plan": {
			[]string{failure, "data.homelabops_server.s\n" + a + "\n" + b + "\n", begin, failure},
			"apply, state list, apply -target=" + b + ", plan", badNight + a + ": Failure\nWhy.",
		},
		"crash of the CLI": {nil, "apply, plan", badNight + "terraform apply ended with status 1."},
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			monitor := installNightly(t, folder)
			writeProgram(t, folder, "cli", scriptedCLI)
			for n, answer := range c.answers {
				writeProgram(t, folder, fmt.Sprint(n+1), answer)
			}
			job := exec.CommandContext(t.Context(), filepath.Join(folder, "nightly.sh"))
			job.Env = []string{"PATH=" + os.Getenv("PATH"), "TERRAFORM=./cli"}
			out, err := job.CombinedOutput()
			ping := monitor.only(t)
			if isCrash := c.answers == nil && strings.HasPrefix(ping, c.ping); ping != c.ping && !isCrash {
				t.Errorf("the monitor has got:\n%s\nwant:\n%s", ping, c.ping)
			}
			if quiet := err == nil && len(out) == 0; quiet != (c.ping == goodNight) {
				t.Errorf("the job prints %q (%v)", out, err)
			}
			calls, _ := os.ReadFile(filepath.Join(folder, "calls"))
			if got := strings.ReplaceAll(strings.TrimSpace(string(calls)), "\n", ", "); got != c.calls {
				t.Errorf("the calls are %s, want %s", got, c.calls)
			}
			if logs, _ := filepath.Glob(folder + "/logs/*.log"); len(logs) != 1 {
				t.Errorf("the logs are %q", logs)
			}
		})
	}
}
