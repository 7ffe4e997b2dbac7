//go:build linux

// The agent of a homelabops_backup. See package backup.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

const usage = `usage:
  backup now [-wait 1m] [NAME...]   back up everything, or some stacks, Apps and instances
  backup restic ARGUMENT...         run restic with this repository and its secrets`

// agent is one process of the program.
type agent struct {
	backup.Secrets
	client *incus.Client
	points *restore.Store
	leases *lease.Leases
	wait   time.Duration // for a lock, or for a repository that fails
}

func main() {
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE) // restic sends SIGHUP to the process number in a stale lock, and a terminal may go away
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	a, err := load()
	if err == nil {
		err = a.command(ctx, os.Args[1:])
	}
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, a.masked(err))
		os.Exit(1)
	}
}

func load() (*agent, error) {
	a, clock := &agent{wait: 10 * time.Second}, retry.SystemClock{}
	text, err := os.ReadFile(backup.SecretsFile)
	if err == nil {
		err = errors.Join(json.Unmarshal(text, &a.Secrets), os.MkdirAll(stateFolder, 0o700))
	}
	if err == nil {
		a.client, err = incus.New(incus.Config{
			Address: "https://" + backup.API, ClientCertificate: a.Certificate, ClientKey: a.Key, ServerCertificate: a.Settings.Server,
			Project: a.Settings.Project, UserAgent: "homelabops-backup", Retry: incus.RetryPolicy{FirstContact: 30 * time.Second},
		})
	}
	if err != nil {
		return a, err
	}
	silent := func(context.Context, string, map[string]any) {}
	a.points = &restore.Store{
		Incus: a.client, Reader: inventory.Reader{Incus: a.client, Clock: clock}, Instances: &instance.Client{Incus: a.client, Clock: clock, Log: silent},
		Volumes: volume.StoreOf(volume.Env{Incus: a.client, Clock: clock, Log: silent}, a.Settings.Project, inventory.App{}),
	}
	a.leases = &lease.Leases{
		Profiles: lease.ProfilesOf(a.client), CreateProject: a.client.CreateProject, Project: a.Settings.LockProject,
		Holder: a.Settings.Instance, Awaited: true,
	}
	return a, nil
}

// command runs one of the commands in usage, or one for the provider.
func (a *agent) command(ctx context.Context, words []string) error {
	if len(words) == 0 {
		return errors.New(usage)
	}
	switch name, arguments := words[0], words[1:]; {
	case name == "now":
		flags := flag.NewFlagSet("backup now", flag.ExitOnError)
		flags.DurationVar(&a.wait, "wait", time.Minute, "how long to wait for an apply, or for a repository that is locked or fails")
		_ = flags.Parse(arguments) // it exits
		return a.alone(ctx, func() error { return a.run(ctx, flags.Args(), time.Time{}) })
	case name == "restic":
		program, err := exec.LookPath(name)
		if err != nil {
			return err
		}
		return syscall.Exec(program, words, a.environment())
	case name == "serve":
		return a.serve(ctx)
	case name == "ready":
		_, err := os.Stat(readyFile)
		return err
	case name == "idle":
		return takeTurn(ctx, func() error { return nil })
	case name == "list":
		all, err := a.list(ctx, arguments...)
		return errors.Join(err, json.NewEncoder(os.Stdout).Encode(all))
	case name == "manifest" && len(arguments) == 2:
		text, err := a.restic(ctx, "dump", "--no-lock", arguments[0], path.Join(backup.SourceFolder, arguments[1], backup.ManifestFile))
		fmt.Print(string(text))
		return err
	case name == "fill" && len(arguments) > 3:
		return whileLocked(ctx, packsFile, syscall.LOCK_SH, func() error { return a.fill(ctx, arguments[0], arguments[1], arguments[2], arguments[3:]) })
	}
	return errors.New(usage)
}

// self reads the agent's instance, and the project around it.
func (a *agent) self(ctx context.Context) (backup.Agent, inventory.Project, error) {
	project, err := inventory.ReadProject(ctx, a.client, inventory.NoStates)
	own := project.Where(func(raw incus.Instance) bool { return raw.Name == a.Settings.Instance })
	if len(own) == 0 {
		return backup.Agent{}, project, errors.Join(fmt.Errorf("the agent can't read its instance %s from Incus", a.Settings.Instance), err)
	}
	a.points.Volumes.KnownPools = project.Pools()
	return backup.Agent{Instance: own[0], Settings: a.Settings, Points: a.points}, project, nil
}
