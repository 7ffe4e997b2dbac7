package keepalived

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// pair simulates an old instance and a candidate.
type pair struct {
	renderer.Machine
	shows  int      // number of checks in which the old instance still has the address
	state  []string // what the candidate's keepalived reports, one state per check; the last one is repeated
	none   bool     // keepalived isn't running
	pushed map[string]string
	ran    []string
}

func (p *pair) PushFile(_ context.Context, instance string, f renderer.File) error {
	p.pushed[instance+" "+f.Path] = f.Content
	return nil
}

func (p *pair) Exec(_ context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	p.ran = append(p.ran, instance+": "+strings.Join(post.Command, " "))
	switch {
	case post.Command[0] == "ip" && p.shows > 0:
		p.shows--
		return incus.ExecResult{Stdout: []byte("2: eth0    inet 192.0.2.7/24 scope global secondary eth0\n")}, nil
	case post.Command[0] == "cat" && len(p.state) > 0:
		state := p.state[0]
		p.state = p.state[min(1, len(p.state)-1):]
		return incus.ExecResult{Stdout: []byte(state + "\n")}, nil
	case post.Command[0] == "sh" && p.none:
		return incus.ExecResult{ExitCode: 1, Stderr: []byte("sh: invalid number ''")}, nil
	}
	return incus.ExecResult{}, nil
}

func handover(p *pair, generation int) renderer.Handover {
	p.pushed = map[string]string{}
	return renderer.Handover{
		App:  renderer.App{AppSpec: renderer.AppSpec{Floating: &renderer.Floating{Address: "192.0.2.7/24", Interface: "eth0", Router: 51}}},
		Blue: renderer.Target{Instance: "lb-g6"}, Green: renderer.Target{Instance: "lb-g7"}, Generation: generation, Machine: p,
	}
}

func TestPromoteMovesAddressWithoutWritingToOldInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{shows: 2, state: []string{"", "FAULT", "BACKUP", "MASTER"}}
		if err := Promote(t.Context(), handover(p, 7)); err != nil {
			t.Fatal(err)
		}
		if got := p.pushed["lb-g7 /etc/keepalived/priority.conf"]; got != "$PRIORITY=107\n" || len(p.pushed) != 1 {
			t.Errorf("pushed %v, want only the candidate's priority", p.pushed)
		}
		if p.shows != 0 {
			t.Errorf("the old instance still had the address after the promotion")
		}
		for _, command := range p.ran {
			if strings.HasPrefix(command, "lb-g6") && !strings.Contains(command, "ip -o addr show") {
				t.Errorf("command in the old instance: %s", command)
			}
		}
	})
}

func TestPromoteSucceedsIfOldInstanceKeepsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := Promote(t.Context(), handover(&pair{shows: 1000, state: []string{"BACKUP"}}, 7)); err != nil {
			t.Error(err)
		}
	})
}

func TestPromoteWaitsUntilAddressIsHeld(t *testing.T) {
	for last, want := range map[string]int{"MASTER": 3, "BACKUP": 14} {
		synctest.Test(t, func(t *testing.T) {
			p := &pair{state: []string{"FAULT", "BACKUP", last}}
			h := handover(p, 0)
			h.Blue = renderer.Target{}
			if err := Promote(t.Context(), h); err != nil {
				t.Fatal(err)
			}
			if looks := len(p.ran) - 1; looks != want {
				t.Errorf("with the final state %s, Promote made %d checks, want %d", last, looks, want)
			}
		})
	}
}

func TestPromoteFailsIfCandidateCannotHoldAddress(t *testing.T) {
	for words, p := range map[string]*pair{
		"keepalived is not running in lb-g7 (sh: invalid number ''). The image must include keepalived": {none: true},
		"(state: FAULT)":           {state: []string{"BACKUP", "FAULT"}, shows: 1000},
		"(state: not started yet)": {},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := Promote(t.Context(), handover(p, 7)); err == nil || !strings.Contains(err.Error(), words) || !strings.Contains(err.Error(), "lb-g7") {
				t.Errorf("%v, want %q", err, words)
			}
		})
	}
}

func TestYieldMovesAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{shows: 3}
		h := handover(p, 7)
		if err := Yield(t.Context(), p, *h.App.Floating, "lb-g6"); err != nil {
			t.Fatal(err)
		}
		if p.pushed["lb-g6 /etc/keepalived/priority.conf"] != Candidate().Content || p.shows != 0 {
			t.Errorf("pushed %v; Yield ended %d checks too early", p.pushed, p.shows)
		}
		// The last instance keeps the address.
		if err := Yield(t.Context(), &pair{shows: 1000, pushed: map[string]string{}}, *h.App.Floating, "lb-g6"); err != nil {
			t.Error(err)
		}
	})
}

func TestPrioritiesAreValidForVRRP(t *testing.T) {
	for generation := range 1000 {
		p := &pair{state: []string{"MASTER"}}
		if err := Promote(t.Context(), handover(p, generation)); err != nil {
			t.Fatal(err)
		}
		n := strings.TrimSuffix(strings.TrimPrefix(p.pushed["lb-g7 /etc/keepalived/priority.conf"], "$PRIORITY="), "\n")
		if len(n) != 3 || n < "100" || n > "254" {
			t.Fatalf("generation %d has priority %s, want 100 to 254", generation, n)
		}
	}
	if Candidate().Content != "$PRIORITY=10\n" {
		t.Errorf("the candidate's priority file is %q", Candidate().Content)
	}
}

func TestConfigContainsAddressAndScripts(t *testing.T) {
	files := Files(renderer.Floating{Address: "fd00::7/64", Interface: "eth0", Router: 51}, "haproxy")
	for _, want := range []string{"fd00::7/64 dev eth0", "native_ipv6", "virtual_router_id 51", "include /etc/keepalived/priority.conf"} {
		if !strings.Contains(files[0].Content, want) {
			t.Errorf("%q is missing in\n%s", want, files[0].Content)
		}
	}
	for _, script := range files[1:] {
		if !strings.Contains(files[0].Content, `"`+script.Path+`"`) || script.Mode != 0o755 {
			t.Errorf("%s with mode %o is not a script in\n%s", script.Path, script.Mode, files[0].Content)
		}
	}
}

// The script checks the processes of the machine that runs the test.
func TestScriptFindsProcess(t *testing.T) {
	comm, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Fatal(err)
	}
	for process, want := range map[string]int{strings.TrimSpace(string(comm)): 0, "no-such-process": 1} {
		files := Files(renderer.Floating{}, process)
		at := slices.IndexFunc(files, func(f renderer.File) bool { return f.Path == servesPath })
		command := exec.Command("sh", "-c", files[at].Content)
		if out, _ := command.CombinedOutput(); command.ProcessState.ExitCode() != want || len(out) > 0 {
			t.Errorf("the script for %s exits with %d and prints %q", process, command.ProcessState.ExitCode(), out)
		}
	}
}
