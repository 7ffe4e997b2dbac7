package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/files"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/replay"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file implements `homelabops open`, which runs a command such as psql on a temporary copy of a PostgreSQL App at an earlier moment.

func openCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "open [flags] NAME MOMENT|BACKUP [--] [COMMAND [ARGUMENT...]]",
		Short: "Run psql or pg_dump on a temporary copy of PostgreSQL at an earlier moment",
		Long: `Restore a postgres App to a moment or a backup, in a temporary container without
a network, and run a command there as the superuser. The default command is psql.
The App keeps running, and the copy is deleted when the command ends.

A moment needs a time zone. "latest" is the newest write in the repository.`,
		Example: "  homelabops open pg-db 2027-01-05T14:28:00Z\n" +
			"  homelabops open pg-db 2027-01-05T14:28:00Z pg_dump --table orders shop >orders.sql\n" +
			"  homelabops open pg-db backup.5920097c psql shop",
		ValidArgsFunction: s.completeNames(1),
	}
	cmd.Flags().SetInterspersed(false) // flags after NAME may belong to the command

	var target, command []string // target is NAME and the moment; Args sets both for RunE
	cmd.Args = func(cmd *cobra.Command, words []string) (err error) {
		target, command, err = splitAtDash(cmd, words)
		if len(target) == 1 && len(command) > 0 {
			target, command = []string{target[0], command[0]}, command[1:]
		}
		if len(command) > 0 && strings.HasPrefix(command[0], "-") {
			return fmt.Errorf("%s is not a command. Write the flags of homelabops before NAME, and those of psql after the word psql", command[0])
		}
		return cmp.Or(err, argsBetween(2, 2)(cmd, target))
	}

	cmd.RunE = s.withServer(func(ctx context.Context, on server, _ []string) error {
		choice, err := parseEntry(target[1])
		if err != nil {
			return err
		}
		on.Connection = on.taskRunner(cmd).Connection // prints each step
		container, pool, err := on.containerFor(ctx, target[0], choice)
		if err != nil {
			return err
		}
		if len(command) == 0 {
			command = []string{"psql"}
		}

		return container.Open(ctx, pool, func(ctx context.Context, instance string, post incus.ExecPost) error {
			cmd.PrintErrf("This is a temporary copy of %s, with the data of %s.\n", container.Backup.Owner, app.MomentText(choice.Time(container.Backup)))
			post.Command = command
			const wantsTerminal = true
			return on.attach(ctx, instance, post, incus.Console{In: cmd.InOrStdin(), Out: cmd.OutOrStdout(), Err: cmd.ErrOrStderr()}, wantsTerminal)
		})
	})
	return cmd
}

// parseEntry parses a moment, or a backup as `homelabops history` lists it.
func parseEntry(text string) (backup.Choice, error) {
	return backup.ParseChoice(cmp.Or(app.BackupID(text), text))
}

// containerFor describes the temporary container for a choice among the backups of an App, and returns the pool for its volumes.
func (s server) containerFor(ctx context.Context, name string, choice backup.Choice) (c replay.Container, pool string, _ error) {
	owner, live, lookupErr := s.findOwner(ctx, name)
	if lookupErr != nil && !errors.As(lookupErr, new(unknownNameError)) {
		return c, "", lookupErr
	}
	backups, err := s.backupsOf(ctx, owner, live)
	if err != nil {
		return c, "", explainNoBackups(owner, lookupErr, err)
	}

	c = replay.Container{Engine: s.Engine, Choice: choice}
	c.Backup, c.LogBytes, err = s.chooseBackup(ctx, backups, choice)
	if err == nil {
		c.Manifest, err = backups.Agents.Manifest(ctx, c.Backup)
	}
	if err != nil {
		return c, "", err
	}
	saved, _ := c.Manifest.App(owner)
	if saved.Type != "postgres" {
		return c, "", fmt.Errorf("%s is no App of the type postgres. To get files from its backups, use `homelabops cp --backup`", owner)
	}

	const anyNode = ""
	c.Agent, err = backups.Agents.On(anyNode)
	if err != nil {
		return c, "", err
	}
	// The App's own image and pool are used if it still exists, and if that image can open the data.
	model, need := c.Agent.Instance, image.Need{PlannedDigest: saved.Digest}
	need.App.Image = saved.Image
	if at := slices.IndexFunc(live, func(r replica) bool { return !r.Unreachable() }); at >= 0 {
		model = live[at].rawInstance()
		if opensData(live[at], saved.Version) {
			need.PinnedFingerprint = live[at].Tags.Image
		}
	}
	c.Host = toolbox.Host{Config: model.ExpandedConfig, Devices: model.ExpandedDevices}
	pool = c.Host.Root()["pool"]
	for _, v := range c.Manifest.Volumes {
		pool = cmp.Or(inventory.MountsOf(model.Devices)[v.Config[app.KeyVolume]].Pool, pool)
	}
	c.Image, err = s.Engine.FindImage(ctx, need)
	if err != nil {
		return c, "", fmt.Errorf("could not get the image %s, which backup %s needs: %w", saved.Image, c.Backup.ID, err)
	}
	return c, pool, nil
}

// chooseBackup returns the backup for a choice, and the estimated size of the write-ahead log that is replayed on it.
func (s server) chooseBackup(ctx context.Context, backups files.Backups, choice backup.Choice) (backup.Snapshot, uint64, error) {
	_ = backups.UploadLog(ctx, s.Engine.Clock, choice.Moment) // without it, a recent moment is refused
	chosen, err := backups.Choose(choice, s.Engine.Clock.Now())
	all, _ := backups.List()
	return chosen, choice.BytesToReplay(chosen, all), err
}
