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

// checkDatabase completes the health gate of a new instance. The App types that copy or convert a database check that themselves.
func (r *run) checkDatabase(ctx context.Context, rep *replica) error {
	now := rep.next.Seen
	if r.members != nil || r.plan.Strategy == plan.MajorUpgrade {
		return nil
	}
	if r.image.Config == nil || now == nil || !now.Running() {
		return nil
	}

	start := database.NewInstance{
		New: now, Old: rep.planned.Current, Image: r.image.Config.Env,
		Within: r.want.Rollout.HealthyDeadline + time.Minute, Empty: r.want.Start.Empty, Returns: r.plan.RestorePoint != "",
	}
	err := retry.WhileTemporary(ctx, r.Clock, func() error { return start.Check(ctx, r.Incus.UseTarget("")) })
	switch {
	case errors.Is(err, database.ErrInitialized):
		return refusedError{err}
	case err == nil, rep.next.App.Config[app.KeyEnds] != "" && !retry.Temporary(err): // its program may have ended meanwhile
		return nil
	case ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case retry.Temporary(err):
		return fmt.Errorf("could not check its database: %w", err)
	}
	// For example, the client may not be allowed to use SFTP.
	r.warn(mount.Unchecked, "could not check that %s has found its database: %s.", now.Name, err)
	return nil
}

// CheckEarlierData is database.CheckEarlier for a build of an App's image; digest is empty for the latest. It leaves an image that it can't read to
// checkDatabase.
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

// returnProblems says for a plan that an App would not find the database in its restore point.
func (r *run) returnProblems(ctx context.Context) ([]inventory.Problem, error) {
	if r.plan.RestorePoint == "" || !r.plan.Has(plan.Replace) {
		return nil, nil
	}
	points, err := r.RestorePoints(ctx, restoreChange(r).Owner(), r.name)
	for _, p := range points {
		then, _ := p.App(r.name)
		if p.Name != r.plan.RestorePoint || !r.want.HasImage(then.Image) {
			continue
		}
		if misfit := r.CheckEarlierData(ctx, r.want, then.Digest, p.TagsOf(then, r.want.App.Config[app.KeyService])); misfit != nil {
			return []inventory.Problem{inventory.Refusal("restore point %s %s", p.Name, misfit)}, nil
		}
	}
	return nil, err
}
