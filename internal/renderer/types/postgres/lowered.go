package postgres

import (
	"context"
	"errors"
	"fmt"
)

// This file finishes a rollout that lowers a setting such as max_connections. A standby can't run with a lower value than its primary, and the same holds
// for most other settings that the servers share. So Patroni 3 and 4 start each new instance with the old value, and only mark it with pending_restart. The
// new value takes effect after the primary and then the standbys have been restarted.

// applyLoweredSettings restarts the primary and then the standbys, if they have a pending restart. It runs at the end of a rollout, and is idempotent.
func (s switchover) applyLoweredSettings(ctx context.Context) error {
	v, _, err := s.look(ctx)
	if err != nil {
		return err
	}
	leader, err := v.leader()
	if err != nil {
		return err
	}
	newInstance, err := s.patroni.status(ctx)
	if err != nil {
		return err
	}

	// If the new instance needs no restart, then any pending restart of the primary comes from a manual change, and is left alone.
	if newInstance.PendingRestart {
		if err := s.restartPending(ctx, s.patroni.forMember(leader)); err != nil {
			return err
		}
	}
	primary, err := s.patroni.forMember(leader).status(ctx)
	if err != nil || primary.PendingRestart {
		return err
	}

	for _, t := range targets(s.Peers, leader.Name) {
		if t.Instance == s.Blue.Instance { // the old instance, which is being replaced
			continue
		}
		if err := s.restartPending(ctx, s.patroni.forTarget(t)); err != nil {
			return err
		}
	}
	return s.awaitHealthy(ctx, s.patroni)
}

// restartTries is how often a server is restarted at most. One restart is not enough if a standby has not yet stored its primary's new value.
const restartTries = 3

// restartPending restarts a server until it has no pending restart, that is, until all its settings are in effect.
func (s switchover) restartPending(ctx context.Context, p patroni) error {
	var restartErr error
	for try := 0; ; try++ {
		current, err := p.status(ctx)
		if err != nil || !current.PendingRestart {
			return err
		}
		if try == restartTries {
			return errors.Join(fmt.Errorf("%s still has its old settings after a restart", p.target.Instance), restartErr)
		}

		if err := s.awaitHealthy(ctx, p); err != nil {
			return err
		}
		restartErr = p.restart(ctx)
		if err := s.awaitHealthy(ctx, p); err != nil {
			return errors.Join(restartErr, err)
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
