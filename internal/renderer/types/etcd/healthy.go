package etcd

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Healthy implements renderer.Renderer. A learner is healthy if it has a leader and there is no alarm. It may still be
// copying data: Promote waits for that.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health != nil {
		return a.Health.Probe(ctx, look, t)
	}
	if len(t.Addresses) == 0 {
		return fmt.Errorf("etcd of %s: the instance has no address yet", t.Instance)
	}
	s, err := connect(a, look, nil, []renderer.Peer{{Target: t, Running: true}})
	if err != nil {
		return err
	}
	defer s.close()
	if err := s.nodes[0].healthy(ctx); err != nil {
		return fmt.Errorf("etcd of %s %w", t.Instance, err)
	}
	return nil
}

func (n *node) healthy(ctx context.Context) error {
	found, err := n.ask(ctx)
	if err != nil {
		return err
	}
	if found.leader == 0 {
		return errors.New("has no leader")
	}
	if err := alarmed(found.alarms); err != nil {
		return fmt.Errorf("is unhealthy: %w", err)
	}
	if found.learner {
		return nil
	}
	if err := n.read(ctx); err != nil {
		return err
	}
	members, err := n.list(ctx, false)
	if err != nil {
		return err
	}
	for _, m := range members {
		if m.id == found.member {
			return n.checkAdvertised(m)
		}
	}
	return errors.New("is not in the cluster's list of members")
}

// checkAdvertised returns an error if the member advertises an address that its instance no longer has.
func (n *node) checkAdvertised(m member) error {
	if !at(m.peers, n.Addresses) || len(m.clients) > 0 && !at(m.clients, n.Addresses) {
		return fmt.Errorf("advertises %v and %v, but its address is now %s: apply again to update the cluster", m.peers, m.clients, n.Addresses[0])
	}
	return nil
}

// read returns an error if the member can't serve a linearizable read, which needs a quorum. It sends the same request
// as etcd's /health endpoint. "Permission denied" is not an error, since etcd returns it only after the quorum has
// responded.
func (n *node) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	_, err := n.client.Get(ctx, "health", clientv3.WithKeysOnly())
	if answered := rpctypes.Error(err); err == nil || errors.Is(answered, rpctypes.ErrPermissionDenied) || errors.Is(answered, rpctypes.ErrUserEmpty) {
		return nil
	}
	return fmt.Errorf("could not serve a linearizable read: %w", describeError(ctx, err, queryTimeout))
}
