//go:build lab

package acceptance_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

// installCommand installs the provider as `make install` does, and puts the command on the PATH. It returns the folder with the provider.
func (c *cli) installCommand() (mirror string) {
	c.t.Helper()
	built, err := builtProvider()
	if err != nil {
		c.t.Fatal(err)
	}

	home := serverFolder(c.t)
	mustShell(c.t, fmt.Sprintf("release=%[2]s/terraform-provider-homelabops_v0.0.1; ln -s %[1]s/terraform-provider-homelabops $release; "+
		"MIRROR=%[2]s/plugins BINDIR=%[2]s/bin ../../../tools/install $release", built.Dir, home))
	c.w.Env = append(c.w.Env, "PATH="+home+"/bin:"+os.Getenv("PATH"), "TERRAFORM="+c.w.CLI)
	return home + "/plugins"
}

// shellUser has installed the provider, and types each line in a terminal.
type shellUser struct {
	*stage
	cli *cli
}

func (s *stage) shellIn(run *cli) shellUser {
	s.t.Helper()
	run.file("installed.rc", fmt.Sprintf("provider_installation {\n  filesystem_mirror { path = %q }\n}\n", run.installCommand()))
	run.w.Env = append(run.w.Env, "TF_CLI_CONFIG_FILE="+run.w.Dir+"/installed.rc", "TERM=xterm", "NO_COLOR=",
		"INCUS_DIR="+s.Server().Dir, "INCUS_CONF="+s.Server().CLI, "INCUS_PROJECT="+s.project)

	u := shellUser{s, run}
	u.types(0, "$TERRAFORM init >/dev/null")
	return u
}

// window is a line that runs in a pty.
type window struct {
	t      *testing.T
	line   string
	cmd    *exec.Cmd
	pty    *os.File
	screen string // a file
	closed chan struct{}
}

const ctrlC = "\x03"

func (u shellUser) begins(line string) *window {
	u.t.Helper()
	w := &window{t: u.t, line: line, screen: u.t.TempDir() + "/screen", closed: make(chan struct{})}
	screen, err := os.Create(w.screen)
	w.must(err)
	w.pty, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	w.must(err)
	w.must(unix.IoctlSetPointerInt(int(w.pty.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(w.pty.Fd()), unix.TIOCGPTN)
	w.must(err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	w.must(err)
	w.resize(40, 200)

	ctx, stop := context.WithTimeout(u.t.Context(), 30*time.Minute)
	u.t.Cleanup(stop)
	w.cmd = exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", line)
	w.cmd.Dir = u.cli.w.Dir
	w.cmd.Env = u.cli.w.Command(ctx).Env
	w.cmd.Stdin = tty
	w.cmd.Stdout, w.cmd.Stderr = tty, tty
	w.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	w.must(errors.Join(w.cmd.Start(), tty.Close()))

	go func() {
		_, _ = io.Copy(screen, w.pty) // it ends with EIO
		_ = screen.Close()
		close(w.closed)
	}()
	return w
}

// types runs a line that must end with a status, and print some texts.
func (u shellUser) types(status int, line string, texts ...string) string {
	u.t.Helper()
	return u.begins(line).ends(status, texts...)
}

// isRefused runs a line that must fail with one line.
func (u shellUser) isRefused(line, cause string) {
	u.t.Helper()
	if out := u.types(1, line, cause); strings.Count(out, "\n") != 1 {
		u.t.Errorf("%s: the error is not one line", line)
	}
}

func (w *window) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("%s: %v", w.line, err)
	}
}

func (w *window) resize(rows, columns uint16) {
	w.must(unix.IoctlSetWinsize(int(w.pty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns}))
}

func (w *window) presses(keys string) {
	_, err := w.pty.WriteString(keys)
	w.must(err)
}

func (w *window) raw() string {
	text, err := os.ReadFile(w.screen)
	w.must(err)
	return string(text)
}

func (w *window) awaits(text string) {
	w.t.Helper()
	limit := time.After(time.Minute)
	for waits := true; waits && !words(text).MatchString(mask.Plain(w.raw())); {
		select {
		case <-w.closed:
			waits = false
		case <-limit:
			waits = false
		case <-time.After(50 * time.Millisecond):
		}
	}
	outputHas(w.t, mask.Plain(w.raw()), text)
}

func (w *window) ends(status int, texts ...string) string {
	w.t.Helper()
	const limit = 10 * time.Minute // only against a command that hangs: beside other tests, an apply of three stacks takes three minutes
	defer time.AfterFunc(limit, func() { _ = syscall.Kill(-w.cmd.Process.Pid, syscall.SIGKILL) }).Stop()
	err := w.cmd.Wait()
	<-w.closed
	w.must(w.pty.Close())

	out := mask.Plain(w.raw())
	w.t.Logf("$ %s\n%s", w.line, out)
	if w.cmd.ProcessState.ExitCode() != status {
		w.t.Errorf("%s: want status %d: %v", w.line, status, err)
	}
	outputHas(w.t, out, texts...)
	return out
}
