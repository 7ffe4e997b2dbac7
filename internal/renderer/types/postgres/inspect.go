package postgres

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// anyLag turns off the limit on the lag. Between two applies, a standby that streams is healthy even if it is slow.
const anyLag = math.MaxInt

// Inspect implements renderer.Inspector.
func (r Renderer) Inspect(ctx context.Context, c renderer.Cluster) renderer.Inspection {
	if !managed(c.App) {
		return renderer.Inspection{}
	}
	found := renderer.Inspection{Members: map[string]renderer.Member{}}

	v, p, err := askAny(ctx, c.App, c.Look, targets(c.Peers, ""))
	if err != nil {
		found.Outage = err
		return found
	}
	p.via = &remembering{p.via, map[string]answer{}}

	primary, err := r.checkPrimary(ctx, c, v, p)
	if err != nil {
		found.Outage = err
		return found
	}

	for _, peer := range c.Running() {
		if peer.Instance == primary.Name {
			found.Members[peer.Instance] = renderer.Member{Condition: renderer.Healthy, Role: "primary"}
		} else {
			found.Members[peer.Instance] = r.inspectStandby(ctx, v, p.forTarget(peer.Target), primary)
		}
	}
	found.Risks, found.Warnings = inspectSlots(ctx, c.App, inside{c.Machine, primary.Name})
	return found
}

// checkPrimary returns the leader, or an error unless it is a running instance of the App that accepts writes.
func (r Renderer) checkPrimary(ctx context.Context, c renderer.Cluster, v view, p patroni) (member, error) {
	leader, err := v.leader()
	if err != nil {
		return leader, err
	}

	running := c.Running()
	at := slices.IndexFunc(running, func(peer renderer.Peer) bool { return peer.Instance == leader.Name })
	if at < 0 {
		return leader, fmt.Errorf("the leader %s is not among the App's running instances", leader.Name)
	}
	return leader, r.checkMember(ctx, v, p.forTarget(running[at].Target), anyLag)
}

func (r Renderer) inspectStandby(ctx context.Context, v view, p patroni, leader member) renderer.Member {
	name := p.target.Instance
	listed, isListed := v.member(name)
	primary, err := p.forMember(leader).status(ctx)
	if err != nil {
		return renderer.Member{Condition: renderer.Failing, Cause: err}
	}
	own, silence := p.status(ctx)

	m := renderer.Member{Role: "standby", Progress: own.Xlog.Replayed, Cause: r.checkMember(ctx, v, p, anyLag)}
	if listed.synchronous() {
		m.Role = "sync standby"
	}
	isOnTimeline := silence == nil && own.State == "running" && !own.writer() && own.Timeline == primary.Timeline
	if isOnTimeline {
		m.Lag = new(max(primary.Xlog.Location-own.Xlog.Replayed, 0))
		m.Expendable = max(own.Xlog.Received, own.Xlog.Replayed) <= primary.Xlog.Location
	}

	isCloning := strings.HasPrefix(listed.State, "creating replica")
	isCutOff := silence == nil && !isListed // its Patroni runs, but doesn't reach etcd
	switch {
	case m.Cause == nil:
		m.Condition = renderer.Healthy
	case isCutOff, own.Xlog.Paused, v.Paused: // an operator has paused it on purpose
		m.Condition = renderer.Failing
	case isCloning, primary.sendsTo(name):
		m.Condition = renderer.CatchingUp
	default:
		m.Condition = renderer.Broken
	}
	return m
}

// remembering is a transport that sends each request only once. The checks of the members overlap, and each connection costs the server a process.
type remembering struct {
	transport
	answers map[string]answer
}

func (r *remembering) send(ctx context.Context, t renderer.Target, q request) (answer, error) {
	key := t.Instance + q.path
	if known, has := r.answers[key]; has {
		return known, nil
	}

	got, err := r.transport.send(ctx, t, q)
	if err == nil {
		r.answers[key] = got
	}
	return got, err
}
