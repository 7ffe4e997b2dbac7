package incus

import (
	"context"
	"net/url"
)

// GetClusterMembers lists the members of the cluster. Concurrent callers share the result, see sharedList. It returns ErrInvalid if
// the server is not clustered.
func (c *Client) GetClusterMembers(ctx context.Context) ([]ClusterMember, error) {
	return sharedList[ClusterMember](ctx, c, call{path: apiPath("cluster", "members"), query: url.Values{"recursion": {"1"}}, global: true, leader: true})
}

// GetClusterMember reads a member of the cluster.
func (c *Client) GetClusterMember(ctx context.Context, name string) (*ClusterMember, error) {
	var member ClusterMember
	if _, err := c.get(ctx, call{path: apiPath("cluster", "members", name), global: true}, &member); err != nil {
		return nil, err
	}
	return &member, nil
}
