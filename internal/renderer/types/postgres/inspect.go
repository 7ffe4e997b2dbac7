package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file checks a Patroni cluster outside of a rollout, for the plan, `homelabops status` and the monitor. It finds the primary, and then decides for
// each standby whether it is healthy, will recover by itself, or needs a new instance.

// anyLag disables the limit on replication lag. Outside of a rollout, a streaming standby counts as healthy even if it is slow.
const anyLag = math.MaxInt

// Inspect implements renderer.Inspector. It never marks a member as Expendable: two servers can each open a timeline with the same number, even at the same
// position, so a standby that seems to be behind may have writes that the primary lacks.
func (r Renderer) Inspect(ctx context.Context, c renderer.Cluster) renderer.Inspection {
	if !managed(c.App) {
		return renderer.Inspection{}
	}
	p := patroniOf(c.App, c.Prober, renderer.Target{})
	p.via = &cachingTransport{p.via, map[string]cachedResponse{}}

	v, primary, err := r.findPrimary(ctx, c, p)
	if err != nil {
		return renderer.Inspection{Outage: err, WayOut: forceAdvice(c.App)}
	}

	found := renderer.Inspection{Members: map[string]renderer.Member{}}
	for _, peer := range c.Running() {
		if peer.Instance == primary.Name {
			found.Members[peer.Instance] = renderer.Member{Condition: renderer.Healthy, Role: "primary", Leads: true}
		} else {
			found.Members[peer.Instance] = r.inspectStandby(ctx, v, p.forTarget(peer.Target), primary)
		}
	}

	found.Risks, found.Warnings = inspectSlots(ctx, c.App, inside{c.Machine, primary.Name})
	own, _ := p.forMember(primary).status(ctx) // findPrimary has read it
	if config, err := p.forMember(primary).config(ctx); err == nil {
		healthy := slices.DeleteFunc(slices.Collect(maps.Values(found.Members)), func(m renderer.Member) bool { return m.Condition != renderer.Healthy })
		maps.Copy(found.Risks, patroniRisks(c.App, v, config, own, primary.Name, len(healthy) >= c.App.Replicas))
		maps.Copy(found.Risks, serverRisks(ctx, c, inside{c.Machine, primary.Name}, config))
	}
	return found
}

// findPrimary returns the cluster's state as the primary sees it, and the primary, which is the server that leads the cluster and accepts writes. The other
// servers' views can't be trusted: Patroni 4.0.7 keeps reporting its last view of the cluster after it has lost etcd.
func (r Renderer) findPrimary(ctx context.Context, c renderer.Cluster, p patroni) (view, member, error) {
	var causes []string
	for _, peer := range c.Running() {
		own := p.forTarget(peer.Target)
		current, err := own.status(ctx)
		if err == nil && !current.writer() {
			var s standby
			if s, err = readStandby(ctx, p, peer); err == nil {
				err = errors.New(s.String())
			}
		}
		if err != nil {
			causes = append(causes, err.Error())
			continue
		}

		v, err := r.checkServer(ctx, own, anyLag)
		if err == nil {
			leader, _ := v.leader() // checkServer has found one
			return v, leader, nil
		}
		causes = append(causes, err.Error())
	}
	return view{}, member{}, fmt.Errorf("no server is a working primary (%s)", strings.Join(causes, "; "))
}

// inspectStandby determines the condition of the standby that p is connected to. v is the primary's view of the cluster.
func (r Renderer) inspectStandby(ctx context.Context, v view, p patroni, leader member) renderer.Member {
	name := p.target.Instance
	listed, isListed := v.member(name)
	primary, err := p.forMember(leader).status(ctx)
	if err != nil {
		return renderer.Member{Condition: renderer.Failing, Cause: err}
	}
	own, statusErr := p.status(ctx)

	m := renderer.Member{Role: "standby", Progress: own.Xlog.Replayed, Cause: r.checkMember(ctx, v, p, anyLag)}
	if listed.synchronous() {
		m.Role = "sync standby"
	}
	isOnTimeline := statusErr == nil && own.State == "running" && !own.writer() && own.Timeline == primary.Timeline
	if isOnTimeline {
		m.Lag = new(max(primary.Xlog.Location-own.Xlog.Replayed, 0))
	}

	isCloning := strings.HasPrefix(listed.State, "creating replica")
	isCutOff := statusErr == nil && !isListed // the standby's Patroni is running, but can't reach etcd
	switch {
	case m.Cause == nil:
		m.Condition = renderer.Healthy
	case isCutOff, own.Xlog.Paused, v.Paused: // a pause is an operator's decision, which a new instance must not undo
		m.Condition = renderer.Failing
	case isCloning, primary.sendsTo(name):
		m.Condition = renderer.CatchingUp
	default:
		m.Condition = renderer.Broken
	}
	return m
}

// cachingTransport sends each request only once, and replays the result afterwards. The checks of different members make the same requests, and each
// connection costs the Incus server a process.
type cachingTransport struct {
	transport
	replies map[string]cachedResponse
}

type cachedResponse struct {
	answer
	err error
}

func (r *cachingTransport) send(ctx context.Context, t renderer.Target, q request) (answer, error) {
	key := t.Instance + q.path
	known, has := r.replies[key]
	if !has {
		known.answer, known.err = r.transport.send(ctx, t, q)
		r.replies[key] = known
	}
	return known.answer, known.err
}
