//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// jobScheduler is process 1 of a job. It starts one run at a time, when one is due or a client asks for it. launcher.JobState decides which runs are due.
type jobScheduler struct {
	launcher.Settings
	state launcher.JobState
	saved string // the content of launcher.JobFile

	scheduled   *scheduledRun // nil unless a scheduled run is in progress
	counts      bool          // the run in progress is of the job's own program, and not of another command
	clientEnded chan int
}

// runScheduler is the main function of a job. It returns when the container is asked to stop.
func runScheduler(settings launcher.Settings) error {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(10) // by default, the heap would grow to 4 MB
	startLogTrimming()

	signals := make(chan os.Signal, 256)
	signal.Notify(signals)
	requests, err := acceptRunRequests()
	if err != nil {
		return err
	}

	s := &jobScheduler{Settings: settings, clientEnded: make(chan int)}
	s.load()
	for {
		s.advance(time.Time{})
		s.startIfDue()
		select {
		case <-time.After(s.idleTime()):
		case r := <-requests:
			s.serve(r)
		case status := <-s.clientEnded:
			s.endManual(status)
		case received := <-signals:
			if asksToStop(received) {
				s.cutOff()
				return nil
			}
			s.reap()
		}
	}
}

func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, "launcher: "+format+"\n", args...) }

func inUTC(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// load reads the state, and accounts for the time in which the container was stopped.
func (s *jobScheduler) load() {
	content, _ := os.ReadFile(launcher.JobFile) // a new job has none
	s.state, _ = launcher.ParseJobState(string(content))
	if s.state.Handled.IsZero() {
		s.state.Handled = time.Now()
	}
	if began := s.state.Began; !began.IsZero() {
		logf("the run of %s was cut off", inUTC(began))
		removeTemporaries(began)
		s.state.Record(launcher.JobRun{Began: began, Ended: began, IsCutOff: true})
	}

	stoppedUntil := time.Now()
	if pause, _ := readPause(); pause.Lasts(stoppedUntil) { // an update only postpones the runs, even if it stops the container
		stoppedUntil = pause.Since
	}
	s.advance(stoppedUntil)
}

func readPause() (launcher.Pause, error) {
	text, err := readTag(launcher.PauseKey)
	return launcher.ParsePause(text), err
}

func (s *jobScheduler) advance(stoppedUntil time.Time) {
	before := s.state.Missed.Count
	s.state.Advance(*s.Job, time.Now(), stoppedUntil)
	if missed := s.state.Missed; missed.Count > before {
		logf("missed runs: %d, the latest at %s, because %s", missed.Count-before, inUTC(missed.Latest), missed.Reason.Text())
	}
	_ = s.save() // begin tries again, and reports a failure
}

// idleTime returns how long nothing is due. It is at most a minute, because the clock may be set.
func (s *jobScheduler) idleTime() time.Duration {
	next, _ := s.Job.Next(s.state.Handled)
	switch {
	case !s.state.Due.IsZero():
		return time.Second
	case next.IsZero():
		return time.Hour
	}
	return min(time.Until(next), time.Minute)
}

// jobFileSize is the size to which launcher.JobFile is padded. Writing over the old content needs no free space on most file systems.
const jobFileSize = 16 << 10

func (s *jobScheduler) save() error {
	content, err := json.Marshal(s.state)
	if err != nil || string(content) == s.saved {
		return err
	}
	err = onWritableRoot(func() error {
		file, err := os.OpenFile(launcher.JobFile, os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o600)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(file, "%-*s", jobFileSize, content)
		return errors.Join(err, file.Close())
	})
	if err == nil {
		s.saved = string(content)
	}
	return err
}

// checkNotPaused returns an error unless a run may begin. Without an answer from Incus, an update may be in progress.
func checkNotPaused() error {
	pause, err := readPause()
	if err == nil && pause.Lasts(time.Now()) {
		return errors.New("an update or a backup of its stack is in progress")
	}
	return err
}

// begin records the start of a run, or returns why it can't start now. See launcher.PauseKey for the order of the steps.
func (s *jobScheduler) begin(isScheduled bool) error {
	if !s.state.Began.IsZero() {
		return fmt.Errorf("it has been running since %s", inUTC(s.state.Began))
	}
	if err := checkNotPaused(); err != nil {
		return err
	}

	before := s.state
	s.state.Began = time.Now()
	if isScheduled {
		s.state.Due = time.Time{}
	}
	err := s.save()
	warnOnError("record the start of a run", err)
	if err = errors.Join(err, checkNotPaused()); err != nil {
		s.state = before
		return errors.Join(err, s.save())
	}
	return nil
}

func (s *jobScheduler) startIfDue() {
	due := s.state.Due
	const isScheduled = true
	if due.IsZero() || s.begin(isScheduled) != nil {
		return
	}

	logf("the run that was due at %s begins at %s", inUTC(due), inUTC(s.state.Began))
	s.counts = true
	var err error
	s.scheduled, err = startScheduledRun(s.Settings)
	if err != nil {
		warnOnError("start the program", err)
		s.end(launcher.JobRun{Status: launcher.NotRun, Output: err.Error()})
	}
}

// reap collects the processes that have exited, and ends the scheduled run if its program is among them.
func (s *jobScheduler) reap() {
	var children supervisor
	if s.scheduled != nil && children.reap(s.scheduled.pid) {
		s.end(launcher.JobRun{Status: children.exitStatus})
	}
	if s.scheduled == nil {
		children.reap(0)
	}
}

func (s *jobScheduler) serve(r runRequest) {
	const isScheduled = false
	if err := s.begin(isScheduled); err != nil {
		go r.refuse("the job can't run now, because " + err.Error())
		return
	}
	logf("`homelabops run` begins a run at %s, and gets its output", inUTC(s.state.Began))
	s.counts = r.kind == ownProgram
	go func() { s.clientEnded <- r.admit() }()
}

// endManual ends the run of a client. A run that the user has cancelled says nothing about the job.
func (s *jobScheduler) endManual(status int) {
	if status == abandoned {
		stopProgram(s.Settings)
	}
	s.counts = s.counts && status != abandoned && status != 128+int(unix.SIGINT)
	s.end(launcher.JobRun{Status: status})
}

// cutOff stops the run in progress, if there is one.
func (s *jobScheduler) cutOff() {
	if !s.state.Began.IsZero() {
		stopProgram(s.Settings)
		s.end(launcher.JobRun{IsCutOff: true})
	}
}

// end removes what the run in progress has left, as the end of its container would in Docker, and records its result.
func (s *jobScheduler) end(run launcher.JobRun) {
	signalProgram(unix.SIGKILL)
	if s.scheduled != nil {
		run.Output, s.scheduled = s.scheduled.lastOutput(), nil
	}
	removeTemporaries(s.state.Began)

	s.advance(time.Time{}) // the times that have passed during the run
	run.Began, run.Ended = s.state.Began, time.Now()
	took := run.Ended.Sub(run.Began).Round(time.Second)
	if run.IsCutOff || run.Status == abandoned {
		logf("the run was cut off after %s", took)
	} else {
		logf("the run has ended with status %d after %s", run.Status, took)
	}

	s.state.Began = time.Time{}
	if s.counts {
		s.state.Record(run)
	}
	warnOnError("record the end of a run", s.save())
}
