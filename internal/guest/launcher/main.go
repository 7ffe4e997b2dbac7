//go:build linux

// Command launcher is the entry point of every instance of a container image. It sets up the environment that Docker would provide, and then executes the
// image's main process ("the program"). It uses no file of the image besides /etc/passwd and /etc/group, so the image needs no shell.
//
// The same executable has further roles, which its name or its arguments select:
//   - the watcher, a background process that runs the health checks (watcher.go)
//   - the network helper, a background process for Compose's network_mode (network_helper.go)
//   - the resolver, a background process for Compose's dns (resolver.go)
//   - process 1 of a job or a one-off container, which waits for its runs (scheduler.go, oneoff.go), and their client (attach.go)
//   - the toolbox, a temporary container in which the provider works on files (toolbox.go)
//   - the NAT cleaner, which runs on the Incus server itself and looks after published ports (natcleaner.go, serverrules.go)
//   - the port filter, which closes the control ports of a cluster member (portfilter.go)
//
// The imported package launcher (internal/app/launcher) defines the settings and subcommands that this command shares with the provider.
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
	// initCommand is the subcommand that runs its arguments as a child of process 1. The launcher executes itself with this subcommand after it has
	// switched to the program's user.
	initCommand = "init"
	// daemonInitCommand is like initCommand, but for a program that may move itself to the background; see launcher.Settings.Daemon.
	daemonInitCommand = "daemon-init"
	// preparedFile is created just before the program starts. Hooks and health checks wait for it.
	preparedFile = launcher.Folder + "/prepared"
)

func main() {
	if os.Args[0] == launcher.Toolbox {
		runToolbox(os.Args[1:])
	}

	err := run(os.Args[1:])
	if err == nil {
		return
	}

	fmt.Fprintln(os.Stderr, "launcher:", err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		os.Exit(127) // a shell's status for "command not found"
	}
	os.Exit(126) // a shell's status for "can't be executed"
}

// run dispatches to a subcommand. Most subcommands replace or exit the process, so run returns only after an error, or after a subcommand that just prints
// a result.
func run(arguments []string) error {
	settings, hasSettings := launcher.Parse(os.Getenv(launcher.Variable))
	switch {
	case len(arguments) == 3 && strings.HasPrefix(path.Base(os.Args[0]), launcher.NATCleaner):
		return runNATCleaner(arguments[0], arguments[1], arguments[2])
	case len(arguments) > 0 && strings.HasPrefix(path.Base(os.Args[0]), launcher.PortFilter):
		return filterPorts(arguments)
	case len(arguments) > 1 && os.Getpid() == 1 && (arguments[0] == initCommand || arguments[0] == daemonInitCommand):
		return runAsInit(arguments[1:], arguments[0] == daemonInitCommand)
	case len(arguments) > 0 && arguments[0] == launcher.Logs:
		return logs.Print(os.Stdout, launcher.LogFolder, arguments[1:], pauseForOutput)
	case !hasSettings:
		return fmt.Errorf("%s is not set. Start the launcher with `incus exec`", launcher.Variable)
	case len(arguments) == 0 && (os.Getpid() == 1 || os.Getppid() == 1): // in a restricted Incus project, LXC's own init is process 1
		if settings.IsOneOff {
			return runOneOff(settings)
		}
		return start(settings)
	case len(arguments) > 0 && arguments[0] == launcher.Attach:
		attach(settings, arguments[1:])
	case len(arguments) > 1 && arguments[0] == launcher.Exec:
		return execCommand(settings, arguments[1:])
	case len(arguments) > 2 && arguments[0] == launcher.Check:
		return checkForGate(arguments[1], arguments[2:])
	case len(arguments) == 1 && arguments[0] == networkHelperCommand:
		return runNetworkHelper(settings)
	case len(arguments) == 3 && arguments[0] == resolverCommand:
		return runResolver(settings, arguments[1], arguments[2])
	case len(arguments) == 1 && arguments[0] == watcherCommand:
		runWatcher(settings)
	case len(arguments) == 2 && arguments[0] == launcher.Drain:
		return drain(arguments[1])
	case len(arguments) == 2 && arguments[0] == launcher.Connect:
		return connect(arguments[1])
	case len(arguments) == 2 && (arguments[0] == launcher.PostStart || arguments[0] == launcher.PreStop):
		if n, err := strconv.Atoi(arguments[1]); err == nil && n >= 0 && n < len(settings.Hooks(arguments[0])) {
			return runHook(settings, settings.Hooks(arguments[0])[n])
		}
	}
	return fmt.Errorf("usage: %[1]s %[2]s COMMAND [ARGUMENT...], or %[1]s %[3]s [-f] [--tail LINES]", launcher.Path, launcher.Exec, launcher.Logs)
}

// pauseForOutput waits between two reads of `logs -f`. It always returns true, so the command runs until it is interrupted.
func pauseForOutput() bool {
	time.Sleep(200 * time.Millisecond)
	return true
}

// start prepares the container and starts the program.
func start(s launcher.Settings) error {
	if os.Getenv(launcher.FenceVariable) != "" { // the stack has abandoned this instance
		awaitStop()
	}

	_ = os.Mkdir(launcher.Folder, 0o755) // the folder for runtime state is in /dev, so this fails unless the launcher runs as root

	// For Compose's `restart: on-failure`, Incus restarts the container after every exit, and an LXC hook on the server stops it after a successful one.
	if s.RestartOnFailure && hasStopHook() {
		warnOnError("ask Incus for restarts", askForRestarts())
	}
	mountErr := mountNestedDisks() // mounts the disks that lie inside other disks; must come before the first health check
	hasWatcher := false
	if s.HasWatcher {
		err := startWatcher()
		warnOnError("start the health checks", err)
		hasWatcher = err == nil
	}

	delayCrashLoop()
	if err := prepare(s, mountErr); err != nil {
		return err
	}
	if s.Job != nil {
		return runScheduler(s)
	}
	if s.HasWatcher && s.HeedsHold {
		if err := awaitHold(hasWatcher); err != nil {
			return err
		}
	}

	_ = os.WriteFile(preparedFile, nil, 0o644) // like Mkdir above, this fails without root, and runHook doesn't wait for the file then
	// A command that drops capabilities must not be process 1, or every later `incus exec` would lack them too.
	s.Init = s.Init || (os.Getpid() == 1 && launcher.DropsCapabilities(s.Command, lookupIn(s.Dir)))

	// Either the launcher stays the program's parent, to restart it or to act as init, or the program replaces the launcher (after the switch).
	switch staysParent := s.RestartOnFailure || s.Init; {
	case staysParent && launcher.NeedsProcess1(s.Command, lookupIn(s.Dir)): // not possible: the image's own init system must be process 1
	case s.RestartOnFailure:
		return restartOnFailure(append([]string{launcher.Path, launcher.Exec}, s.Command...), s.StopSignal)
	case s.Daemon:
		return execCommand(s, append([]string{launcher.Path, daemonInitCommand}, s.Command...))
	case s.Init:
		return execCommand(s, append([]string{launcher.Path, initCommand}, s.Command...))
	}
	return execCommand(s, s.Command)
}

// prepare sets up the network, the mounts and the files that the program expects. mountErr is the result of mountNestedDisks.
func prepare(s launcher.Settings, mountErr error) error {
	if os.Getuid() == 0 { // in a restricted Incus project, the launcher starts as the program's user instead
		if err := errors.Join(mountErr, prepareNetwork(s), prepareFiles(s)); err != nil {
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

	if err := seedSharedVolumes(s.SharedVolumes); err != nil {
		return err
	}
	if err := placeStagedFiles(s.StagedFiles); err != nil {
		return err
	}
	if len(s.Docker.Paths) > 0 {
		if err := connectDocker(s.Docker.Paths); err != nil {
			return err
		}
	}
	for _, folder := range s.ReadOnlyTmpfs {
		warnOnError("make "+folder+" read-only", remount(folder, unix.MS_RDONLY))
	}
	if !s.Stdin {
		if err := closeInput(); err != nil {
			return fmt.Errorf("could not close the input: %w", err)
		}
	}
	return nil
}

// awaitStop idles instead of starting the program, in an instance that its stack has abandoned: while the node was offline, the stack
// started another instance elsewhere. The launcher must not simply exit: `incus cluster restore` might fail, and Incus would restart the instance.
func awaitStop() {
	fmt.Fprintln(os.Stderr, "launcher: the stack has given this instance up, so its program doesn't start. The next apply deletes it.")
	signals := make(chan os.Signal, 8)
	signal.Notify(signals)
	for received := range signals {
		if received != unix.SIGURG { // the Go runtime sends SIGURG to its own process
			os.Exit(0)
		}
	}
}

// runHook executes a post_start or pre_stop hook. It first waits up to 15 seconds for the container to be prepared.
func runHook(s launcher.Settings, hook launcher.Hook) error {
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(preparedFile); err == nil || os.Getuid() != 0 { // only root prepares anything
			break
		}
	}

	variables := map[string]string{}
	maps.Copy(variables, s.Variables)
	maps.Copy(variables, hook.Variables)
	s.User = cmp.Or(hook.User, s.User)
	s.Dir = cmp.Or(hook.Dir, s.Dir)
	s.Variables = variables
	return execCommand(s, hook.Command)
}

// warnOnError prints a warning if err is not nil. It is for failures that don't prevent the program from running.
func warnOnError(action string, err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "launcher: could not %s: %s\n", action, err)
	}
}
