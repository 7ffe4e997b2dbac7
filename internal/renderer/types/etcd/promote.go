package etcd

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// syncTimeout is how long a learner may take to copy all data from the leader.
const syncTimeout = 100 * time.Second

// Promote implements renderer.Renderer. It makes the candidate a voter. If the old instance is the leader, Promote also
// transfers the leadership to the candidate.
func (Renderer) Promote(ctx context.Context, h renderer.Handover) error {
	s, err := connect(h.App, h.Look, h.Machine, h.Peers)
	if err != nil {
		return err
	}
	defer s.close()
	err = s.until(ctx, syncTimeout, func(ctx context.Context, v view) (bool, error) { return s.promote(ctx, v, h) })
	if err != nil {
		return fmt.Errorf("could not make %s a voter of etcd App %s: %w", h.Green.Instance, h.App.Name, err)
	}
	return nil
}

func (s *session) promote(ctx context.Context, v view, h renderer.Handover) (bool, error) {
	green := v.find(h.Green.Instance)
	if v.leader == 0 {
		return false, fmt.Errorf("the cluster has no leader: %s", v.summary())
	}
	if green == nil {
		return false, final{fmt.Errorf("the instance is not a member of the cluster (%s)", v.summary())}
	}
	if green.learner {
		if err := v.toleratesVote(*green); err != nil {
			return false, err
		}
		return false, s.changeMembers(ctx, v, "promote", func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.MemberPromote(ctx, green.id)
			return err
		})
	}
	if why := v.unhealthy(*green); why != "" {
		return false, fmt.Errorf("%s is a voter but %s", h.Green.Instance, why)
	}
	if blue := v.find(h.Blue.Instance); blue != nil && blue.id == v.leader {
		return false, s.moveLeader(ctx, v, *blue, *green)
	}
	return true, nil
}

// moveLeader transfers the leadership to another member. Only the leader can do that.
func (s *session) moveLeader(ctx context.Context, v view, from, to member) error {
	var leader *clientv3.Client
	for _, n := range s.nodes {
		if from.of != nil && n.Instance == from.of.Instance {
			leader = n.client
		}
	}
	if leader == nil {
		return fmt.Errorf("could not reach the leader %s to transfer the leadership: %s", from.label(), v.summary())
	}
	return change(ctx, fmt.Sprintf("transfer the leadership from %s to %s", from.label(), to.label()), func(ctx context.Context) error {
		_, err := leader.MoveLeader(ctx, to.id)
		return err
	})
}
