package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/database"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file guards against database images, such as postgres or mariadb, that don't find their existing data and start with an empty database
// instead. The checks themselves are in package database.

// checkDatabase is the last part of a new instance's health gate. It returns an error if the instance has initialized a new database instead of
// opening the existing one. Database clusters and major upgrades are skipped, because their App types check this when they copy or convert the data.
func (r *run) checkDatabase(ctx context.Context, rep *replica) error {
	candidate := rep.next.Seen // the new instance, as last read from Incus
	isDatabaseCluster := r.members != nil
	if isDatabaseCluster || r.plan.Strategy == plan.MajorUpgrade {
		return nil
	}
	if r.image.Config == nil || candidate == nil || !candidate.Running() {
		return nil
	}

	newInstance := database.NewInstance{
		New: candidate, Old: rep.planned.Current, ImageEnv: r.image.Config.Env,
		MaxUptime:    r.want.Rollout.HealthyDeadline + time.Minute, // an upper bound on the time since the candidate started
		MayBeEmptyAt: r.want.Start.Empty,                           // the paths at which the user allows a start without data
		IsRestore:    r.returnsTo() != "",                          // the apply goes back to a restore point
	}
	err := retry.WhileTemporary(ctx, r.Clock, func() error { return newInstance.Check(ctx, r.Incus.UseTarget("")) })
	programMayExit := rep.next.App.Config[app.KeyExitPolicy] != ""
	switch {
	case errors.Is(err, database.ErrInitialized):
		return refusedError{err}
	case err == nil, programMayExit && !retry.Temporary(err): // the check may have failed only because the program has exited
		return nil
	case ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case retry.Temporary(err):
		return fmt.Errorf("could not check its database: %w", err)
	}
	// A permanent error is only a warning. For example, the client may not be allowed to read the instance's files over SFTP.
	r.warn(mount.Unchecked, "could not check that %s has found its database: %s.", candidate.Name, err)
	return nil
}

// CheckEarlierData returns an error if the App's image could not open the database in a restore point or a backup. digest selects a build of the
// image, and is empty for the latest build. volumes maps each volume's name to the tags that the volume had at that time.
//
// If the image's configuration can't be read, CheckEarlierData returns nil. checkDatabase still checks the instance after it has started.
func (e *Engine) CheckEarlierData(ctx context.Context, want plan.Request, digest string, volumes map[string]map[string]string) error {
	name, inRegistry := image.RegistryName(want.App.Image, e.Remotes)
	if !inRegistry || e.Registry == nil || len(want.App.Volumes) == 0 {
		return nil
	}
	server, err := e.Incus.GetServer(ctx)
	if err != nil {
		return nil
	}

	name.Reference = cmp.Or(digest, name.Reference)
	config, err := e.Registry.Config(ctx, name, server.Environment.Architectures...)
	if err != nil {
		return nil
	}
	return database.CheckEarlier(want, config.Env, volumes)
}

// restorePointProblems returns a problem if the plan restores a restore point in which the App would not find its database.
func (r *run) restorePointProblems(ctx context.Context) ([]inventory.Problem, error) {
	if r.plan.RestorePoint == "" || !r.plan.Has(plan.Replace) {
		return nil, nil
	}

	points, err := r.engine.RestorePoints(ctx, plannedAppOf(r).Owner(), r.appName)
	for _, p := range points {
		saved, _ := p.App(r.appName) // the App's image at the time of the restore point
		if p.Name != r.plan.RestorePoint || !r.want.HasImage(saved.Image) {
			continue
		}
		if incompatible := r.engine.CheckEarlierData(ctx, r.want, saved.Digest, p.TagsOf(saved, r.want.App.Config[app.KeyService])); incompatible != nil {
			return []inventory.Problem{inventory.Refusal("restore point %s %s", p.Name, incompatible)}, nil
		}
	}
	return nil, err
}
