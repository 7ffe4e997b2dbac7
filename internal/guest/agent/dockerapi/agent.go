// Package dockerapi is the program of a homelabops_docker_socket. It serves a read-only subset of the Docker Engine API that presents each replica in
// an Incus project as a Docker container, so that tools such as Traefik can discover the workloads.
//
// poll.go reads the instances from Incus, and container.go converts each into an entry, which holds everything that a client may learn about a
// container. list.go decides which entries make up the container list, and routes.go answers requests from the latest list. Only requests for
// statistics (stats.go) cause a request to Incus, and nothing from the client's request is passed on.
package dockerapi

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

const (
	// idlePollInterval is the time between two polls if Incus sends no event. Polling is needed because there is no event for an instance that
	// becomes unhealthy.
	idlePollInterval = 10 * time.Second
	// busyPollInterval is used instead while the container list is expected to change, for example during an apply or while an instance waits for its
	// address.
	busyPollInterval = time.Second
)

// Agent polls Incus and serves the Docker API.
type Agent struct {
	settings backup.Settings
	incus    *incus.Client
	clock    retry.Clock
	log      *log.Logger

	containers atomic.Pointer[containerList] // the result of the last successful poll
	events     eventLog
	samples    sampler
	addresses  map[string]cachedAddress // keyed by instance name; only Poll uses it, so it needs no lock
	starts     map[string]startHistory  // keyed by instance name; also only used by Poll
	metrics    metricsCache
}

// New returns an Agent whose container list is empty until the first call to Poll.
func New(settings backup.Settings, server *incus.Client, clock retry.Clock, logger *log.Logger) *Agent {
	a := &Agent{settings: settings, incus: server, clock: clock, log: logger}
	a.containers.Store(&containerList{})
	return a
}

// Command runs the command that the agent's binary was started with.
func (a *Agent) Command(ctx context.Context, args []string) error {
	// During an update, the provider uses this command to confirm that the socket no longer reveals the addresses of the given replicas.
	if len(args) > 0 && args[0] == listing.CheckClosed {
		return a.CheckClosed(ctx, args[1:], func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", listing.Address)
		})
	}

	switch strings.Join(args, " ") {
	case "ready": // the health check of the agent's own instance
		conn, err := net.Dial("unix", listing.Address)
		if err != nil {
			return errors.New("it can't list the instances of Incus yet")
		}
		return conn.Close()
	case "serve":
		return a.serve(ctx)
	}
	return errors.New("usage: docker-api serve")
}

// serve is the agent's main process. It opens the socket only after the first successful poll, because an empty container list would make a reverse
// proxy delete all its routes.
func (a *Agent) serve(ctx context.Context) error {
	for !a.tryPoll(ctx) {
		if a.clock.Sleep(ctx, busyPollInterval) != nil {
			return nil
		}
	}
	listener, err := net.Listen("unix", listing.Address)
	if err != nil {
		return err
	}

	changed := make(chan struct{}, 1)
	go a.watchIncus(ctx, changed)
	go a.pollLoop(ctx, changed)
	return a.Serve(ctx, listener)
}

// Serve answers Docker API requests on listener until ctx ends.
func (a *Agent) Serve(ctx context.Context, listener net.Listener) error {
	server := &http.Server{
		Handler: a.handler(), ConnState: new(connectionLimiter).track, ErrorLog: a.log,
		MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: writeTimeout, IdleTimeout: 2 * time.Minute,
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(listener); ctx.Err() == nil {
		return err
	}
	return nil
}

// relevantActions lists the Incus lifecycle actions that can change the container list. A poll triggers none of them, so it can't cause another poll.
var relevantActions = []string{
	"created", "deleted", "paused", "ready", "renamed", "restarted", "restored", "resumed", "shutdown", "started", "stopped", "updated",
}

// watchIncus signals changed after each relevant lifecycle event, and after each new connection to Incus, because events may have been missed before
// it.
func (a *Agent) watchIncus(ctx context.Context, changed chan<- struct{}) {
	onEvent := func(action string) {
		change, isOfInstance := strings.CutPrefix(action, "instance-")
		isChange := isOfInstance && slices.Contains(relevantActions, change)
		if !isChange && action != incus.Connected {
			return
		}
		select {
		case changed <- struct{}{}:
		default: // a poll is already pending
		}
	}

	for {
		_ = a.incus.WatchLifecycle(ctx, onEvent) // if Incus is down, the next poll logs that
		if a.clock.Sleep(ctx, busyPollInterval) != nil {
			return
		}
	}
}

// pollLoop keeps the container list up to date. After each poll it sleeps for about as long as the poll took, up to busyPollInterval, so that it
// doesn't slow down an apply on a busy server.
func (a *Agent) pollLoop(ctx context.Context, changed <-chan struct{}) {
	const minDelay = 200 * time.Millisecond
	for {
		interval := idlePollInterval
		if a.containers.Load().mayChangeSoon {
			interval = busyPollInterval
		}
		select {
		case <-changed:
		case <-time.After(interval):
		}

		began := a.clock.Now()
		a.tryPoll(ctx)
		if a.clock.Sleep(ctx, min(max(a.clock.Now().Sub(began), minDelay), busyPollInterval)) != nil {
			return
		}
	}
}

// tryPoll calls Poll, logs any error, and reports whether the poll succeeded.
func (a *Agent) tryPoll(ctx context.Context) bool {
	err := a.Poll(ctx)
	if err != nil && ctx.Err() == nil {
		a.log.Print("could not list the instances, so the answers stay as they are: ", err)
	}
	return err == nil
}
