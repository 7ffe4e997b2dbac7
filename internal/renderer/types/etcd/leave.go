package etcd

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// leaveTimeout is how long Leave keeps trying, which includes waiting until the member can be removed safely.
const leaveTimeout = 30 * time.Second

// Leave implements renderer.Clustered.
func (Renderer) Leave(ctx context.Context, c renderer.Cluster) error {
	if c.Forming || alone(c) {
		return nil
	}
	s, err := connect(c.App, c.Prober, c.Machine, c.Peers)
	if err != nil {
		return err
	}
	defer s.close()
	err = s.until(ctx, leaveTimeout, func(ctx context.Context, v view) (bool, error) {
		m := v.find(c.Self.Instance)
		if n := slices.IndexFunc(v.members, func(m member) bool { return m.name == c.Self.Instance }); m == nil && n >= 0 {
			m = &v.members[n] // the instance was deleted
		}
		if m == nil {
			m = v.unstarted(c.Self)
		}
		if m == nil && v.leader == 0 {
			return false, fmt.Errorf("the cluster has no leader, so it can't confirm that the instance is no longer a member: %s", v.summary())
		}
		if m == nil {
			return true, nil
		}
		return false, s.remove(ctx, v, *m)
	})
	if err != nil {
		return fmt.Errorf("could not remove %s from etcd App %s: %w", c.Self.Instance, c.App.Name, err)
	}
	return nil
}

// alone reports whether c.Self is the App's last instance, in which case deleting it also deletes the cluster.
func alone(c renderer.Cluster) bool {
	for _, p := range c.Peers {
		if p.Instance != c.Self.Instance {
			return false
		}
	}
	return true
}

// unstarted returns the learner that has never started, or nil if there is none or self is already promoted. The learner has
// no name yet. It is assumed to belong to self, because etcd allows only one learner at a time.
func (v view) unstarted(self renderer.Peer) *member {
	if self.Active {
		return nil
	}
	for n, m := range v.members {
		if m.learner && m.name == "" && m.of == nil {
			return &v.members[n]
		}
	}
	return nil
}

// remove removes a member. If the member is the leader, remove only transfers the leadership, and the next call removes
// the member.
func (s *session) remove(ctx context.Context, v view, m member) error {
	if err := v.toleratesLoss(m); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsafe, err)
	}
	if m.id == v.leader {
		next := v.nextLeader(m)
		if next == nil {
			return fmt.Errorf("%s is the leader, and no other voter can become the leader: %s", m.label(), v.summary())
		}
		return s.moveLeader(ctx, v, m, *next)
	}
	return s.changeMembers(ctx, v, "remove member "+m.label(), func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberRemove(ctx, m.id)
		return err
	})
}

// nextLeader returns a healthy voter that can replace the given leader, or nil. It prefers promoted instances, then the most
// recent log.
func (v view) nextLeader(of member) *member {
	var best *member
	for n, m := range v.members {
		if m.id == of.id || m.learner || v.unhealthy(m) != "" {
			continue
		}
		if best == nil || m.of.Active && !best.of.Active || m.of.Active == best.of.Active && m.of.answer.applied > best.of.answer.applied {
			best = &v.members[n]
		}
	}
	return best
}
