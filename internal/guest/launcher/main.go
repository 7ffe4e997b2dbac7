//go:build linux

// Command launcher starts the program of a container. It uses no file of the image besides /etc/passwd and /etc/group, so the image needs no shell.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/logs"
)

// Capabilities belong to a thread, so the thread that drops them must be the one that executes the program.
func init() { runtime.LockOSThread() }

const (
	// asInit is the command with which the launcher runs its arguments as a child, after it has become the user.
	asInit = "init"
	// asDaemonInit is asInit for launcher.Settings.Daemon.
	asDaemonInit = "daemon-init"
	// prepared exists from just before the main process starts.
	prepared = launcher.Folder + "/prepared"
)

func main() {
	if os.Args[0] == launcher.Toolbox {
		toolbox(os.Args[1:])
	}
	err := run(os.Args[1:])
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "launcher:", err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		os.Exit(127)
	}
	os.Exit(126)
}

// run returns only if the program could not be started, or a command has printed its result.
func run(arguments []string) error {
	s, known := launcher.Parse(os.Getenv(launcher.Variable))
	switch {
	case len(arguments) == 3 && strings.HasPrefix(path.Base(os.Args[0]), launcher.NATCleaner):
		return runOnServer(arguments[0], arguments[1], arguments[2])
	case len(arguments) > 1 && os.Getpid() == 1 && (arguments[0] == asInit || arguments[0] == asDaemonInit):
		return runAsInit(arguments[1:], arguments[0] == asDaemonInit)
	case len(arguments) > 0 && arguments[0] == launcher.Logs:
		return logs.Print(os.Stdout, launcher.LogFolder, arguments[1:], pauseForOutput)
	case !known:
		return fmt.Errorf("%s is not set. Start the launcher with `incus exec`", launcher.Variable)
	case len(arguments) == 0 && (os.Getpid() == 1 || os.Getppid() == 1):
		return start(s)
	case len(arguments) > 1 && arguments[0] == launcher.Exec:
		return become(s, arguments[1:])
	case len(arguments) > 2 && arguments[0] == launcher.Check:
		return checkForGate(arguments[1], arguments[2:])
	case len(arguments) == 1 && arguments[0] == asCompanion:
		return accompany(s)
	case len(arguments) == 1 && arguments[0] == asWatcher:
		runWatcher(s)
	case len(arguments) == 2 && arguments[0] == launcher.Drain:
		return drain(arguments[1])
	case len(arguments) == 2 && arguments[0] == launcher.Connect:
		return connect(arguments[1])
	case len(arguments) == 2 && (arguments[0] == launcher.PostStart || arguments[0] == launcher.PreStop):
		if n, err := strconv.Atoi(arguments[1]); err == nil && n >= 0 && n < len(s.Hooks(arguments[0])) {
			return runHook(s, s.Hooks(arguments[0])[n])
		}
	}
	return fmt.Errorf("usage: %[1]s %[2]s COMMAND [ARGUMENT...], or %[1]s %[3]s [-f] [--tail LINES]", launcher.Path, launcher.Exec, launcher.Logs)
}

func pauseForOutput() bool {
	time.Sleep(200 * time.Millisecond)
	return true
}

// start prepares the container, and starts its main process.
func start(s launcher.Settings) error {
	if os.Getenv(launcher.FenceVariable) != "" {
		awaitStop()
	}

	_ = os.Mkdir(launcher.Folder, 0o755) // only root can
	if s.OnFailure && isRestartable() {
		note("ask Incus for restarts", askForRestarts())
	}
	misplaced := placeNested() // before any health check runs
	if s.Watched {
		note("start the health checks", startWatcher())
	}
	pace()
	if os.Getuid() == 0 { // a restricted project starts the launcher as the user
		if err := errors.Join(misplaced, prepareNetwork(s), prepareFiles(s)); err != nil {
			return err
		}
	}
	if s.AwaitsDevices {
		if err := awaitDevices(); err != nil {
			return err
		}
	}
	if err := awaitShares(s.Shares); err != nil {
		return err
	}
	if err := seedShared(s.Shared); err != nil {
		return err
	}
	if err := placeStaged(s.Staged); err != nil {
		return err
	}
	if len(s.Docker.Paths) > 0 {
		if err := connectDocker(s.Docker.Paths); err != nil {
			return err
		}
	}
	for _, folder := range s.Locked {
		note("make "+folder+" read-only", remount(folder, unix.MS_RDONLY))
	}
	if !s.Stdin {
		if err := closeInput(); err != nil {
			return fmt.Errorf("could not close the input: %w", err)
		}
	}
	_ = os.WriteFile(prepared, nil, 0o644)
	s.Init = s.Init || (os.Getpid() == 1 && launcher.DropsCapabilities(s.Command, lookupIn(s.Dir)))
	switch staysParent := s.OnFailure || s.Init; {
	case staysParent && launcher.NeedsProcess1(s.Command, lookupIn(s.Dir)): // the image's init becomes process 1
	case s.OnFailure:
		return restartOnFailure(append([]string{launcher.Path, launcher.Exec}, s.Command...), s.StopSignal)
	case s.Daemon:
		return become(s, append([]string{launcher.Path, asDaemonInit}, s.Command...))
	case s.Init:
		return become(s, append([]string{launcher.Path, asInit}, s.Command...))
	}
	return become(s, s.Command)
}

// awaitStop takes the place of the program. If the launcher ended, `incus cluster restore` might fail, and Incus would restart the instance.
func awaitStop() {
	fmt.Fprintln(os.Stderr, "launcher: the stack has given this instance up, so its program doesn't start. The next apply deletes it.")
	signals := make(chan os.Signal, 8)
	signal.Notify(signals)
	for received := range signals {
		if received != unix.SIGURG { // Go sends that to itself
			os.Exit(0)
		}
	}
}

func runHook(s launcher.Settings, h launcher.Hook) error {
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(prepared); err == nil || os.Getuid() != 0 { // only root prepares anything
			break
		}
	}
	variables := map[string]string{}
	maps.Copy(variables, s.Variables)
	maps.Copy(variables, h.Variables)
	s.User = cmp.Or(h.User, s.User)
	s.Dir = cmp.Or(h.Dir, s.Dir)
	s.Variables = variables
	return become(s, h.Command)
}

// note reports a problem with which the program can still run.
func note(doing string, err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "launcher: could not %s: %s\n", doing, err)
	}
}
