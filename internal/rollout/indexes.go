package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/collation"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/database"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Another image of PostgreSQL may sort text differently, which makes its indexes wrong; see package collation. A single server rebuilds them before
// anything else uses it, and a rollback can still undo that. A cluster serves throughout its update, so it needs the user's consent.

// mayHaveWrongIndexes reports whether a new instance is a PostgreSQL server whose data may come from another image.
func (r *run) mayHaveWrongIndexes(rep *replica) bool {
	isPostgreSQL := r.kind.Type().Versions == version.PostgreSQL || (r.image.Config != nil && version.DatabaseOf(r.image.Config.Env).IsPostgreSQL())
	isJob := rep.next.App.Container.Options.Job != nil
	if !isPostgreSQL || r.plan.Strategy == plan.MajorUpgrade || rep.next.App.Config[app.KeyExitPolicy] == app.MustEnd || isJob {
		return false
	}
	old := rep.planned.Current
	return old == nil || r.returnsTo() != "" || nextImage(r).DiffersFrom(old)
}

// changesDistribution reports whether the images show that the data comes from another distribution.
func (r *run) changesDistribution(ctx context.Context, rep *replica) bool {
	old := rep.planned.Current
	if old == nil || r.returnsTo() != "" || r.image.Config == nil {
		return false
	}
	before, err := r.Incus.GetImageRuntime(ctx, old.Tags.Image) // without the old image, only PostgreSQL's catalog shows a change
	return err == nil && collation.ChangesDistribution(before.Env, r.image.Config.Env)
}

// repairIndexes rebuilds the wrong indexes of a new instance that is a primary. It refuses a new standby of a cluster that would have wrong indexes.
func (r *run) repairIndexes(ctx context.Context, rep *replica) error {
	changesDistribution, name := r.changesDistribution(ctx, rep), rep.next.Name
	var server *database.PostgreSQL
	err := retry.WhileTemporary(ctx, r.Clock, func() (err error) {
		server, err = database.FindPostgreSQL(ctx, r.instances, name)
		return err
	})
	switch {
	case err != nil && changesDistribution && !errors.Is(err, database.ErrNoServer):
		return refusedError{fmt.Errorf("the new image has another distribution, so the text indexes have to be rebuilt, but the provider %w. "+
			"Let POSTGRES_USER log in through the Unix socket, or use an image of the previous distribution", err)}
	case err != nil: // nothing suggests a change, so a check that can't run must not fail the update
		r.log(ctx, "could not check the indexes of "+name, map[string]any{"error": err.Error()})
		return nil
	case server.IsStandby:
		return r.checkStandbyIndexes(ctx, rep, server, changesDistribution)
	}

	if changesDistribution {
		r.log(ctx, "rebuild the text indexes of "+name+", because its image has another distribution", app.StepLogFields())
	}
	count, err := server.RebuildWrongIndexes(ctx, changesDistribution)
	isRescue := r.returnsTo() != "" || r.want.Start.IsRestored
	switch {
	case err == nil && count > 0:
		r.log(ctx, fmt.Sprintf("%s has rebuilt %d indexes for the sort order of its image", name, count), app.StepLogFields())
	case err == nil, ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case count == 0 && !changesDistribution: // as with a login that may not read a database
		r.log(ctx, "could not check the indexes of "+name, map[string]any{"error": err.Error()})
	case isRescue: // the user needs the data back, even if it has duplicates
		r.warn("Indexes may be wrong", "%s could not rebuild its indexes: %s. Fix the cause, and run REINDEX DATABASE.", name, err)
	default:
		return refusedError{fmt.Errorf("its indexes were built with another sort order, and could not be rebuilt: %w. "+
			"If a unique index has duplicates, remove them and apply again", err)}
	}
	return nil
}

// checkStandbyIndexes returns an error if a standby that replaces a member of a cluster would have wrong indexes.
func (r *run) checkStandbyIndexes(ctx context.Context, rep *replica, server *database.PostgreSQL, changesDistribution bool) error {
	replacesMember := r.members != nil && rep.Action == plan.Replace && !r.plan.ReplacesCluster()
	if !replacesMember || r.want.Rollout.Accepted.Reindex {
		return nil
	}

	count, err := server.CountWrongIndexes(ctx, changesDistribution)
	if err != nil || count == 0 {
		return err
	}
	return refusedError{errors.New("the new image may sort text differently, which would make indexes miss rows and admit duplicates. " +
		"Use an image of the previous distribution. Or stop the applications that use the database, and set rollout = { allow_reindex = true }: " +
		"the indexes are then rebuilt when a new instance has become the primary")}
}

// repairClusterIndexes rebuilds the wrong indexes of a cluster whose members all run the new image, if the user has allowed that. It doesn't depend on
// which members this apply has replaced, so that an apply can finish the work of an interrupted one.
func (r *run) repairClusterIndexes(ctx context.Context) error {
	if !r.want.Rollout.Accepted.Reindex || r.kind.Type().Versions != version.PostgreSQL {
		return nil
	}
	for _, rep := range r.replicas {
		if rep.Action == plan.Skip || rep.Action == plan.Remove {
			continue
		}
		if err := r.repairIndexes(ctx, rep); err != nil {
			return r.partwayFailure("rebuild the indexes", rep.next.Name, err)
		}
	}
	return nil
}
