package incus

import (
	"context"
	"errors"
	"net/url"
	"time"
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

// answerLimit is how long a member may take to answer. Incus 7.0.2 refuses at once for one that has missed its heartbeats.
const answerLimit = 10 * time.Second

// MemberResponds reports whether the cluster reaches a member. The status of a member in maintenance doesn't tell that.
func (c *Client) MemberResponds(ctx context.Context, name string) bool {
	ctx, stop := context.WithTimeout(ctx, answerLimit)
	defer stop()

	k := call{path: apiPath("cluster", "members", name, "state"), global: true, once: true}
	answers, _ := sharedRead(ctx, c, k, func(ctx context.Context) (bool, error) {
		_, err := c.get(ctx, k, new(struct{}))
		return err == nil || errors.Is(err, ErrForbidden), nil
	})
	return answers
}
