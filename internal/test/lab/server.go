//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Server is one Incus daemon with its own directory.
type Server struct {
	Dir    string   // INCUS_DIR
	Log    string   // log file; Pid finds the daemon by this argument
	CLI    string   // configuration directory of the incus CLI, so that the user's configuration isn't used
	Prefix []string // command that runs the daemon, for example to enter namespaces
}

// readyTimeout is the time within which a started daemon must become ready. That includes the boot of its instances, with their delays.
const readyTimeout = 10 * time.Minute // as in the systemd unit of Incus. A server with 80 bridges needs more than two.

// maxSocketPath is the maximum length of a Unix socket path, from unix(7), without the terminating null byte.
const maxSocketPath = 107

// daemonBinary returns the path of incusd, which Debian doesn't install on PATH.
func daemonBinary() (string, error) {
	for _, path := range []string{"/usr/libexec/incus/incusd", "/opt/incus/bin/incusd"} {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	path, err := exec.LookPath("incusd")
	if err != nil {
		return "", errors.New("incusd isn't installed: run `make setup`, or install the package incus-base")
	}
	return path, nil
}

// Socket returns the path of the daemon's Unix socket.
func (s Server) Socket() string { return filepath.Join(s.Dir, "unix.socket") }

// Pid returns the daemon's process id, or 0 if it isn't running. It searches all processes, since a pid file may be
// outdated.
func (s Server) Pid() int {
	for _, process := range processes() {
		if !process.dead && slices.Contains(process.arguments, s.Log) && process.hasEnvironment("INCUS_DIR="+s.Dir) {
			return process.pid
		}
	}
	return 0
}

// Start starts the daemon if it isn't running, and waits until it is ready.
func (s Server) Start(ctx context.Context) error {
	if len(s.Socket()) > maxSocketPath {
		return fmt.Errorf("the path %s is too long for a Unix socket: choose a shorter state directory with %s or %s", s.Socket(), EnvState, EnvCluster)
	}
	if s.Pid() == 0 {
		if err := s.spawn(); err != nil {
			return err
		}
	}
	return s.WaitReady(ctx)
}

func (s Server) spawn() error {
	binary, err := daemonBinary()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o711); err != nil {
		return fmt.Errorf("create directory of the daemon: %w", err)
	}
	output, err := os.OpenFile(s.Log+".out", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open output of the daemon: %w", err)
	}
	defer output.Close()
	arguments := slices.Concat(s.Prefix, []string{binary, "--group", "root", "--logfile", s.Log})
	command := exec.Command(arguments[0], arguments[1:]...)
	command.Dir = "/"
	command.Env = s.environment()
	command.Stdout, command.Stderr = output, output
	// Use a new session, so that Ctrl+C in the terminal or the end of the test doesn't stop the daemon.
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := command.Start(); err != nil {
		return fmt.Errorf("start %s: %w", binary, err)
	}
	go reap(command)
	return nil
}

// reap waits for the daemon, so that it doesn't become a zombie if it ends before this process. Tests that check for
// leaked goroutines ignore reap by its name.
func reap(command *exec.Cmd) { _ = command.Wait() }

// WaitReady waits until the daemon is ready. On a timeout, the error contains the end of the daemon's log.
func (s Server) WaitReady(ctx context.Context) error {
	binary, err := daemonBinary()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout+5*time.Second)
	defer cancel()
	command := exec.CommandContext(ctx, binary, "waitready", "--timeout="+strconv.Itoa(int(readyTimeout/time.Second)))
	command.Env = s.environment()
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("incusd isn't ready after %s: %w: %s\n%s", readyTimeout, err, strings.TrimSpace(string(output)), s.logTail())
	}
	return nil
}

// Signal sends a signal to the daemon, but not to its instances.
func (s Server) Signal(signal syscall.Signal) error {
	pid := s.Pid()
	if pid == 0 {
		return fmt.Errorf("no incusd is running in %s", s.Dir)
	}
	if err := syscall.Kill(pid, signal); err != nil {
		return fmt.Errorf("signal incusd (pid %d): %w", pid, err)
	}
	return nil
}

// Kill kills the daemon and waits until its process has ended. Its instances keep running.
func (s Server) Kill() error {
	pid := s.Pid()
	if pid == 0 {
		return nil
	}
	if left := killAll(map[int]bool{pid: true}); left != nil {
		return fmt.Errorf("incusd (pid %d) survived a SIGKILL", pid)
	}
	return nil
}

// Run runs the incus CLI against this daemon and returns its standard output.
func (s Server) Run(ctx context.Context, arguments ...string) (string, error) {
	return s.runWithInput(ctx, "", arguments...)
}

func (s Server) runWithInput(ctx context.Context, input string, arguments ...string) (string, error) {
	command := exec.CommandContext(ctx, "incus", append([]string{"--force-local"}, arguments...)...)
	command.Env = s.environment()
	command.Stdin = strings.NewReader(input)
	command.WaitDelay = time.Second
	var output, errorOutput strings.Builder
	command.Stdout, command.Stderr = &output, &errorOutput
	if err := command.Run(); err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return output.String(), fmt.Errorf("incus %s: %w: %s", strings.Join(arguments, " "), err, strings.TrimSpace(errorOutput.String()))
	}
	return output.String(), nil
}

// environment returns the environment variables for the daemon and the incus CLI. It adds the system directories to PATH, because the
// daemon needs nft, dnsmasq and the btrfs tools, and the PATH of ordinary users often lacks these directories.
func (s Server) environment() []string {
	environment := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return strings.HasPrefix(name, "INCUS_") || name == "PATH"
	})
	return append(environment,
		"INCUS_DIR="+s.Dir, "INCUS_CONF="+s.CLI, "PATH="+os.Getenv("PATH")+":/usr/local/sbin:/usr/sbin:/sbin:/usr/libexec/incus")
}

func (s Server) logTail() string {
	const lines = 15
	data, err := os.ReadFile(s.Log)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(data)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
