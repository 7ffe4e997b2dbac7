// Package backups is the logic of the backup agent: the program that runs in the container of a homelabops_backup, and uploads the data of stacks and
// Apps to a restic repository on a schedule. It also runs restores for the provider.
//
// The stack or App that a backup belongs to is called its owner. A run backs up each owner in turn: it briefly freezes the owner's instances to clone
// their volumes, mounts the clones in the agent's container, and runs restic on them. The results are stored as a backup.Status for each owner on the
// agent's own Incus instance. On an Incus cluster, a homelabops_backup has agents on several nodes.
//
// All access to the container goes through the interface Machine. Package guest/agent implements it for real, and test/backuptest in memory.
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

// Env holds the dependencies of a Process.
type Env struct {
	Machine       Machine
	Incus         *incus.Client
	Clock         retry.Clock
	PingTransport http.RoundTripper // sends the requests to ping_url
	Log           *log.Logger
}

// Process is one operating system process of the agent, which runs a single command. Several can run in the container at the same time, such as
// "serve" and "now", and they coordinate through file locks.
type Process struct {
	backup.Secrets
	Env
	mask         *mask.Mask     // hides the secrets in the log
	restoreStore *restore.Store // snapshots and clones the volumes
	leases       *lease.Leases  // the locks on the Incus server, which an apply takes too
	maxWait      time.Duration  // how long to wait for a lock, or for a repository that returns errors; depends on the command
	isManual     bool           // the command is `backup now`, rather than a scheduled run
	startsLog    bool           // the backup is made because the write-ahead log needs one

	acceptsFolders bool            // the flag -accept-folders; see usage
	acceptsLoss    bool            // the flag -accept-loss
	isPoolShared   map[string]bool // whether each pool is shared by all nodes; set by readSelf, and only on an Incus cluster

	// delegatedTo holds the owners that the last run has left to the agent of another node, each with that agent. This happens for replicated databases;
	// see standby.go.
	delegatedTo map[string]backup.Agent
}

// New returns a Process for the given settings and secrets. The secrets are masked in everything that the Process logs.
func New(secrets backup.Secrets, env Env) *Process {
	s := secrets.Settings
	m := maskOf(secrets)
	env.Log = log.New(maskedLog{m, env.Log}, "", 0)

	return &Process{
		Secrets: secrets, Env: env, maxWait: shortWait, mask: m, restoreStore: newRestoreStore(env, s.Project),
		// With Awaited, an apply waits for the agent's locks instead of failing, because a backup holds them only for a moment.
		leases: &lease.Leases{
			Profiles: lease.ProfilesOf(env.Incus), CreateProject: env.Incus.CreateProject, Project: s.LockProject, Holder: s.Instance, Awaited: true,
		},
	}
}

func newRestoreStore(env Env, project string) *restore.Store {
	silent := func(context.Context, string, map[string]any) {}
	return &restore.Store{
		Incus:     env.Incus,
		Reader:    inventory.Reader{Incus: env.Incus, Clock: env.Clock},
		Instances: &instance.Client{Incus: env.Incus, Clock: env.Clock, Log: silent},
		Volumes:   volume.StoreOf(volume.Env{Incus: env.Incus, Clock: env.Clock, Log: silent}, project, inventory.App{}),
	}
}

// Command runs a command for the user, such as `backup now`, or one of the commands that the provider executes in the agent. The commands and their
// output must never change, because a provider also has to work with agents of other releases.
func (p *Process) Command(ctx context.Context, args []string, output io.Writer) error {
	if len(args) == 0 {
		return errors.New(usage)
	}

	switch name, arguments := args[0], args[1:]; {
	case name == "now":
		return p.backUpNow(ctx, arguments)
	case name == "ready": // the health check of the agent's own instance
		if !p.Machine.Exists(readyFile) {
			return errors.New("the agent has not opened the repository yet")
		}
		return nil
	case name == "idle": // waits until no backup is running
		return p.withRunLock(ctx, func() error { return nil })
	case name == "check" && len(arguments) == 0:
		return p.checkNow(ctx)
	case name == "list": // list [ID...]
		return p.WithRepository(ctx, func() error {
			all, err := p.listBackups(ctx, arguments...)
			return errors.Join(err, json.NewEncoder(output).Encode(all))
		})
	case name == "manifest" && len(arguments) == 2: // manifest ID OWNER
		return p.WithRepository(ctx, func() error {
			text, err := p.restic(ctx, "dump", "--no-lock", arguments[0], path.Join(backup.SourceFolder, arguments[1], backup.ManifestFile))
			if err == nil {
				_, err = output.Write(text)
			}
			return err
		})
	case name == "fill" && len(arguments) > 3: // fill ID OWNER TARGET FOLDER...
		return p.fillVolumes(ctx, arguments[0], arguments[1], arguments[2], arguments[3:], output)
	case name == "upload-log" && len(arguments) == 1: // upload-log OWNER
		return p.uploadLogNow(ctx, arguments[0])
	case name == "fetch-log" && len(arguments) >= 3: // fetch-log CHOICE TARGET VOLUME...
		return p.fetchLog(ctx, arguments[0], arguments[1], arguments[2:], output)
	case len(arguments) == 1 && slices.Contains([]string{"vacant", "compare", "fetch", "publish"}, name): // the steps of restoring a folder
		return p.transfer(ctx, name, arguments[0], output)
	}
	return errors.New(usage)
}

// ExitStatus returns the exit status for a command that failed with err.
func ExitStatus(err error) int {
	if errors.As(err, new(backup.DamageError)) {
		return backup.DamageStatus
	}
	return 1
}

// backUpNow implements the command `backup now`.
func (p *Process) backUpNow(ctx context.Context, arguments []string) error {
	flags := flag.NewFlagSet("backup now", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.DurationVar(&p.maxWait, "wait", time.Minute, "")
	flags.BoolVar(&p.acceptsFolders, "accept-folders", false, "")
	flags.BoolVar(&p.acceptsLoss, "accept-loss", false, "")
	if err := flags.Parse(arguments); err != nil {
		return fmt.Errorf("%w\n%s", err, usage)
	}

	p.isManual = true
	err := p.runAfterCleanup(ctx, func() error { return p.runBackups(ctx, flags.Args(), noNextRun) })
	options := arguments[:len(arguments)-flags.NArg()] // the flags, without the names of the owners
	// Repeat the command in the agents of other nodes, for the owners in p.delegatedTo.
	return errors.Join(err, p.forwardDelegated(ctx, options))
}

// readSelf reads all instances of the project from Incus, and returns the agent's own instance along with them. It also refreshes what p knows about
// the storage pools.
func (p *Process) readSelf(ctx context.Context) (backup.Agent, inventory.Project, error) {
	project, err := inventory.ReadProject(ctx, p.Incus, inventory.NoStates) // after an error, there is no match below
	matches := project.Where(func(raw incus.Instance) bool { return raw.Name == p.Settings.Instance })
	if len(matches) == 0 {
		return backup.Agent{}, project, errors.Join(fmt.Errorf("the agent can't read its instance %s from Incus", p.Settings.Instance), err)
	}

	p.restoreStore.Volumes.KnownPools = project.Pools()
	self := backup.Agent{Instance: matches[0], Settings: p.Settings, Points: p.restoreStore}
	if self.Node() == "" { // a standalone server
		return self, project, nil
	}

	pools, err := fleet.Pools(ctx, p.Incus, project.Pools()...)
	p.isPoolShared = map[string]bool{}
	for _, pool := range pools {
		p.isPoolShared[pool.Name] = pool.Reach == fleet.EveryNode
	}
	return self, project, err
}
