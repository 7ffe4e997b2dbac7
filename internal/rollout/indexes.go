package rollout

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/collation"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/database"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Another image of PostgreSQL may sort text differently, which makes its indexes wrong; see package collation. A single server rebuilds them before
// anything else uses it, and a rollback can still undo that. A cluster serves throughout its update, so it needs the user's consent.

// indexCheck finds and rebuilds the wrong indexes of a replica's new instance.
type indexCheck struct {
	*run
	rep *replica
}

// mayHaveWrongIndexes reports whether a new instance is a PostgreSQL server whose data may come from another image.
func (x *indexCheck) mayHaveWrongIndexes() bool {
	isPostgreSQL := x.kind.Type().Versions == version.PostgreSQL || (x.image.Config != nil && version.DatabaseOf(x.image.Config.Env).IsPostgreSQL())
	isJob := x.rep.next.App.Container.Options.Job != nil
	if !isPostgreSQL || x.plan.Strategy == plan.MajorUpgrade || x.rep.next.App.Config[app.KeyExitPolicy] == app.MustEnd || isJob {
		return false
	}
	old := x.rep.planned.Current
	return old == nil || x.returnsTo() != "" || nextImage(x.run).DiffersFrom(old)
}

// changesDistribution reports whether the images show that the data comes from another distribution.
func (x *indexCheck) changesDistribution(ctx context.Context) bool {
	old := x.rep.planned.Current
	if old == nil || x.returnsTo() != "" || x.image.Config == nil {
		return false
	}
	before, err := x.Incus.GetImageRuntime(ctx, old.Tags.Image) // without the old image, only PostgreSQL's catalog shows a change
	return err == nil && collation.ChangesDistribution(before.Env, x.image.Config.Env)
}

// repairIndexes rebuilds the wrong indexes of a new instance that is a primary. It refuses a new standby of a cluster that would have wrong indexes.
func (x *indexCheck) repairIndexes(ctx context.Context) error {
	changesDistribution, name := x.changesDistribution(ctx), x.rep.next.Name
	var server *database.PostgreSQL
	err := retry.WhileTemporary(ctx, x.Clock, func() (err error) {
		server, err = database.FindPostgreSQL(ctx, x.instances, name)
		return err
	})
	switch {
	case err != nil && changesDistribution && !errors.Is(err, database.ErrNoServer):
		return refusedError{fmt.Errorf("the new image has another distribution, so the text indexes have to be rebuilt, but the provider %w. "+
			"Let POSTGRES_USER log in through the Unix socket, or use an image of the previous distribution", err)}
	case err != nil: // nothing suggests a change, so a check that can't run must not fail the update
		x.log(ctx, "could not check the indexes of "+name, map[string]any{"error": err.Error()})
		return nil
	case server.IsStandby:
		return x.checkStandbyIndexes(ctx, server, changesDistribution)
	}

	if changesDistribution {
		x.log(ctx, "rebuild the text indexes of "+name+", because its image has another distribution", app.StepLogFields())
	}
	count, err := server.RebuildWrongIndexes(ctx, changesDistribution)
	isRescue := x.returnsTo() != "" || x.want.Start.IsRestored
	switch {
	case err == nil && count > 0:
		x.log(ctx, fmt.Sprintf("%s has rebuilt %d indexes for the sort order of its image", name, count), app.StepLogFields())
	case err == nil, ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case hasMisplacedRows(err) && isRescue:
		x.warn("Rows may be missed", "%s runs, but its queries may miss rows: %s.", name, err)
	case hasMisplacedRows(err):
		return refusedError{err}
	case count == 0 && !changesDistribution: // as with a login that may not read a database
		x.log(ctx, "could not check the indexes of "+name, map[string]any{"error": err.Error()})
	case isRescue: // the user needs the data back, even if it has duplicates
		x.warn("Indexes may be wrong", "%s could not rebuild its indexes: %s. Fix the cause, and run REINDEX DATABASE.", name, err)
	default:
		return refusedError{fmt.Errorf("its indexes were built with another sort order, and could not be rebuilt: %w. "+
			"If a unique index has duplicates, remove them and apply again", err)}
	}
	return nil
}

func hasMisplacedRows(err error) bool {
	return err != nil && strings.Contains(err.Error(), collation.MisplacedRows)
}

// checkStandbyIndexes returns an error if a standby that replaces a member of a cluster would have wrong indexes.
func (x *indexCheck) checkStandbyIndexes(ctx context.Context, server *database.PostgreSQL, changesDistribution bool) error {
	replacesMember := x.members != nil && x.rep.Action == plan.Replace && !x.plan.ReplacesCluster()
	if !replacesMember {
		return nil
	}

	count, err := server.CountWrongIndexes(ctx, changesDistribution)
	switch {
	case hasMisplacedRows(err): // no rebuild repairs that, so the user's consent doesn't help
		return refusedError{err}
	case err != nil, count == 0, x.want.Rollout.Accepted.Reindex:
		return err
	}
	return refusedError{errors.New("the new image may sort text differently, which would make indexes miss rows and admit duplicates. " +
		"Use an image of the previous distribution. Or stop the applications that use the database, and set rollout = { allow_reindex = true }: " +
		"the indexes are then rebuilt when a new instance has become the primary")}
}

// repairClusterIndexes rebuilds the wrong indexes of a cluster whose members all run the new image, if the user has allowed that. It doesn't depend on
// which members this apply has replaced, so that an apply can finish the work of an interrupted one.
func (c clusterUpdate) repairClusterIndexes(ctx context.Context) error {
	if !c.want.Rollout.Accepted.Reindex || c.kind.Type().Versions != version.PostgreSQL {
		return nil
	}
	for _, rep := range c.replicas {
		if rep.Action == plan.Skip || rep.Action == plan.Remove {
			continue
		}
		if err := rep.indexes.repairIndexes(ctx); err != nil {
			return c.partwayFailure("rebuild the indexes", rep.next.Name, err)
		}
	}
	return nil
}
