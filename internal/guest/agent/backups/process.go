// Package backups is the logic of the agent of a homelabops_backup. guest/agent runs it in a container, and test/backuptest in memory.
package backups

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"path"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

const usage = `usage:
  backup now [-wait 1m] [NAME...]   back up everything, or some stacks, Apps and instances
    -accept-folders                 also if a folder of the server has become empty, or is on another disk
    -accept-loss                    you have meant the backup to lose most of its data
  backup check                      read the whole repository, and report damage
  backup restic ARGUMENT...         run restic with this repository and its secrets`

// Env holds the dependencies of a process.
type Env struct {
	Machine Machine
	Incus   *incus.Client
	Clock   retry.Clock
	Pings   http.RoundTripper // sends the requests to ping_url
	Log     *log.Logger
}

// Process is one process of the agent. It runs one command.
type Process struct {
	backup.Secrets
	Env
	mask   *mask.Mask
	points *restore.Store
	leases *lease.Leases
	wait   time.Duration // for a lock, or for a repository that fails
	manual bool          // it runs `backup now`

	acceptsFolders bool            // as they are now
	acceptsLoss    bool            // of most of the data
	sharedPools    map[string]bool // in a cluster; set by self

	left map[string]backup.Agent // the owners that the last run has left to other agents
}

// New returns a process of the agent that has these secrets.
func New(secrets backup.Secrets, env Env) *Process {
	silent := func(context.Context, string, map[string]any) {}
	s := secrets.Settings
	m := maskOf(secrets)
	env.Log = log.New(maskedLog{m, env.Log}, "", 0)
	return &Process{
		Secrets: secrets, Env: env, wait: shortWait, mask: m,
		points: &restore.Store{
			Incus:     env.Incus,
			Reader:    inventory.Reader{Incus: env.Incus, Clock: env.Clock},
			Instances: &instance.Client{Incus: env.Incus, Clock: env.Clock, Log: silent},
			Volumes:   volume.StoreOf(volume.Env{Incus: env.Incus, Clock: env.Clock, Log: silent}, s.Project, inventory.App{}),
		},
		leases: &lease.Leases{
			Profiles: lease.ProfilesOf(env.Incus), CreateProject: env.Incus.CreateProject, Project: s.LockProject, Holder: s.Instance, Awaited: true,
		},
	}
}

// Command runs `backup now`, or a command for the provider. These commands and their output never change, because a provider also meets the
// agents of other releases.
func (p *Process) Command(ctx context.Context, words []string, output io.Writer) error {
	if len(words) == 0 {
		return errors.New(usage)
	}
	switch name, arguments := words[0], words[1:]; {
	case name == "now":
		return p.now(ctx, arguments)
	case name == "ready":
		if !p.Machine.Exists(readyFile) {
			return errors.New("the agent has not opened the repository yet")
		}
		return nil
	case name == "idle":
		return p.takeTurn(ctx, func() error { return nil })
	case name == "check" && len(arguments) == 0:
		return p.afterTidying(ctx, func() error { return p.checkNow(ctx) })
	case name == "list":
		return p.WithRepository(ctx, func() error {
			all, err := p.list(ctx, arguments...)
			return errors.Join(err, json.NewEncoder(output).Encode(all))
		})
	case name == "manifest" && len(arguments) == 2:
		return p.WithRepository(ctx, func() error {
			text, err := p.restic(ctx, "dump", "--no-lock", arguments[0], path.Join(backup.SourceFolder, arguments[1], backup.ManifestFile))
			if err == nil {
				_, err = output.Write(text)
			}
			return err
		})
	case name == "fill" && len(arguments) > 3:
		return p.fill(ctx, arguments[0], arguments[1], arguments[2], arguments[3:], output)
	case len(arguments) == 1 && slices.Contains([]string{"vacant", "compare", "fetch", "publish"}, name):
		return p.transfer(ctx, name, arguments[0], output)
	}
	return errors.New(usage)
}

// ExitStatus returns that of a command that has failed.
func ExitStatus(err error) int {
	if errors.As(err, new(backup.DamageError)) {
		return backup.DamageStatus
	}
	return 1
}

func (p *Process) now(ctx context.Context, arguments []string) error {
	flags := flag.NewFlagSet("backup now", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.DurationVar(&p.wait, "wait", time.Minute, "")
	flags.BoolVar(&p.acceptsFolders, "accept-folders", false, "")
	flags.BoolVar(&p.acceptsLoss, "accept-loss", false, "")
	if err := flags.Parse(arguments); err != nil {
		return fmt.Errorf("%w\n%s", err, usage)
	}
	p.manual = true
	err := p.afterTidying(ctx, func() error { return p.run(ctx, flags.Args(), time.Time{}) })
	return errors.Join(err, p.forward(ctx, arguments[:len(arguments)-flags.NArg()]))
}

// self reads the agent's instance, and the project around it.
func (p *Process) self(ctx context.Context) (backup.Agent, inventory.Project, error) {
	project, err := inventory.ReadProject(ctx, p.Incus, inventory.NoStates)
	own := project.Where(func(raw incus.Instance) bool { return raw.Name == p.Settings.Instance })
	if len(own) == 0 {
		return backup.Agent{}, project, errors.Join(fmt.Errorf("the agent can't read its instance %s from Incus", p.Settings.Instance), err)
	}
	p.points.Volumes.KnownPools = project.Pools()
	self := backup.Agent{Instance: own[0], Settings: p.Settings, Points: p.points}
	if self.Node() == "" {
		return self, project, nil
	}
	pools, err := fleet.Pools(ctx, p.Incus, project.Pools()...)
	p.sharedPools = map[string]bool{}
	for _, pool := range pools {
		p.sharedPools[pool.Name] = pool.Reach == fleet.EveryNode
	}
	return self, project, err
}
