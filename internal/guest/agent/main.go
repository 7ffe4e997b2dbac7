//go:build linux

// The agent of a backup, a monitor or a Docker socket, by the name of its file. The packages below this one have their logic.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/dockerapi"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// stopLimit is the time to thaw and to ping. Incus refuses the rest of the clean-up while it stops the agent.
const stopLimit = 8 * time.Second

func main() {
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE) // restic sends SIGHUP to the process number in a stale lock, and a terminal may go away
	s, client, err := load()
	exitOn(err)
	switch path.Base(os.Args[0]) {
	case path.Base(monitor.Program):
		exitOn(runMonitor(s, client))
	case path.Base(listing.Program):
		exitOn(runDockerAPI(s, client))
	default:
		runBackup(s, client)
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runBackup(s backup.Secrets, client *incus.Client) {
	p := backups.New(s, backups.Env{Machine: container{s}, Incus: client, Clock: retry.SystemClock{}, Pings: http.DefaultTransport, Log: log.Default()})
	err := run(p, os.Args[1:])
	if status, is := err.(*exec.ExitError); is { //nolint:errorlint // only that of `backup restic`, which has said all
		os.Exit(max(status.ExitCode(), 1))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, p.Masked(err))
		os.Exit(backups.ExitStatus(err))
	}
}

func load() (s backup.Secrets, client *incus.Client, err error) {
	text, err := os.ReadFile(backup.SecretsFile)
	if err != nil {
		return s, nil, err
	}
	if err := json.Unmarshal(text, &s); err != nil {
		return s, nil, err
	}

	client, err = incus.New(incus.Config{
		Address: "https://" + backup.API, ClientCertificate: s.Certificate, ClientKey: s.Key, ServerCertificate: s.Settings.Server,
		Project: s.Settings.Project, UserAgent: "homelabops-backup", Retry: incus.RetryPolicy{FirstContact: 30 * time.Second},
	})
	return s, client, err
}

func runMonitor(s backup.Secrets, client *incus.Client) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	env := monitor.Env{Incus: client, Clock: retry.SystemClock{}, Web: monitor.NewTransport(), Lookup: net.DefaultResolver.LookupHost, Log: log.Default()}
	return monitor.New(s, env).Command(ctx, os.Args[1:], os.Stdout)
}

func runDockerAPI(s backup.Secrets, client *incus.Client) error {
	if err := raiseLoopback(); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return dockerapi.New(s.Settings, client, retry.SystemClock{}, log.Default()).Command(ctx, os.Args[1:])
}

func run(p *backups.Process, words []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	switch {
	case len(words) > 0 && words[0] == "restic":
		cmd := container{p.Secrets}.command(ctx, words[1:])
		cmd.Stdin = os.Stdin
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		return p.WithRepository(ctx, cmd.Run)
	case len(words) > 0 && words[0] == "serve":
		return serve(ctx, p)
	}
	return p.Command(ctx, words, os.Stdout)
}

func serve(ctx context.Context, p *backups.Process) error {
	// restic takes a lock with its own host name for stale, if it doesn't see the process.
	name := p.Settings.Origin() + "-" + p.Settings.Instance
	if err := syscall.Sethostname([]byte(name[:min(len(name), 63)])); err != nil {
		return err
	}
	if err := p.Start(ctx); err != nil {
		return err
	}
	context.AfterFunc(ctx, func() {
		_ = syscall.Kill(-1, syscall.SIGTERM) // for `backup now`
		time.AfterFunc(stopLimit, func() { os.Exit(0) })
	})
	return p.Serve(ctx)
}
