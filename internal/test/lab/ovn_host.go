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

// ovnTimeout is the timeout for each step of starting OVN. Most steps take a few milliseconds.
const ovnTimeout = time.Minute

// onlyWarnings is the flag that limits the log of an OVN or Open vSwitch daemon to warnings and errors.
const onlyWarnings = "--verbose=warn"

// ovnHost runs the programs of OVN and Open vSwitch for one host: the test machine or a cluster member. The programs are not installed, but run
// from a directory of unpacked Debian packages. On an error, the methods fail the test.
type ovnHost struct {
	t         testing.TB
	root      string // directory with the unpacked packages
	dir       string // directory for databases, sockets and logs
	namespace string // path of the network namespace; empty for the test machine
	daemons   []*exec.Cmd
}

// socket returns the address of a database's Unix socket, in the notation of Open vSwitch.
func (h *ovnHost) socket(database string) string {
	return "unix:" + filepath.Join(h.dir, database+".sock")
}

// command returns a command that runs in the host's network namespace, and finds the unpacked programs and libraries.
func (h *ovnHost) command(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	libraries, _ := filepath.Glob(h.root + "/usr/lib/*-linux-gnu") // the pattern is valid
	prefix := []string{
		"env", "OVS_RUNDIR=" + h.dir, "OVN_RUNDIR=" + h.dir, "LD_LIBRARY_PATH=" + strings.Join(append(libraries, h.root+"/usr/lib"), ":"),
		"PATH=" + strings.Join([]string{os.Getenv("PATH"), h.root + "/usr/bin", h.root + "/usr/sbin", h.root + "/usr/lib/openvswitch-switch"}, ":"),
	}
	if h.namespace != "" {
		prefix = append([]string{"nsenter", "--net=" + h.namespace}, prefix...)
	}
	return exec.CommandContext(ctx, prefix[0], slices.Concat(prefix[1:], []string{program}, arguments)...)
}

// run runs a program to completion and returns its output.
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

// startDaemon starts a daemon that runs until the test ends or the test process is killed. If the test fails, the end of the daemon's log is
// added to the test's output.
func (h *ovnHost) startDaemon(name, program string, arguments ...string) {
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
		_ = daemon.Wait() // the daemon was killed when the test's context ended
		if h.t.Failed() {
			h.t.Logf("%s:\n%s", log.Name(), Server{Log: log.Name()}.logTail())
		}
	})
}

// serveDatabase creates an OVSDB database from a schema file, starts a server for it, and waits until the server responds.
func (h *ovnHost) serveDatabase(database, schema string) {
	h.t.Helper()
	file := filepath.Join(h.dir, database+".db")
	h.run("ovsdb-tool", "create", file, filepath.Join(h.root, "usr/share", schema))
	h.startDaemon(database, "ovsdb-server", onlyWarnings, file, "--remote=p"+h.socket(database))

	for end := time.Now().Add(ovnTimeout); h.command(h.t.Context(), "ovsdb-client", "list-dbs", h.socket(database)).Run() != nil; {
		if time.Now().After(end) {
			h.t.Fatalf("%s doesn't answer after %s", h.socket(database), ovnTimeout)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (h *ovnHost) killDaemons() {
	for _, daemon := range h.daemons {
		_ = daemon.Process.Kill() // the daemon may have exited already
	}
}
