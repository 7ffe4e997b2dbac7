package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file opens a backup or a moment as a temporary database.

// Open restores c.Backup into temporary volumes, takes it forward to c.Choice, and starts PostgreSQL on it. It calls use with a request that runs a
// command as the superuser, and then deletes everything. pool is the pool for the volumes. Open sets c.Host.Owner, and takes that owner's lock.
func (c Container) Open(ctx context.Context, pool string, use func(ctx context.Context, instance string, post incus.ExecPost) error) error {
	c.Host.Owner = temporary.OpenedOwner(c.Backup.Owner)
	// The agent deletes the database if it finds that lock free, so the lock has to be where the agent looks.
	engine := *c.Engine
	engine.Leases = new(*engine.Leases)
	engine.Leases.Project = c.Agent.Settings.LockProject
	locked, ctx, release, err := engine.LockOwner(ctx, c.Host.Owner)
	if err != nil {
		return err
	}
	defer release()
	c.Engine = locked
	sweeper := c.Engine.Sweeper([]string{pool})
	if err := sweeper.Sweep(ctx, c.Host.Owner); err != nil {
		return fmt.Errorf("could not delete an earlier temporary database: %w", err)
	}

	at := inventory.Location{Pool: pool, Node: c.Agent.Node()}
	volumes, bytes := map[string]volume.Partial{}, c.LogBytes
	for _, v := range c.Manifest.OwnVolumes() {
		volumes[v.Folder] = volume.Partial{
			Location: at, Owner: c.Host.Owner, FinalName: temporary.SandboxName(c.Host.Owner) + "-" + v.Folder,
			Config: map[string]string{"size": v.Config["size"]},
		}
		bytes += v.Bytes
	}
	if len(volumes) == 0 {
		return fmt.Errorf("backup %s has no volumes", c.Backup.ID)
	}
	if err := inventory.Errors(restore.SpaceProblems(ctx, c.Engine.Incus, map[inventory.Location]uint64{at: bytes})); err != nil {
		return err
	}

	// The container comes first, because an agent finds the leftovers of a killed command by it.
	err = c.With(ctx, func() error {
		post, err := c.serve(ctx, volumes)
		if err != nil {
			return err
		}
		return use(ctx, c.Name(), post)
	})
	return cmp.Or(err, sweeper.Sweep(ctx, c.Host.Owner))
}

// serve downloads the volumes, and starts PostgreSQL on them. The volumes never get their final names.
func (c Container) serve(ctx context.Context, volumes map[string]volume.Partial) (post incus.ExecPost, _ error) {
	for _, p := range volumes {
		if err := c.Engine.Volumes(nil).CreatePartial(ctx, p); err != nil {
			return post, err
		}
	}
	restored := path.Join(backup.TargetFolder, c.Name())
	if err := c.Agent.Mount(ctx, restored, volumes); err != nil {
		return post, err
	}
	c.Engine.Instances().Log(ctx, "download backup "+c.Backup.ID, app.StepLogFields())
	if _, err := c.Agent.Fill(ctx, c.Backup, restored, slices.Sorted(maps.Keys(volumes))); err != nil {
		if errors.As(err, new(backup.DamageError)) {
			return post, fmt.Errorf("backup %s is damaged in the repository: %w", c.Backup.ID, err)
		}
		return post, err
	}

	target, err := c.fetch(ctx, restored, volumes)
	if err != nil {
		return post, err
	}
	db, err := c.start(ctx, volumes, target)
	if err == nil && target.Record != 0 {
		err = c.replay(ctx, db, target)
	}
	if err != nil {
		return post, err
	}

	c.Engine.Instances().Log(ctx, "start PostgreSQL", app.StepLogFields())
	superuser, err := c.run(ctx, db.command("sh", "-c", serverScript, "server", "serve"))
	post = db.command()
	maps.Copy(post.Environment, map[string]string{"PGHOST": workFolder, "PGPORT": "5432", "PGUSER": strings.TrimSpace(superuser), "PGDATABASE": "postgres"})
	return post, err
}
