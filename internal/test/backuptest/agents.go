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

// Agents runs the agents in the default project of one server. They have the same Repository, except after Add. No schedule runs by itself.
type Agents struct {
	ClonesAreCopies bool              // the files of a clone are new, as in a dir pool
	Receivers       http.RoundTripper // gets the greetings of monitors; nil takes all

	repository *Repository
	server     *incustest.Server
	clock      retry.Clock

	mu    sync.Mutex
	disks map[string]*disk // by the agent's certificate, which is new for each instance
	pings []string
	more  map[string]*Repository // see Add
	files map[string]string      // of the server, by their paths
}

// Attach gives a server what a homelabops_backup needs: the image of restic and core.https_address. The server must run container images.
// The clock dates the backups. The caller must also install Agents.Chain.
func (r *Repository) Attach(server *incustest.Server, clock retry.Clock) *Agents {
	server.SetHTTPSAddress("127.0.0.1:8443")
	server.AddContainerImage("https://docker.io", "restic/restic:0.18.1", app.ImageConfig{Entrypoint: []string{"/usr/bin/restic"}})
	return &Agents{repository: r, server: server, clock: clock, disks: map[string]*disk{}, more: map[string]*Repository{}, files: map[string]string{}}
}

// Add gives the agents with one value of the argument repository another Repository. For a folder, that is like a disk that is mounted there.
func (a *Agents) Add(address string, r *Repository) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.more[address] = r
}

// Exec is the type of incustest.Server.OnExec.
type Exec = func(context.Context, incustest.Command) (incus.ExecResult, error)

// Chain returns a hook that answers the commands of agents, and passes all others to next, which may be nil.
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

// RunScheduled does at the clock's present time what the agent in an instance does at a time of its schedule.
func (a *Agents) RunScheduled(ctx context.Context, instance string) error {
	p, err := a.process(ctx, instance)
	if err != nil {
		return err
	}
	return p.RunScheduled(ctx)
}

// ThawOverdue does at the clock's present time what the agent in an instance does every few seconds.
func (a *Agents) ThawOverdue(ctx context.Context, instance string) error {
	p, err := a.process(ctx, instance)
	if err != nil {
		return err
	}
	return p.ThawOverdue(ctx)
}

// RunNow runs `backup now` in an instance, at the clock's present time.
func (a *Agents) RunNow(ctx context.Context, instance string, arguments ...string) error {
	p, err := a.process(ctx, instance)
	if err != nil {
		return err
	}
	return p.Command(ctx, append([]string{"now"}, arguments...), io.Discard)
}

// Serve runs the schedule of an instance from a new start, while the clock advances by a duration.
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

// endingClock calls stop at a time.
type endingClock struct {
	retry.Clock
	end  time.Time
	stop func()
}

// Sleep implements retry.Clock.
func (c endingClock) Sleep(ctx context.Context, d time.Duration) error {
	if d == backups.ThawInterval { // that goroutine would advance the clock too
		<-ctx.Done()
	}
	if c.Now().After(c.end) {
		c.stop()
	}
	return cmp.Or(ctx.Err(), c.Clock.Sleep(ctx, d))
}

// process returns a new process in an instance. The first one after a start does what the container's own process would have done.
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
	p := backups.New(m.secrets, backups.Env{Machine: m, Incus: client, Clock: a.clock, Pings: pings{a}, Log: log.New(io.Discard, "", 0)})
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

// pings answers at each ping_url.
type pings struct{ *Agents }

// RoundTrip implements http.RoundTripper.
func (m pings) RoundTrip(r *http.Request) (*http.Response, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pings = append(m.pings, r.Method+" "+r.URL.String())
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// Checkpoint is incustest.Server.Checkpoint for the agents, their repository and the folders of the server.
func (a *Agents) Checkpoint() (rewind func()) {
	return incustest.Keep(&a.disks, &a.pings, &a.files, a.repository)
}
