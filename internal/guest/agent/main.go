//go:build linux

// The agent is the program that runs in the helper container of a homelabops_backup, a homelabops_monitor or a homelabops_docker_socket. One binary
// serves all three, and the name under which it is started selects its role. The logic is in the packages backups, monitor and dockerapi; this
// package connects them to the real operating system.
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

// shutdownTimeout is how long a backup agent may take after SIGTERM to unfreeze instances and to report to the user's ping_url. It doesn't wait for
// the rest of the cleanup, because Incus rejects those requests while it is stopping the agent.
const shutdownTimeout = 8 * time.Second

func main() {
	// restic sends SIGHUP to the process ID that it finds in a stale lock, and SIGPIPE arrives if the user's terminal goes away.
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)

	s, client, err := loadSecrets()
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

// runBackup runs a command of the backup agent, and exits with the appropriate status if the command fails.
func runBackup(s backup.Secrets, client *incus.Client) {
	p := backups.New(s, backups.Env{Machine: container{s}, Incus: client, Clock: retry.SystemClock{}, PingTransport: http.DefaultTransport, Log: log.Default()})
	err := runBackupCommand(p, os.Args[1:])
	if status, ok := err.(*exec.ExitError); ok { //nolint:errorlint // only from `backup restic`, where restic has already printed the error
		os.Exit(max(status.ExitCode(), 1)) // the code is -1 if a signal has killed restic
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, p.Masked(err))
		os.Exit(backups.ExitStatus(err))
	}
}

// loadSecrets reads the agent's settings and credentials from its container, and creates an Incus client from them. All three roles use the file and
// the type of package backup for this.
func loadSecrets() (s backup.Secrets, client *incus.Client, err error) {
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
	env := monitor.Env{Incus: client, Clock: retry.SystemClock{}, Transport: monitor.NewTransport(), Lookup: net.DefaultResolver.LookupHost, Log: log.Default()}
	return monitor.New(s, env).Command(ctx, os.Args[1:], os.Stdout)
}

func runDockerAPI(s backup.Secrets, client *incus.Client) error {
	if err := enableLoopback(); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return dockerapi.New(s.Settings, client, retry.SystemClock{}, log.Default()).Command(ctx, os.Args[1:])
}

// runBackupCommand handles the two commands that need the real operating system, "restic" and "serve", and passes all others to package backups.
func runBackupCommand(p *backups.Process, args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	switch {
	// `backup restic ARGUMENT...` lets the user run restic with the agent's repository and secrets.
	case len(args) > 0 && args[0] == "restic":
		cmd := container{p.Secrets}.command(ctx, backup.DecodeArguments(args[1:]))
		cmd.Stdin = os.Stdin
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		return p.WithRepository(ctx, cmd.Run)
	case len(args) > 0 && args[0] == "serve":
		return serve(ctx, p)
	}
	return p.Command(ctx, args, os.Stdout)
}

// serve is the main process of a backup agent's container.
func serve(ctx context.Context, p *backups.Process) error {
	// restic considers a lock stale if the lock has restic's own host name and its process is not visible. The host name must therefore be unique
	// among all agents that share a repository.
	name := p.Settings.Origin() + "-" + p.Settings.Instance
	const maxHostnameLength = 63
	if err := syscall.Sethostname([]byte(name[:min(len(name), maxHostnameLength)])); err != nil {
		return err
	}

	if err := p.Start(ctx); err != nil {
		return err
	}

	context.AfterFunc(ctx, func() {
		_ = syscall.Kill(-1, syscall.SIGTERM) // -1 means all other processes of the container, such as `backup now`
		time.AfterFunc(shutdownTimeout, func() { os.Exit(0) })
	})
	return p.Serve(ctx)
}
