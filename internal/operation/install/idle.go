package install

import (
	"context"
	"errors"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// idleLimit is how long a new agent waits for a backup. An upload can take days, and all stacks of the apply wait with it.
const idleLimit = time.Minute

// awaitIdle lets a short backup end, and interrupts a long one. The next agent repeats a run of the schedule.
func (b Backup) awaitIdle(ctx context.Context, a backup.Agent) error {
	instances := b.Engine.Instances()
	instances.Log(ctx, "wait until "+a.Name+" is idle", app.IsStep())
	waiting, stop := context.WithTimeout(ctx, idleLimit)
	defer stop()
	if _, err := a.Run(waiting, "idle"); err == nil || waiting.Err() == nil || ctx.Err() != nil {
		return err
	}
	instances.Log(ctx, "interrupt the backup in "+a.Name, app.IsStep())
	ctx, stop = retry.Detached(ctx, retry.OperationTimeout)
	defer stop()
	a, err := b.stop(ctx, a)
	if err != nil {
		return err
	}
	return errors.Join(a.Tidy(ctx), instances.Start(ctx, a.Name)) // it serves again if its successor fails
}

// stop stops an agent, and returns it as it is then.
func (b Backup) stop(ctx context.Context, a backup.Agent) (backup.Agent, error) {
	if err := a.Points.Instances.Stop(ctx, a.Name, false); err != nil {
		return a, err
	}
	now, _, err := b.Engine.Incus.GetInstance(ctx, a.Name)
	if err != nil {
		return a, err
	}
	a.Instance = *now
	return a, nil
}
