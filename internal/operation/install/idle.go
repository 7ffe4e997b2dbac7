package install

import (
	"context"
	"errors"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// idleTimeout is how long the replacement of an agent waits for a running backup. The wait is short because an upload can take days, and all stacks of
// the apply would wait too.
const idleTimeout = time.Minute

// awaitIdle waits for the agent's running backup to finish, and interrupts the backup after idleTimeout. The new agent repeats an interrupted scheduled
// backup.
func (b Backup) awaitIdle(ctx context.Context, a backup.Agent) error {
	instances := b.Engine.Instances()
	instances.Log(ctx, "wait until "+a.Name+" is idle", app.StepLogFields())
	waiting, stop := context.WithTimeout(ctx, idleTimeout)
	defer stop()
	_, err := a.Run(waiting, "idle") // this command of the agent exits when no backup is running
	if timedOut := err != nil && waiting.Err() != nil && ctx.Err() == nil; !timedOut {
		return err
	}

	instances.Log(ctx, "interrupt the backup in "+a.Name, app.StepLogFields())
	ctx, stop = retry.Detached(ctx, retry.OperationTimeout)
	defer stop()
	a, err = b.stop(ctx, a)
	if err != nil {
		return err
	}

	// Clean up after the interrupted backup, and start the old agent again, so that it keeps working if the new agent fails.
	return errors.Join(a.Tidy(ctx), instances.Start(ctx, a.Name))
}

// stopAndTidy stops an agent if it runs, and cleans up after a backup that a stop has interrupted.
func (b Backup) stopAndTidy(ctx context.Context, a backup.Agent) (err error) {
	if a.Running() {
		a, err = b.stop(ctx, a)
		if err != nil {
			return err
		}
	}
	return a.Tidy(ctx)
}

// stop stops an agent, and returns it with its instance read again from the server.
func (b Backup) stop(ctx context.Context, a backup.Agent) (backup.Agent, error) {
	const isVM = false
	if err := a.Points.Instances.Stop(ctx, a.Name, isVM); err != nil {
		return a, err
	}
	now, _, err := b.Engine.Incus.GetInstance(ctx, a.Name)
	if err != nil {
		return a, err
	}
	a.Instance = *now
	return a, nil
}
