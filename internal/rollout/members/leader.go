package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Follower is a member of the cluster that is not the leader.
type Follower struct {
	renderer.Peer
	Unready error // why the member can't become the leader now; nil if it can
}

// Leader returns the leader and the other members. The leader is the zero value if the App type has no such role.
func (m *Cluster) Leader(ctx context.Context) (leader renderer.Peer, others []Follower, err error) {
	inspector, isInspector := m.Type.(renderer.Inspector)
	if !isInspector {
		return leader, nil, nil
	}
	c, err := m.Read(ctx, noReplica, noInstance)
	if err != nil {
		return leader, nil, err
	}

	found := inspector.Inspect(ctx, c)
	if found.Outage != nil {
		return leader, nil, errors.Join(found.Outage, errors.New(cmp.Or(found.WayOut, "Repair the cluster first")))
	}
	for _, p := range c.Peers {
		switch member := found.Members[p.Instance]; {
		case member.Leads:
			leader = p
		case member.Condition == renderer.Healthy:
			others = append(others, Follower{Peer: p})
		default:
			others = append(others, Follower{p, cmp.Or(member.Cause, errors.New("it is not running"))})
		}
	}
	return leader, others, nil
}

// LeaderLast sorts replica keys into the order in which the App type wants them updated, which puts the leader last.
func (m *Cluster) LeaderLast(ctx context.Context, keys []string) ([]string, error) {
	c, err := m.Read(ctx, keys[0], noInstance)
	if err != nil {
		return nil, err
	}
	sorted, err := m.Type.Order(ctx, c, keys)
	if err != nil {
		return nil, err
	}

	if !slices.Equal(slices.Sorted(slices.Values(sorted)), slices.Sorted(slices.Values(keys))) {
		return nil, fmt.Errorf("the App type %s can't sort replicas %v: it returned %v. This is a bug in the provider, please report it",
			m.Want.App.Type, keys, sorted)
	}
	return sorted, nil
}

// HandOverTo makes the App type transfer the leadership to one of the successors, preferably the first. successors must not be empty.
func (m *Cluster) HandOverTo(ctx context.Context, leader renderer.Peer, successors []renderer.Peer) error {
	first := successors[0]
	return m.Type.Promote(ctx, renderer.Handover{
		Blue: leader.Target, Green: first.Target, // the leadership moves from Blue to Green
		App: m.Want.AppOf(leader.Replica), Replica: first.Replica, Generation: first.Generation,
		Peers: append([]renderer.Peer{leader}, successors...), Machine: m.Instances, Look: m.Prober,
	})
}
