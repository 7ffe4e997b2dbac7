package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Switched is the result of Switchover. From and To are the same if the leader already was on the wanted node.
type Switched struct {
	From, To renderer.Peer
}

// Switchover moves the leader's role in a cluster to another member. to is the name of that member or of its node; if it is empty, any healthy
// member will do. want is as for Restart. Errors are of type *Failure.
func (e *Engine) Switchover(ctx context.Context, want plan.Request, to string) (result Switched, err error) {
	const doing = "switch over"
	err = e.withDeployed(ctx, want, doing, func(ctx context.Context, r *run) error {
		leader, successors, err := r.successors(ctx, to)
		result = Switched{From: leader, To: leader}
		if err != nil {
			return unchanged(nil, r.name, doing, err)
		}
		if len(successors) == 0 {
			return nil
		}

		r.log(ctx, "switch over from "+leader.Instance, app.IsStep())
		err = r.members.HandOverTo(ctx, leader, successors)
		if err == nil {
			result.To, _, err = r.members.Leader(ctx)
		}
		if err != nil {
			advice := fmt.Sprintf("`homelabops status %s` shows the present roles.", r.name)
			return &Failure{Kind: err, App: r.name, Doing: doing, Cause: err, Advice: advice}
		}
		return nil
	})
	return result, err
}

// successors returns the leader, and the members that may take its role. There are none if the leader itself is wanted.
func (r *run) successors(ctx context.Context, to string) (leader renderer.Peer, ready []renderer.Peer, err error) {
	errNoLeader := errors.New("it has no primary. Only a postgres or etcd App with several replicas has one")
	if !r.hasPeers() {
		return leader, nil, errNoLeader
	}
	leader, others, err := r.members.Leader(ctx)
	if err != nil {
		return leader, nil, err
	}
	if leader.Instance == "" {
		return leader, nil, errNoLeader
	}

	isWanted := func(p renderer.Peer) bool { return to == "" || to == p.Node || to == p.Instance }
	if to != "" && isWanted(leader) {
		return leader, nil, nil
	}

	places := []string{leader.Place()}
	var causes []error
	for _, other := range others {
		places = append(places, other.Place())
		switch {
		case !isWanted(other.Peer):
		case other.Unready != nil:
			causes = append(causes, fmt.Errorf("%s is not ready: %w", other.Instance, other.Unready))
		default:
			ready = append(ready, other.Peer)
		}
	}
	for _, name := range r.seen.Unreachable() {
		places = append(places, name+" on an offline node")
	}

	switch {
	case len(ready) > 0:
		return leader, ready, nil
	case len(causes) > 0:
		return leader, nil, errors.Join(causes...)
	}
	slices.Sort(places)
	wanted := strings.TrimSuffix("no standby that can be reached on "+to, " on ")
	return leader, nil, fmt.Errorf("it has %s. Its members are: %s", wanted, strings.Join(places, ", "))
}
