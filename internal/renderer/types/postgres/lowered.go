package postgres

import (
	"context"
	"errors"
	"fmt"
)

// A standby can't run with a lower max_connections than its primary, nor with a lower value of most other shared settings. So Patroni 3 and 4
// start each new instance with the old value, and only mark it with pending_restart.

// applyLowered restarts the primary and then the standbys, if they wait for that. It ends a rollout, and is idempotent.
func (s switchover) applyLowered(ctx context.Context) error {
	v, _, err := s.look(ctx)
	if err != nil {
		return err
	}
	leader, err := v.leader()
	if err != nil {
		return err
	}
	newest, err := s.patroni.status(ctx)
	if err != nil {
		return err
	}

	if newest.PendingRestart { // otherwise the primary waits for a change that was made by hand, or not at all
		if err := s.restartPending(ctx, s.patroni.forMember(leader)); err != nil {
			return err
		}
	}
	primary, err := s.patroni.forMember(leader).status(ctx)
	if err != nil || primary.PendingRestart {
		return err
	}

	for _, t := range targets(s.Peers, leader.Name) {
		if t.Instance == s.Blue.Instance {
			continue
		}
		if err := s.restartPending(ctx, s.patroni.forTarget(t)); err != nil {
			return err
		}
	}
	return s.awaitHealthy(ctx, s.patroni)
}

// restartTries allows for a standby that has not yet stored the new value of its primary.
const restartTries = 3

// restartPending restarts a server until all its settings are in effect.
func (s switchover) restartPending(ctx context.Context, p patroni) error {
	var refused error
	for try := 0; ; try++ {
		now, err := p.status(ctx)
		if err != nil || !now.PendingRestart {
			return err
		}
		if try == restartTries {
			return errors.Join(fmt.Errorf("%s still has its old settings after a restart", p.target.Instance), refused)
		}

		if err := s.awaitHealthy(ctx, p); err != nil {
			return err
		}
		refused = p.restart(ctx)
		if err := s.awaitHealthy(ctx, p); err != nil {
			return errors.Join(refused, err)
		}
	}
}

// awaitHealthy waits until a server is a working primary, or a standby that has caught up.
func (s switchover) awaitHealthy(ctx context.Context, p patroni) (err error) {
	for range returnAttempts {
		if _, err = s.checkServer(ctx, p, 0); err == nil || s.wait(ctx, checkInterval) != nil {
			break
		}
	}
	return err
}
