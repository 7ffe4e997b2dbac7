//go:build linux

package lab

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// ovnTimeout limits each step of the start of OVN. Most take a few milliseconds.
const ovnTimeout = time.Minute

// onlyWarnings is an option of all daemons of OVN and Open vSwitch.
const onlyWarnings = "--verbose=warn"

// ovnHost runs programs of OVN and Open vSwitch on this machine or on a member. Its methods fail the test.
type ovnHost struct {
	t         testing.TB
	root      string // the unpacked packages
	dir       string // databases, sockets and logs
	namespace string // the network namespace; empty for this machine
	daemons   []*exec.Cmd
}

func (h *ovnHost) socket(database string) string {
	return "unix:" + filepath.Join(h.dir, database+".sock")
}

func (h *ovnHost) command(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	libraries, _ := filepath.Glob(h.root + "/usr/lib/*-linux-gnu") // the pattern is valid
	words := []string{
		"env", "OVS_RUNDIR=" + h.dir, "OVN_RUNDIR=" + h.dir, "LD_LIBRARY_PATH=" + strings.Join(append(libraries, h.root+"/usr/lib"), ":"),
		"PATH=" + strings.Join([]string{os.Getenv("PATH"), h.root + "/usr/bin", h.root + "/usr/sbin", h.root + "/usr/lib/openvswitch-switch"}, ":"),
	}
	if h.namespace != "" {
		words = append([]string{"nsenter", "--net=" + h.namespace}, words...)
	}
	return exec.CommandContext(ctx, words[0], slices.Concat(words[1:], []string{program}, arguments)...)
}

func (h *ovnHost) run(program string, arguments ...string) string {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), ovnTimeout)
	defer cancel()
	output, err := h.command(ctx, program, arguments...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s %s: %v: %s", program, strings.Join(arguments, " "), err, output)
	}
	return strings.TrimSpace(string(output))
}

// start runs a daemon until the test ends or is killed. If the test fails, it shows the end of the daemon's log.
func (h *ovnHost) start(name, program string, arguments ...string) {
	h.t.Helper()
	log, err := os.Create(filepath.Join(h.dir, name+".log"))
	if err != nil {
		h.t.Fatal(err)
	}
	defer log.Close()
	daemon := h.command(h.t.Context(), program, arguments...)
	daemon.Stderr = log
	daemon.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := daemon.Start(); err != nil {
		h.t.Fatal(err)
	}
	h.daemons = append(h.daemons, daemon)
	h.t.Cleanup(func() {
		_ = daemon.Wait() // the end of the test's context has killed it
		if h.t.Failed() {
			h.t.Logf("%s:\n%s", log.Name(), Server{Log: log.Name()}.logTail())
		}
	})
}

// serve creates a database, and returns when its server answers.
func (h *ovnHost) serve(database, schema string) {
	h.t.Helper()
	file := filepath.Join(h.dir, database+".db")
	h.run("ovsdb-tool", "create", file, filepath.Join(h.root, "usr/share", schema))
	h.start(database, "ovsdb-server", onlyWarnings, file, "--remote=p"+h.socket(database))
	for end := time.Now().Add(ovnTimeout); h.command(h.t.Context(), "ovsdb-client", "list-dbs", h.socket(database)).Run() != nil; {
		if time.Now().After(end) {
			h.t.Fatalf("%s doesn't answer after %s", h.socket(database), ovnTimeout)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (h *ovnHost) kill() {
	for _, daemon := range h.daemons {
		_ = daemon.Process.Kill() // it may have ended
	}
}
