package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Healthy implements renderer.Renderer.
func (r Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health != nil {
		return a.Health.Probe(ctx, look, t)
	}
	if a.Alone {
		return look.Exec(ctx, t, aloneHealth(a))
	}
	if !managed(a) {
		return look.Exec(ctx, t, singleHealth(a))
	}
	_, err := r.checkServer(ctx, patroniOf(a, look, t), a.Params.Int("max_lag"))
	return err
}

// checkServer returns an error unless the server is a working primary or a standby that has caught up. It also returns the
// cluster as the server's Patroni reports it.
func (r Renderer) checkServer(ctx context.Context, p patroni, maxLag int) (view, error) {
	v, err := p.cluster(ctx)
	if err != nil {
		return v, err
	}
	return v, r.checkMember(ctx, v, p, maxLag)
}

func (r Renderer) checkMember(ctx context.Context, v view, p patroni, maxLag int) error {
	name := p.target.Instance
	leader, err := v.leader()
	if err != nil {
		return r.explain(ctx, p, err)
	}
	m, ok := v.member(name)
	switch {
	case !ok:
		return r.explain(ctx, p, fmt.Errorf("%s has not joined the cluster yet: %s", name, v))
	case !slices.Contains(p.target.Addresses, m.Host):
		return fmt.Errorf("%s advertises the address %s, but its addresses are %v", name, m.Host, p.target.Addresses)
	case leader.Name == name && m.State != "running":
		return fmt.Errorf("%s is the leader, but its state is %q", name, m.State)
	case leader.Name == name:
		return p.checkEndpoint(ctx, "/primary")
	}
	if err := m.follows(leader); err != nil {
		return err
	}
	if err := r.checkLag(ctx, p, leader, int64(maxLag)); err != nil {
		return err
	}
	return p.checkEndpoint(ctx, fmt.Sprintf("/replica?lag=%d", maxLag))
}

// explain annotates err with PostgreSQL's current state, such as "starting".
func (r Renderer) explain(ctx context.Context, p patroni, err error) error {
	s, silent := p.status(ctx)
	if silent != nil || s.State == "" {
		return err
	}
	return fmt.Errorf("%w; the state of PostgreSQL in %s is %q", err, p.target.Instance, s.State)
}

const (
	// lagAttempts is the maximum number of checks before a standby counts as too far behind.
	lagAttempts = 5
	lagInterval = 100 * time.Millisecond
)

// checkLag returns an error if a standby is too far behind the primary. It reads the primary's WAL position, then waits for
// the standby to reach it. The lag that Patroni reports is unreliable, since it compares positions read at different times.
func (r Renderer) checkLag(ctx context.Context, p patroni, leader member, maxLag int64) error {
	name := p.target.Instance
	writer, err := p.forMember(leader).status(ctx)
	switch {
	case err != nil:
		return err
	case !writer.writer():
		return fmt.Errorf("%s is the leader, but does not accept writes: PostgreSQL has the state %q and the role %q", leader.Name, writer.State, writer.Role)
	}
	if err := writer.streamsTo(name); err != nil {
		return err
	}
	var behind int64
	for try := range lagAttempts {
		if try > 0 {
			if err := r.wait(ctx, lagInterval); err != nil {
				return err
			}
		}
		s, err := p.status(ctx)
		switch {
		case err != nil:
			return err
		case s.State != "running" || s.writer():
			return fmt.Errorf("%s is not a running standby: PostgreSQL has the state %q and the role %q", name, s.State, s.Role)
		case s.Xlog.Paused:
			return fmt.Errorf("WAL replay in %s is paused: resume it with SELECT pg_wal_replay_resume()", name)
		}
		if behind = writer.Xlog.Location - s.Xlog.Replayed; behind <= maxLag {
			return nil
		}
	}
	return fmt.Errorf("%s is %d bytes behind the leader %s, more than the maximum of %d", name, behind, leader.Name, maxLag)
}

var errNoResponse = errors.New("no response from Patroni in any instance of the App")

// askAny asks each target's Patroni for the cluster state. It returns the first response and the client that received it.
func askAny(ctx context.Context, a renderer.App, look renderer.Dialer, targets []renderer.Target) (view, patroni, error) {
	fail := []error{errNoResponse}
	for _, t := range targets {
		p := patroniOf(a, look, t)
		v, err := p.cluster(ctx)
		if err == nil {
			return v, p, nil
		}
		fail = append(fail, err)
	}
	return view{}, patroni{}, errors.Join(fail...)
}

// targets returns the running peers that have an address, except the instance named by the second argument.
func targets(peers []renderer.Peer, without string) []renderer.Target {
	var all []renderer.Target
	for _, p := range peers {
		if p.Running && len(p.Addresses) > 0 && p.Instance != without {
			all = append(all, p.Target)
		}
	}
	return all
}
