// Package dockerapi is the program of a homelabops_docker_socket. It describes the workloads of a project in the words of Docker's API.
//
// survey.go reads Incus, and container.go takes from an instance all that a client can learn. picture.go decides, without I/O, which containers
// are listed. routes.go answers from that picture. Only stats.go asks Incus for a client, and passes on nothing of its request.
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
	// restPause is the time between two surveys without an event. Incus has no event for an instance that falls sick.
	restPause = 10 * time.Second
	// busyPause takes its place while the picture waits for the end of an apply, or for an address.
	busyPause = time.Second
)

// Agent is one process of an agent.
type Agent struct {
	settings backup.Settings
	incus    *incus.Client
	clock    retry.Clock
	log      *log.Logger

	picture    atomic.Pointer[picture]
	events     journal
	samples    sampler
	leases     map[string]leased // by instance; only for Survey
	runs       map[string]runs   // the same
	pageCaches pageCaches
}

// New returns an agent that has not surveyed yet.
func New(settings backup.Settings, server *incus.Client, clock retry.Clock, logger *log.Logger) *Agent {
	a := &Agent{settings: settings, incus: server, clock: clock, log: logger}
	a.picture.Store(&picture{})
	return a
}

// Command runs a command of listing.Program.
func (a *Agent) Command(ctx context.Context, words []string) error {
	if len(words) > 0 && words[0] == listing.CheckClosed {
		return a.CheckClosed(ctx, words[1:], func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", listing.Address)
		})
	}

	switch strings.Join(words, " ") {
	case "ready": // its health check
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

// serve listens only after the first survey, because an empty list would delete all routes.
func (a *Agent) serve(ctx context.Context) error {
	for !a.trySurvey(ctx) {
		if a.clock.Sleep(ctx, busyPause) != nil {
			return nil
		}
	}
	listener, err := net.Listen("unix", listing.Address)
	if err != nil {
		return err
	}

	changed := make(chan struct{}, 1)
	go a.watch(ctx, changed)
	go a.follow(ctx, changed)
	return a.Serve(ctx, listener)
}

// Serve answers requests until the context ends.
func (a *Agent) Serve(ctx context.Context, listener net.Listener) error {
	server := &http.Server{
		Handler: a.handler(), ConnState: new(connections).note, ErrorLog: a.log,
		MaxHeaderBytes: maxHeader, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: writeLimit, IdleTimeout: 2 * time.Minute,
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(listener); ctx.Err() == nil {
		return err
	}
	return nil
}

// changes has the actions of Incus after which an answer may differ. A survey causes none of them.
var changes = []string{"created", "deleted", "paused", "ready", "renamed", "restarted", "restored", "resumed", "shutdown", "started", "stopped", "updated"}

// watch tells of each change, and of each new connection to Incus.
func (a *Agent) watch(ctx context.Context, changed chan<- struct{}) {
	hear := func(action string) {
		change, isOfInstance := strings.CutPrefix(action, "instance-")
		isChange := isOfInstance && slices.Contains(changes, change)
		if !isChange && action != incus.Connected {
			return
		}
		select {
		case changed <- struct{}{}:
		default: // a survey is due anyway
		}
	}

	for {
		_ = a.incus.WatchLifecycle(ctx, hear) // a survey reports that Incus is offline
		if a.clock.Sleep(ctx, busyPause) != nil {
			return
		}
	}
}

// follow keeps the picture up to date. It rests as long as each survey has taken, so that it can't keep a busy server from an apply.
func (a *Agent) follow(ctx context.Context, changed <-chan struct{}) {
	const shortestRest = 200 * time.Millisecond
	for {
		pause := restPause
		if a.picture.Load().isUnsettled {
			pause = busyPause
		}
		select {
		case <-changed:
		case <-time.After(pause):
		}

		began := a.clock.Now()
		a.trySurvey(ctx)
		if a.clock.Sleep(ctx, min(max(a.clock.Now().Sub(began), shortestRest), busyPause)) != nil {
			return
		}
	}
}

func (a *Agent) trySurvey(ctx context.Context) bool {
	err := a.Poll(ctx)
	if err != nil && ctx.Err() == nil {
		a.log.Print("could not list the instances, so the answers stay as they are: ", err)
	}
	return err == nil
}
