package etcd

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// compareData returns an error unless all members have the same keys and values. etcd itself doesn't check that by default, and members that differ keep
// serving. It retries, because a member may not have reached the revision yet, or may be compacting.
func compareData(ctx context.Context, c renderer.Cluster) error {
	s, err := connect(c.App, c.Prober, c.Machine, c.Peers)
	if err != nil {
		return err
	}
	defer s.close()

	return s.until(ctx, joinTimeout, func(ctx context.Context, _ view) (bool, error) {
		var first *etcdserverpb.HashKVResponse
		for _, n := range s.nodes {
			got, err := n.hash(ctx, first.GetHeader().GetRevision()) // 0 for the first member, which means its latest revision
			switch {
			case err != nil:
				return false, err
			case first == nil:
				first = got
			case got.GetHash() != first.GetHash():
				return false, fmt.Errorf("%s and %s have different data at revision %d", s.nodes[0].Instance, n.Instance, first.GetHeader().GetRevision())
			}
		}
		return true, nil
	})
}

func (n *node) hash(ctx context.Context, revision int64) (*etcdserverpb.HashKVResponse, error) {
	if n.client == nil {
		return nil, fmt.Errorf("%s is not running", n.Instance)
	}
	got, err := etcdserverpb.NewMaintenanceClient(n.client.ActiveConnection()).HashKV(ctx, &etcdserverpb.HashKVRequest{Revision: revision})
	if err != nil {
		return nil, fmt.Errorf("could not get the hash of the data of %s: %w", n.Instance, err)
	}
	return got, nil
}
