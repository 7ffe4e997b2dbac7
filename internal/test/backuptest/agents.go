package backuptest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file runs backup agents inside the test process. In production, an agent is a program in its own container, which the provider calls through the
// Incus exec API. Here, a hook intercepts these calls and runs the agent's code on a simulated machine.

// Agents runs the backup agents and monitors in the default project of one server. All agents use the same Repository, unless Add registers another.
// Scheduled backups only run when the test calls RunScheduled or Serve.
type Agents struct {
	ClonesAreCopies bool              // make the files of a cloned volume look newly created, as in a dir pool
	Receivers       http.RoundTripper // receives a monitor's initial test messages; nil accepts all of them

	repository *Repository
	server     *incustest.Server
	clock      retry.Clock

	mu                sync.Mutex
	disks             map[string]*disk // keyed by the agent's certificate, which is new for each instance
	pings             []string
	extraRepositories map[string]*Repository // keyed by address; see Add
	files             map[string]string      // the contents of the files in the server's own folders, by path
}

// Attach prepares a server for a homelabops_backup by adding the restic image and setting core.https_address. The server must support OCI images. The
// clock provides the timestamps of backups. The caller must also install Agents.Chain as the server's OnExec hook.
func (r *Repository) Attach(server *incustest.Server, clock retry.Clock) *Agents {
	server.SetHTTPSAddress("127.0.0.1:8443")
	server.AddContainerImage("https://docker.io", "restic/restic:0.18.1", app.ImageConfig{Entrypoint: []string{"/usr/bin/restic"}})
	return &Agents{
		repository: r, server: server, clock: clock,
		disks: map[string]*disk{}, extraRepositories: map[string]*Repository{}, files: map[string]string{},
	}
}

// Add makes the agents whose repository argument equals address use r. If address is a folder, this simulates mounting a disk there.
func (a *Agents) Add(address string, r *Repository) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.extraRepositories[address] = r
}

// Exec is the type of incustest.Server.OnExec.
type Exec = func(context.Context, incustest.Command) (incus.ExecResult, error)

// Chain returns an OnExec hook that runs the commands of backup agents and monitors, and passes all other commands to next, which may be nil.
func (a *Agents) Chain(next Exec) Exec {
	return func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		switch {
		case c.Command[0] == backup.Program:
			return a.exec(ctx, c), nil
		case c.Command[0] == monitor.Program:
			return a.execMonitor(ctx, c), nil
		case next != nil:
			return next(ctx, c)
		}
		return incus.ExecResult{}, nil
	}
}

func (a *Agents) exec(ctx context.Context, c incustest.Command) incus.ExecResult {
	var output bytes.Buffer
	p, err := a.process(ctx, c.Instance)
	if err == nil {
		err = p.Command(ctx, c.Command[1:], &output)
	}
	if err != nil {
		return incus.ExecResult{ExitCode: backups.ExitStatus(err), Stdout: output.Bytes(), Stderr: []byte(err.Error())}
	}
	return incus.ExecResult{Stdout: output.Bytes()}
}

// RunScheduled runs the scheduled job of the agent in instance once, at the clock's current time.
func (a *Agents) RunScheduled(ctx context.Context, instance string) error {
	p, err := a.process(ctx, instance)
	if err != nil {
		return err
	}
	return p.RunScheduled(ctx)
}

// ThawOverdue runs the agent's periodic check once, which unfreezes instances that a killed process has left frozen past their deadline.
func (a *Agents) ThawOverdue(ctx context.Context, instance string) error {
	p, err := a.process(ctx, instance)
	if err != nil {
		return err
	}
	return p.ThawOverdue(ctx)
}

// RunNow runs `backup now` in an instance, at the clock's current time.
func (a *Agents) RunNow(ctx context.Context, instance string, arguments ...string) error {
	p, err := a.process(ctx, instance)
	if err != nil {
		return err
	}
	return p.Command(ctx, append([]string{"now"}, arguments...), io.Discard)
}

// Serve runs the agent's scheduler as if it had just started, until the clock has advanced by d.
func (a *Agents) Serve(ctx context.Context, instance string, d time.Duration) error {
	p, err := a.process(ctx, instance)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p.Clock = endingClock{a.clock, a.clock.Now().Add(d), stop}
	return p.Serve(ctx)
}

// endingClock is a clock that calls stop when Sleep is called after the time end.
type endingClock struct {
	retry.Clock
	end  time.Time
	stop func()
}

// Sleep implements retry.Clock.
func (c endingClock) Sleep(ctx context.Context, d time.Duration) error {
	if d == backups.ThawInterval || d == backups.LogInterval { // block the agent's other loops, which would otherwise advance the shared clock too
		<-ctx.Done()
	}
	if c.Now().After(c.end) {
		c.stop()
	}
	return cmp.Or(ctx.Err(), c.Clock.Sleep(ctx, d))
}

// process returns a new agent process for an instance. The first call after each start of the instance also runs the initialization that the container's
// main process would have run.
func (a *Agents) process(ctx context.Context, instance string) (*backups.Process, error) {
	raw, _ := a.server.Instance(instance)
	if !raw.Running() {
		return nil, fmt.Errorf("instance %s is not running", instance)
	}
	m := &machine{Agents: a, instance: instance}
	text, _, _ := a.server.File(instance, backup.SecretsFile)
	if err := json.Unmarshal(text, &m.secrets); err != nil {
		return nil, fmt.Errorf("read %s in %s: %w", backup.SecretsFile, instance, err)
	}
	m.disk = a.diskOf(m.secrets.Settings.Certificate)
	client, err := incus.New(incus.Config{Transport: a.server.Transport(), Project: m.secrets.Settings.Project, UserAgent: "homelabops-backup"})
	if err != nil {
		return nil, err
	}
	p := backups.New(m.secrets, backups.Env{Machine: m, Incus: client, Clock: a.clock, PingTransport: pingRecorder{a}, Log: log.New(io.Discard, "", 0)})
	return p, m.startOnce(ctx, raw.LastUsedAt, p.Start)
}

func (a *Agents) diskOf(certificate string) *disk {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.disks[certificate] == nil {
		a.disks[certificate] = &disk{files: map[string][]byte{}, locks: map[string]*semaphore.Weighted{}}
	}
	return a.disks[certificate]
}

// Pings returns the requests to ping_url so far, each as its method and URL.
func (a *Agents) Pings() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.pings)
}

// pingRecorder records the requests to ping_url, and responds with 200 OK.
type pingRecorder struct{ *Agents }

// RoundTrip implements http.RoundTripper.
func (m pingRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pings = append(m.pings, r.Method+" "+r.URL.String())
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// Checkpoint saves the state of the agents, their default repository and the server's folders, like incustest.Server.Checkpoint. Each call of rewind
// restores that state.
func (a *Agents) Checkpoint() (rewind func()) {
	return incustest.Keep(&a.disks, &a.pings, &a.files, a.repository)
}
