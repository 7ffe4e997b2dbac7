package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Promote implements renderer.Renderer. If the old instance is the leader, Promote switches over to the candidate or, failing
// that, to another standby that has caught up. It is idempotent. To roll back, the caller swaps h.Blue and h.Green.
func (r Renderer) Promote(ctx context.Context, h renderer.Handover) error {
	if !managed(h.App) || h.App.Alone {
		return nil
	}
	if err := r.promote(ctx, h); err != nil || !h.Last {
		return err
	}
	if err := r.limitSlots(ctx, h.App, patroniOf(h.App, h.Look, h.Green)); err != nil {
		return fmt.Errorf("could not set %s: %w", slotLimitSetting, err)
	}
	if !h.App.Params.Has("database") {
		return nil
	}
	v, _, err := switchover{Renderer: r, Handover: h}.look(ctx)
	if err != nil {
		return err
	}
	leader, err := v.leader()
	if err != nil {
		return err
	}
	return ensureDatabase(ctx, h.App, inside{h.Machine, leader.Name})
}

func (r Renderer) promote(ctx context.Context, h renderer.Handover) error {
	if r.Class(h.App) == app.ExclusiveHolder && !runs(h.Peers, h.Blue.Instance) {
		return r.applyClusterConfig(ctx, h)
	}
	if h.Blue.Instance == "" {
		return nil
	}
	s := switchover{r, h, patroniOf(h.App, h.Look, h.Green)}
	if err := s.leaveBlue(ctx); err != nil || !h.Last {
		return err
	}
	if err := s.applyLoweredSettings(ctx); err != nil {
		return fmt.Errorf("could not put the settings into effect: %w", err)
	}
	return nil
}

// leaveBlue makes sure that the old instance is not the leader.
func (s switchover) leaveBlue(ctx context.Context) error {
	v, _, err := s.look(ctx)
	if err != nil {
		return err
	}
	leader, err := v.leader()
	switch {
	case err == nil && leader.Name != s.Blue.Instance:
		return s.checkFormerLeader(ctx)
	case err != nil && !errors.Is(err, errNoLeader):
		return err
	}
	return s.switchOver(ctx)
}

func runs(peers []renderer.Peer, instance string) bool {
	for _, p := range peers {
		if p.Instance == instance {
			return p.Running
		}
	}
	return false
}

// applyClusterConfig updates the cluster-wide configuration of an App with one replica. It uses the API, because Patroni
// reads these settings from files only for a new cluster. It may restart PostgreSQL, which is acceptable because updating a
// single replica causes downtime anyway.
func (r Renderer) applyClusterConfig(ctx context.Context, h renderer.Handover) error {
	p := patroniOf(h.App, h.Look, h.Green)
	var is object
	for try := range settleAttempts {
		var err error
		if is, err = p.config(ctx); err == nil {
			break
		}
		if try == settleAttempts-1 {
			return err
		}
		if late := r.wait(ctx, checkInterval); late != nil { // a new cluster has no configuration yet
			return errors.Join(err, late)
		}
	}
	change := patch(is, wanted(h.App), sharedSettings())
	if change == nil {
		return nil
	}
	if err := p.change(ctx, change); err != nil {
		return err
	}
	if change["postgresql"] == nil {
		return nil
	}
	// Poll, because Patroni needs a moment to report a pending restart, and refuses to restart a server that has just become the
	// leader.
	var refused error
	for range settleAttempts {
		s, err := p.status(ctx)
		if err == nil && s.PendingRestart {
			if refused = p.restart(ctx); refused == nil || errors.Is(refused, errSecret) {
				return refused
			}
		}
		if err := r.wait(ctx, checkInterval); err != nil {
			return errors.Join(refused, err)
		}
	}
	return refused
}

const (
	checkInterval = 500 * time.Millisecond
	// settleAttempts limits each polling loop in applyClusterConfig.
	settleAttempts     = 20
	switchoverAttempts = 4
	// leaderAttempts limits the polling for a new leader after a switchover request.
	leaderAttempts = 60
	// returnAttempts limits the polling while the old leader rejoins as a standby. Rejoining took 6 s in tests, and takes longer
	// with pg_rewind.
	returnAttempts = 120
)

// switchover moves the leader role away from the old instance, Blue.
type switchover struct {
	Renderer
	renderer.Handover
	patroni patroni // client for the new instance, Green; use forTarget for the others
}

// look returns the cluster as reported by the first Patroni that responds.
func (s switchover) look(ctx context.Context) (view, patroni, error) {
	return askAny(ctx, s.App, s.Look, append([]renderer.Target{s.Green}, targets(s.Peers, s.Green.Instance)...))
}

// checkFormerLeader returns an error if a former leader still accepts writes. A former leader that doesn't
// respond is no problem: Patroni stops its PostgreSQL before another server can become the leader.
func (s switchover) checkFormerLeader(ctx context.Context) error {
	if !runs(s.Peers, s.Blue.Instance) {
		return nil
	}
	now, err := s.patroni.forTarget(s.Blue).status(ctx)
	if err == nil && now.writer() {
		return fmt.Errorf("%s is not the leader but still accepts writes: see /var/log/patroni.log in the instance", s.Blue.Instance)
	}
	return nil
}

// switchOver asks Patroni for a switchover and waits until all servers follow the new leader.
func (s switchover) switchOver(ctx context.Context) error {
	from, said := s.Blue.Instance, error(nil)
	for try := range switchoverAttempts {
		if try > 0 {
			if err := s.wait(ctx, time.Second<<try); err != nil {
				return s.failedSwitchover(errors.Join(said, err))
			}
		}
		v, _, err := s.look(ctx)
		if err != nil {
			return s.failedSwitchover(errors.Join(said, err))
		}
		leader, err := v.leader()
		switch {
		case err == nil && leader.Name != from:
			return s.awaitFollowers(ctx, leader.Name, 0) // an earlier request succeeded late, or Patroni failed over
		case err != nil:
			said = err
			continue
		}
		candidate, err := s.candidate(ctx, v)
		if errors.Is(err, errManual) {
			return s.failedSwitchover(err)
		}
		if err != nil {
			said = err
			continue
		}
		got, err := s.patroni.forTarget(s.Blue).ask(ctx, "POST", "/switchover", object{"leader": from, "candidate": candidate}, switchoverTimeout)
		switch {
		case errors.Is(err, errSecret):
			return s.failedSwitchover(err)
		case err != nil:
			said = fmt.Errorf("the switchover was not confirmed by Patroni: %w", err)
		case got.status == 200:
		case got.status == 412 || got.status == 503:
			said = fmt.Errorf("switchover from %s to %s refused by Patroni: %s", from, candidate, got.text())
		default:
			return s.failedSwitchover(fmt.Errorf("POST /switchover from %s to %s on the Patroni API of %s: %s", from, candidate, from, got.text()))
		}
		// Check the cluster after every response: Patroni may return 503 and still complete the switchover.
		if now, ok := s.moved(ctx, err == nil && got.status == 412); ok {
			return s.awaitFollowers(ctx, now, leader.Timeline)
		}
	}
	return s.failedSwitchover(said)
}

// moved waits for a new leader and returns its name, or false if the leader doesn't change. notBegun means that Patroni
// refused the switchover, so moved doesn't wait for the old leader to step down.
func (s switchover) moved(ctx context.Context, notBegun bool) (string, bool) {
	for try := range leaderAttempts {
		v, _, err := s.look(ctx)
		if leader, none := v.leader(); err == nil && none == nil {
			if leader.Name != s.Blue.Instance {
				return leader.Name, true
			}
			if notBegun || try >= leaderAttempts/2 {
				return "", false
			}
		}
		if s.wait(ctx, checkInterval) != nil {
			return "", false
		}
	}
	return "", false
}

// failedSwitchover adds the name of the current leader to the error of a failed switchover.
func (s switchover) failedSwitchover(err error) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	state := fmt.Sprintf("the current leader is unknown: run patronictl -c %s list in one of the instances", configDir)
	if v, _, look := s.look(ctx); look == nil {
		switch leader, none := v.leader(); {
		case none != nil:
			state = none.Error()
		case leader.Name == s.Blue.Instance:
			state = leader.Name + " is still the leader"
		default:
			state = leader.Name + " is the leader now"
		}
	}
	if err == nil {
		err = errors.New("the request was accepted, but had no effect")
	}
	return fmt.Errorf("could not switch over from %s: %w; %s", s.Blue.Instance, err, state)
}

// candidate chooses the next leader among the standbys that have caught up, preferring the new instance. In synchronous mode,
// only synchronous standbys are eligible.
func (s switchover) candidate(ctx context.Context, v view) (string, error) {
	config, err := s.patroni.forTarget(s.Blue).config(ctx)
	if err != nil {
		return "", err
	}
	why := []error{errors.New("no standby can become the leader")}
	for _, t := range append([]renderer.Target{s.Green}, targets(s.Peers, s.Green.Instance)...) {
		if t.Instance == s.Blue.Instance {
			continue
		}
		if m, ok := v.member(t.Instance); ok && isEnabled(config["synchronous_mode"]) && !m.synchronous() {
			why = append(why, fmt.Errorf("%s is not a synchronous standby, which Patroni requires", t.Instance))
			continue
		}
		err := s.checkMember(ctx, v, s.patroni.forTarget(t), 0)
		if err == nil {
			err = checkSlots(ctx, s.App, inside{s.Machine, s.Blue.Instance}, []renderer.Target{t}, config)
		}
		if err == nil {
			return t.Instance, nil
		}
		why = append(why, err)
	}
	return "", errors.Join(why...)
}

// isEnabled reports whether a value of Patroni's synchronous_mode enables synchronous replication.
func isEnabled(v any) bool {
	switch v {
	case true, "on", "true", "yes", "quorum":
		return true
	}
	return false
}

// awaitFollowers waits until all running servers report the new leader on a newer timeline, and the old leader has caught up
// as a standby.
func (s switchover) awaitFollowers(ctx context.Context, leader string, before int64) error {
	var err error
	for range returnAttempts {
		if err = s.checkFollowers(ctx, leader, before); err == nil {
			return nil
		}
		if late := s.wait(ctx, checkInterval); late != nil {
			break
		}
	}
	return fmt.Errorf("the switchover from %s to %s is done, but not all servers follow the new leader: %w", s.Blue.Instance, leader, err)
}

func (s switchover) checkFollowers(ctx context.Context, leader string, before int64) error {
	for _, t := range targets(s.Peers, "") {
		p := s.patroni.forTarget(t)
		v, err := p.cluster(ctx)
		if err != nil {
			return err
		}
		now, err := v.leader()
		switch {
		case err != nil:
			return fmt.Errorf("according to %s: %w", t.Instance, err)
		case now.Name != leader:
			return fmt.Errorf("according to %s, the leader is %s", t.Instance, now.Name)
		case now.Timeline <= before:
			return fmt.Errorf("according to %s, the new leader %s is still on the old PostgreSQL timeline %d", t.Instance, now.Name, now.Timeline)
		case t.Instance == leader:
			err = p.checkEndpoint(ctx, "/primary")
		case t.Instance == s.Blue.Instance:
			err = s.checkMember(ctx, v, p, 0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
