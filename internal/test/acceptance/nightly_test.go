//go:build programs || lab

package acceptance_test

import (
	"bytes"
	"errors"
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

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/nightly"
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
	script, err := os.ReadFile("../../../examples/home-server/nightly.sh")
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

// scriptedCLI answers its nth call with the file n, and fails if that has an error. Its refresh finds what the file "found" has.
const scriptedCLI = `#!/bin/sh
case $* in *-refresh-only*) exit ;; show*) exec cat found ;; esac
echo "$*" | sed 's/ -json.*//; s/ -auto-approve//' >>calls
answer=$(wc -l <calls | tr -d ' ')
cat "$answer" && ! grep -q '"error"' "$answer"
`

type nightlyJob func(folder string) (output []byte, err error)

// withEachJob runs a test with the command, and with the script that users have saved.
func withEachJob(t *testing.T, test func(*testing.T, nightlyJob)) {
	t.Run("command", func(t *testing.T) {
		test(t, func(folder string) ([]byte, error) {
			var out bytes.Buffer
			good, err := nightly.Job{Folder: folder, Program: "./cli", Out: &out}.Run(t.Context())
			if !good {
				err = errors.New("a bad night")
			}
			return out.Bytes(), err
		})
	})
	t.Run("script", func(t *testing.T) {
		test(t, func(folder string) ([]byte, error) {
			job := exec.CommandContext(t.Context(), filepath.Join(folder, "nightly.sh"))
			job.Env = []string{"PATH=" + os.Getenv("PATH"), "TERRAFORM=./cli"}
			return job.CombinedOutput()
		})
	})
}

func TestTheNightlyJobReportsByStructureAndGoesOnAfterAFailure(t *testing.T) {
	withEachJob(t, reportsByStructure)
}

func reportsByStructure(t *testing.T, run nightlyJob) {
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
		summary    = `{"type":"change_summary"}`
		ofTheCLI   = `{"type":"diagnostic","diagnostic":{"severity":"warning","summary":"Overrides","detail":""}}` + "\nno JSON\n" + summary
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
		"doubt": {
			[]string{begin + diagnostic("warning", a, "Page has changed (a)"), ""}, "apply, plan", badNight + a + ": Page has changed (a)\nWhy.",
		},
		"skipped dependent": {[]string{begin + failure, change(b), begin, ""}, "apply, plan, apply, plan", badNight + a + ": Failure\nWhy."},
		"no second try": {
			[]string{begin + failure, change(a), change(a)}, "apply, plan, plan", badNight + a + ": Failure\nWhy.\n\n" + a + notApplied,
		},
		"failed plan": {
			[]string{failure, "data.homelabops_server.s\n" + a + "\n" + b + "\n", begin, failure},
			"apply, state list, apply -target=" + b + ", plan", badNight + a + ": Failure\nWhy.",
		},
		"destroy": {
			[]string{`{"type":"apply_complete","hook":{"action":"delete","resource":{"addr":"` + a + `"}}}`, ""},
			"apply, plan", badNight + a + ": Destroyed\nThis night has destroyed it.",
		},
		"crash of the CLI": {nil, "apply, plan", badNight + "terraform apply ended with status 1."},
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			monitor := installNightly(t, folder)
			writeProgram(t, folder, "cli", scriptedCLI)
			writeProgram(t, folder, "found", "{}")
			for n, answer := range c.answers {
				writeProgram(t, folder, fmt.Sprint(n+1), answer)
			}
			out, err := run(folder)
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

func TestTheNightlyJobReportsWhatItHasRepaired(t *testing.T) { withEachJob(t, reportsRepairs) }

func reportsRepairs(t *testing.T, run nightlyJob) {
	const stopped = `{"status":"stopped"}`
	for _, c := range []struct{ values, want string }{
		{`"services":{"db":{"status":"running"},"web":` + stopped + `}`, "web had the status stopped."},
		{`"instances":{"0":{"status":"candidate"}}`, "0 had the status candidate."},
		{`"status":"stopped","instances":["backup-nas"]`, "nas had the status stopped."},
		{`"services":{"job":{"status":"completed"}}`, ""},
		{`"running":false,"services":{"web":` + stopped + `}`, ""},
		{`"overrides":{"web":{"running":false}},"services":{"web":` + stopped + `}`, ""},
	} {
		folder := t.TempDir()
		monitor := installNightly(t, folder)
		resource := `{"address":"a","mode":"managed","type":"homelabops_stack","values":{"name":"nas",` + c.values + `}}`
		found := `{"prior_state":{"values":{"root_module":{"child_modules":[{"resources":[` + resource + `]}]}}}}`
		for name, text := range map[string]string{"cli": scriptedCLI, "1": "", "2": "", "found": found} {
			writeProgram(t, folder, name, text)
		}

		out, _ := run(folder) // the ping tells more than its status
		want := badNight + "a: Found before the apply\n" + c.want
		if c.want == "" {
			want = goodNight
		}
		if ping := monitor.only(t); ping != want {
			t.Errorf("for %s, the monitor has got:\n%s\nThe job prints:\n%s", c.values, ping, out)
		}
	}
}

func TestTheNightlyJobSaysWhatItCouldNotReadAndKnowsACrashLoop(t *testing.T) {
	const (
		stopped  = `{"name":"shop","services":{"web":{"status":"stopped","instance":"shop-web"}}}`
		resource = `{"address":"a","mode":"managed","type":"homelabops_stack","values":` + stopped + `}`
		found    = `{"prior_state":{"values":{"root_module":{"resources":[` + resource + `]}}}}`
		crashing = `{"type":"diagnostic","diagnostic":{"severity":"warning","address":"a","summary":"Keeps crashing","detail":"shop-web was","range":{}}}`
	)
	for _, c := range []struct{ found, applied, planned, want string }{
		{"{}", "Running apply in HCP Terraform.\nApply complete! Resources: 1 destroyed.\n", "", "Terraform has printed text in place of JSON"},
		{found, "", crashing, "a: Keeps crashing\nshop-web was\n"},
	} {
		folder := t.TempDir()
		for name, text := range map[string]string{"cli": scriptedCLI, "1": c.applied, "2": c.planned, "found": c.found} {
			writeProgram(t, folder, name, text)
		}

		var out strings.Builder
		good, err := nightly.Job{Folder: folder, Program: "./cli", Out: &out}.Run(t.Context())
		if good || err != nil || !strings.HasPrefix(out.String(), c.want) || strings.Contains(out.String(), "stopped") {
			t.Errorf("the night is good: %t (%v), with the report:\n%s", good, err, &out)
		}
	}
}
