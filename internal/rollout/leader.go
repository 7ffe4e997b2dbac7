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

// SwitchoverResult is the result of Switchover: the previous and the current leader. They are equal if the requested member was already the leader.
type SwitchoverResult struct {
	From, To renderer.Peer // From is the zero value after a forced promotion
	Loss     string        // after a forced promotion, says which writes the new leader may lack
}

// Switchover transfers the leader role in a cluster to another member. to is the name of that member's instance or node. If it is empty, any healthy
// member may be chosen. want must describe the deployed configuration, but needs no secrets. Errors are of type *Failure.
func (e *Engine) Switchover(ctx context.Context, want plan.Request, to string) (result SwitchoverResult, err error) {
	const doing = "switch over"
	err = withDeployed(ctx, e, want, nil, doing, checkRestartable, func(ctx context.Context, d deployed) error {
		leader, successors, err := d.successors(ctx, to)
		result = SwitchoverResult{From: leader, To: leader}
		if err != nil {
			return unchanged(nil, d.appName, doing, err)
		}
		if len(successors) == 0 {
			return nil
		}

		d.log(ctx, "switch over from "+leader.Instance, app.StepLogFields())
		err = d.members.HandOverTo(ctx, leader, successors)
		if err == nil {
			result.To, _, err = d.members.Leader(ctx)
		}
		if err != nil {
			advice := fmt.Sprintf("`homelabops status %s` shows the present roles.", d.appName)
			return &Failure{Kind: err, App: d.appName, Doing: doing, Cause: err, Advice: advice}
		}
		return nil
	})
	return result, err
}

// ForcePromotion gives a leader to a cluster that can't elect one, even if that member lacks writes. It changes no leader that works. The arguments and
// errors are those of Switchover.
func (e *Engine) ForcePromotion(ctx context.Context, want plan.Request, to string) (result SwitchoverResult, err error) {
	const doing = "promote a standby"
	err = withDeployed(ctx, e, want, nil, doing, checkPromotable, func(ctx context.Context, d deployed) error {
		if d.members == nil {
			return unchanged(nil, d.appName, doing, errors.New("it has no standbys"))
		}
		d.log(ctx, doing, app.StepLogFields())
		elected, err := d.members.ForceElection(ctx, to)
		if err != nil {
			advice := fmt.Sprintf("`homelabops status %s` shows the present roles.", d.appName)
			return &Failure{Kind: err, App: d.appName, Doing: doing, Cause: err, Advice: advice}
		}
		result = SwitchoverResult{To: elected.Leader, Loss: elected.Loss}
		if elected.WasSet {
			result.From = elected.Leader
		}
		return nil
	})
	return result, err
}

// successors returns the current leader, and the members that match to and are ready to become the leader. If to names the leader itself, it returns
// no members and no error.
func (d deployed) successors(ctx context.Context, to string) (leader renderer.Peer, ready []renderer.Peer, err error) {
	errNoLeader := errors.New("it has no primary. Only a postgres or etcd App with several replicas has one")
	if !d.hasPeers() {
		return leader, nil, errNoLeader
	}
	leader, others, err := d.members.Leader(ctx)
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

	locations := []string{leader.Place()} // where each member runs, for the error message
	var causes []error
	for _, other := range others {
		locations = append(locations, other.Place())
		switch {
		case !isWanted(other.Peer): // skip it
		case other.Unready != nil:
			causes = append(causes, fmt.Errorf("%s is not ready: %w", other.Instance, other.Unready))
		default:
			ready = append(ready, other.Peer)
		}
	}
	for _, name := range d.seen.Unreachable() {
		locations = append(locations, name+" on an offline node")
	}

	switch {
	case len(ready) > 0:
		return leader, ready, nil
	case len(causes) > 0:
		return leader, nil, errors.Join(causes...)
	}
	slices.Sort(locations)
	missing := strings.TrimSuffix("no standby that can be reached on "+to, " on ") // drops " on " if to is empty
	return leader, nil, fmt.Errorf("it has %s. Its members are: %s", missing, strings.Join(locations, ", "))
}
