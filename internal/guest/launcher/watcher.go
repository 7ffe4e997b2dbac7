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

// The watcher is a second process of the launcher. It runs the health check while the program, which stays process 1, runs. It has no certificate
// and listens on no port.

// asWatcher is the command of the watcher.
const asWatcher = "watch"

func startWatcher() error {
	process := exec.Command(launcher.Path, asWatcher)
	process.Stderr = os.Stderr
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return process.Start()
}

type watcher struct {
	launcher.Settings
	news    signalling // Incus may have other tags than it knows, or another state
	changed signalling // its Watch has changed
	turned  signalling // the next beacon differs from the last one

	mu     sync.Mutex
	watch  launcher.Watch
	status launcher.Status
}

// signalling wakes one goroutine. Calls while that is busy count as one.
type signalling chan struct{}

func (s signalling) wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// runWatcher never returns.
func runWatcher(s launcher.Settings) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(10)                                                         // by default, the heap would grow to 4 MB
	signal.Notify(make(chan os.Signal, 1), unix.SIGHUP, unix.SIGINT, unix.SIGQUIT) // these are meant for the program. A check would inherit Ignore.
	note("adopt the orphans of checks", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))

	w := &watcher{Settings: s, news: make(signalling, 1), changed: make(signalling, 1), turned: make(signalling, 1), status: launcher.Starting}
	go rotateLog()
	go resign()
	go followTags(w.news.wake)
	go w.keepInStep()

	<-w.changed
	go w.joinReplicas()
	for !exists(prepared) {
		time.Sleep(pause)
	}
	w.checkForever()
}

// resign ends the watcher at SIGTERM, which an init may send to all processes. Its last status would otherwise stay for good.
func resign() {
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, unix.SIGTERM)
	<-asked

	_ = os.Remove(launcher.HealthFile) // it may have written none
	_ = showReady(false)               // Incus may be stopping the container
	os.Exit(0)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func (w *watcher) current() (launcher.Watch, launcher.Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.watch, w.status
}

// keepInStep reads the Watch, and tells Incus the status. Incus forgets that when it restarts, and an apply's write may undo it.
func (w *watcher) keepInStep() {
	known := "no Watch has this text"
	for range w.news {
		text, err := readTag(launcher.WatchKey)
		if err == nil && text != known {
			known = text
			w.mu.Lock()
			w.watch = launcher.ParseWatch(text)
			w.mu.Unlock()
			w.changed.wake()
			w.turned.wake()
		}

		_, status := w.current()
		if errors.Join(err, showReady(status == launcher.Healthy && !w.HidesReady)) != nil {
			time.AfterFunc(5*time.Second, w.news.wake)
		}
		time.Sleep(pause) // an apply writes several tags in a row
	}
}

func (w *watcher) checkForever() {
	tracker := launcher.Tracker{WasSick: readBackoff().IsSick}
	output := ""
	for {
		watch, _ := w.current()
		if len(watch.Probes) == 0 {
			tracker = launcher.Tracker{}
			w.publish(launcher.Unchecked, "")
			<-w.changed
			continue
		}

		w.publish(tracker.Status(), output)
		if tracker.NeedsRestart(watch) {
			w.restart(watch.Restart)
		}

		wait := tracker.Pause(watch)
		select {
		case <-w.changed:
			continue
		case <-time.After(wait):
		}
		result := check(w.Settings, watch)
		output = result.output
		if result.passed && tracker.WasSick {
			noteRecovery()
		}
		tracker.Record(watch, result.passed, wait+result.took)
	}
}

// publish tells a status to all that ask for it.
func (w *watcher) publish(status launcher.Status, output string) {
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
	note("record the status", writeJSON(launcher.HealthFile, health))
	w.turned.wake()

	if status == launcher.Healthy || status == launcher.Unhealthy {
		fmt.Fprintln(os.Stderr, strings.TrimSuffix(fmt.Sprintf("launcher: %s: %s", status, output), ": "))
	}
	if status == launcher.Healthy || before == launcher.Healthy {
		w.news.wake()
	}
}

// writeJSON replaces a file at once.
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

// backoffFile has a launcher.Backoff. It is on the root disk, so that it outlasts the restart.
const backoffFile = "/.launcher-restarted"

func readBackoff() (last launcher.Backoff) {
	content, _ := os.ReadFile(backoffFile)
	_ = json.Unmarshal(content, &last) // there may be none
	return last
}

func noteRecovery() {
	last := readBackoff()
	last.IsSick = false
	note("record the recovery", onWritableRoot(func() error { return writeJSON(backoffFile, last) }))
}

// restart restarts the container, unless that is too soon, or an apply is about to stop it.
func (w *watcher) restart(stopLimit time.Duration) {
	last := readBackoff()
	if !last.Allows(time.Now()) {
		return
	}
	if paused, err := readTag(tagPrefix + "paused"); err != nil || paused != "" || isCandidate() {
		return
	}

	err := onWritableRoot(func() error { return writeJSON(backoffFile, last.After(time.Now())) })
	if err != nil { // with a full disk, it would never back off
		note("record the restart", err)
		return
	}
	fmt.Fprintln(os.Stderr, "launcher: the program is unhealthy, and is restarted")
	note("restart the container", stopAndReboot(w.HaltSignal, stopLimit))
}
