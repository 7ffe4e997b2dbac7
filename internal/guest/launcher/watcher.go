//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// The watcher is a background process of the launcher, which runs next to the program (process 1). It runs the health checks, publishes their status, and
// restarts an unhealthy container. Its configuration is a launcher.Watch in one of the instance's tags, which the provider can change at any time. The
// watcher has no certificate and listens on no port.
//
// The status goes to a file, to Incus as the instance's "ready" state, and to the other replicas in a broadcast frame that is called a beacon.

// watcherCommand is the subcommand that runs the watcher.
const watcherCommand = "watch"

func startWatcher() error {
	process := exec.Command(launcher.Path, watcherCommand)
	process.Stderr = os.Stderr
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return process.Start()
}

// watcher holds the state that the watcher's goroutines share.
type watcher struct {
	launcher.Settings
	syncNeeded    notifier // wakes syncWithIncus: the tags or the ready state may be out of date
	watchChanged  notifier // wakes checkForever: the Watch has changed
	beaconChanged notifier // wakes exchangeBeacons: the next beacon differs from the last one

	mu     sync.Mutex
	watch  launcher.Watch
	status launcher.Status
}

// notifier wakes one goroutine. Several calls to wake while that goroutine is busy count as one.
type notifier chan struct{}

func (s notifier) wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// runWatcher is the main function of the watcher. It never returns.
func runWatcher(s launcher.Settings) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(10) // by default, the heap would grow to 4 MB
	// These signals are meant for the program. Catch them instead of using signal.Ignore, which the check commands would inherit.
	signal.Notify(make(chan os.Signal, 1), unix.SIGHUP, unix.SIGINT, unix.SIGQUIT)
	// Processes that a check leaves behind become children of the watcher instead of process 1.
	warnOnError("adopt the orphans of checks", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))

	w := &watcher{
		Settings: s, status: launcher.Starting,
		syncNeeded: make(notifier, 1), watchChanged: make(notifier, 1), beaconChanged: make(notifier, 1),
	}
	go startLogTrimming()
	go exitOnSIGTERM()
	go watchConfig(w.syncNeeded.wake)
	go w.syncWithIncus()
	w.syncNeeded.wake() // the program waits for the first read

	<-w.watchChanged // the Watch has been read for the first time
	go w.exchangeBeacons()
	for !exists(preparedFile) { // the launcher creates this file just before it starts the program
		time.Sleep(shortDelay)
	}
	w.checkForever()
}

// exitOnSIGTERM withdraws the health status and exits on SIGTERM, which an init system may send to all processes. Otherwise, the last status would stay in
// place although no more checks run.
func exitOnSIGTERM() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGTERM)
	<-signals

	_ = os.Remove(launcher.HealthFile) // the file may not exist yet
	_ = reportReady(false)             // Incus may be stopping the container
	os.Exit(0)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func (w *watcher) watchAndStatus() (launcher.Watch, launcher.Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.watch, w.status
}

// syncWithIncus reads the Hold and the Watch from Incus and reports the ready state, each time that syncNeeded fires.
// The state is reported repeatedly, because Incus forgets it when it restarts, and a write by an apply may undo it.
func (w *watcher) syncWithIncus() {
	lastText := "no Watch has this text" // so that the first read counts as a change, even if the tag is empty
	var filter holdFilter
	for range w.syncNeeded {
		holdErr := filter.sync(w.syncNeeded.wake)
		text, err := readTag(launcher.WatchKey)
		if err == nil && text != lastText {
			lastText = text
			w.mu.Lock()
			w.watch = launcher.ParseWatch(text)
			w.mu.Unlock()
			w.watchChanged.wake()
			w.beaconChanged.wake()
		}

		_, status := w.watchAndStatus()
		// HidesReady is set where `incus cluster restore` would mistake a ready instance for a stopped one.
		isReady := status == launcher.Healthy && !w.HidesReady
		if errors.Join(holdErr, err, reportReady(isReady)) != nil {
			time.AfterFunc(5*time.Second, w.syncNeeded.wake)
		}
		time.Sleep(shortDelay) // an apply writes several tags in a row
	}
}

// checkForever runs the health checks in a loop. A launcher.Tracker decides on the status, the interval and restarts.
func (w *watcher) checkForever() {
	// "Sick" means that the watcher has restarted the container for being unhealthy, and that no check has passed since.
	tracker := launcher.Tracker{WasSick: readBackoff().IsSick}
	output := ""
	for {
		watch, _ := w.watchAndStatus()
		if len(watch.Probes) == 0 {
			tracker = launcher.Tracker{}
			w.publishStatus(launcher.Unchecked, "")
			<-w.watchChanged
			continue
		}

		w.publishStatus(tracker.Status(), output)
		if tracker.NeedsRestart(watch) {
			stopTimeout := watch.RestartTimeout
			w.restart(stopTimeout)
		}

		wait := tracker.NextCheckDelay(watch)
		select {
		case <-w.watchChanged:
			continue
		case <-time.After(wait):
		}
		result := runCheck(w.Settings, watch)
		output = result.output
		if result.passed && tracker.WasSick {
			recordRecovery()
		}
		tracker.Record(watch, result.passed, wait+result.took)
	}
}

// publishStatus announces a changed status: in launcher.HealthFile, to the other replicas, in the log, and to Incus.
func (w *watcher) publishStatus(status launcher.Status, output string) {
	w.mu.Lock()
	before := w.status
	w.status = status
	w.mu.Unlock()
	if status == before && exists(launcher.HealthFile) {
		return
	}

	health := launcher.Health{Status: status}
	if status == launcher.Unhealthy {
		health.Output = output
	}
	warnOnError("record the status", writeJSON(launcher.HealthFile, health))
	w.beaconChanged.wake()

	if status == launcher.Healthy || status == launcher.Unhealthy {
		fmt.Fprintln(os.Stderr, strings.TrimSuffix(fmt.Sprintf("launcher: %s: %s", status, output), ": "))
	}
	if status == launcher.Healthy || before == launcher.Healthy {
		w.syncNeeded.wake()
	}
}

// writeJSON atomically replaces a file with the JSON encoding of value.
func writeJSON(file string, value any) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", content, 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// backoffFile stores a launcher.Backoff, which says when the next restart is allowed. It is on the root disk, so that it survives a restart.
const backoffFile = "/.launcher-restarted"

func readBackoff() (last launcher.Backoff) {
	content, _ := os.ReadFile(backoffFile)
	_ = json.Unmarshal(content, &last) // the file is missing before the first restart
	return last
}

// recordRecovery records in backoffFile that a check has passed since the last restart.
func recordRecovery() {
	last := readBackoff()
	last.IsSick = false
	warnOnError("record the recovery", onWritableRoot(func() error { return writeJSON(backoffFile, last) }))
}

// restart restarts the unhealthy container. It does nothing if the last restart was too recent, if an apply is about to stop the container, or if the
// container is still in its health gate.
func (w *watcher) restart(stopTimeout time.Duration) {
	last := readBackoff()
	if !last.Allows(time.Now()) {
		return
	}
	// The provider sets this tag (app.KeyRestartsOff) while restarts are turned off.
	if paused, err := readTag(tagPrefix + "paused"); err != nil || paused != "" || isCandidate() {
		return
	}

	err := onWritableRoot(func() error { return writeJSON(backoffFile, last.After(time.Now())) })
	if err != nil { // without the record, as with a full disk, restarts would never back off
		warnOnError("record the restart", err)
		return
	}
	fmt.Fprintln(os.Stderr, "launcher: the program is unhealthy, and is restarted")
	warnOnError("restart the container", stopAndReboot(w.HaltSignal, stopTimeout))
}
