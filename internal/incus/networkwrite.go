package incus

import (
	"context"
	"errors"
	"net/http"
	"net/url"
)

// CreateNetwork creates a managed network. In a cluster, it first defines a bridge on each member. If that is interrupted, a network with the
// status "Pending" and without configuration remains.
func (c *Client) CreateNetwork(ctx context.Context, name, kind string, config map[string]string) error {
	server, err := c.GetServer(ctx)
	var members []ClusterMember
	if err == nil && server.Environment.ServerClustered && kind == "bridge" {
		members, err = c.GetClusterMembers(ctx)
	}
	if err != nil {
		return err
	}
	define := call{method: http.MethodPost, path: apiPath("networks"), target: true, body: map[string]any{"name": name, "type": kind}}
	for _, member := range members {
		if err := c.UseTarget(member.ServerName).write(ctx, define); err != nil && !errors.Is(err, ErrAlreadyExists) {
			return err
		}
	}
	return c.write(ctx, call{method: http.MethodPost, path: apiPath("networks"), body: map[string]any{"name": name, "type": kind, "config": config}})
}

// PatchNetwork sets configuration keys of a network.
func (c *Client) PatchNetwork(ctx context.Context, name string, config map[string]string) error {
	return c.write(ctx, call{method: http.MethodPatch, path: apiPath("networks", name), body: map[string]any{"config": config}})
}

// DeleteNetwork deletes a network that nothing uses.
func (c *Client) DeleteNetwork(ctx context.Context, name string) error {
	return c.write(ctx, call{method: http.MethodDelete, path: apiPath("networks", name)})
}

// NetworkACL is a set of firewall rules for networks.
type NetworkACL struct {
	Name    string            `json:"name,omitempty"`
	Config  map[string]string `json:"config"`
	Ingress []NetworkACLRule  `json:"ingress"`
	Egress  []NetworkACLRule  `json:"egress"`
}

// NetworkACLRule is a rule of a NetworkACL. Its addresses and ports are lists, separated by commas.
type NetworkACLRule struct {
	Action          string `json:"action"`
	State           string `json:"state"`
	Description     string `json:"description,omitempty"`
	Source          string `json:"source,omitempty"`
	Destination     string `json:"destination,omitempty"`
	Protocol        string `json:"protocol,omitempty"`
	DestinationPort string `json:"destination_port,omitempty"`
}

// GetNetworkACLs lists the ACLs.
func (c *Client) GetNetworkACLs(ctx context.Context) (all []NetworkACL, err error) {
	err = listed(func() error {
		_, err := c.get(ctx, call{path: apiPath("network-acls"), query: url.Values{"recursion": {"1"}}}, &all)
		return err
	})
	return all, err
}

// GetNetworkACL reads an ACL and its ETag.
func (c *Client) GetNetworkACL(ctx context.Context, name string) (*NetworkACL, string, error) {
	var acl NetworkACL
	etag, err := c.get(ctx, call{path: apiPath("network-acls", name)}, &acl)
	if err != nil {
		return nil, "", err
	}
	return &acl, etag, nil
}

// CreateNetworkACL creates an ACL.
func (c *Client) CreateNetworkACL(ctx context.Context, acl NetworkACL) error {
	return c.write(ctx, call{method: http.MethodPost, path: apiPath("network-acls"), body: acl})
}

// UpdateNetworkACL replaces the rules of an ACL. It returns ErrPrecondition if the ACL has changed since it was read.
func (c *Client) UpdateNetworkACL(ctx context.Context, acl NetworkACL, etag string) error {
	return c.write(ctx, call{method: http.MethodPut, path: apiPath("network-acls", acl.Name), body: acl, etag: etag})
}

// DeleteNetworkACL deletes an ACL that no network uses.
func (c *Client) DeleteNetworkACL(ctx context.Context, name string) error {
	return c.write(ctx, call{method: http.MethodDelete, path: apiPath("network-acls", name)})
}
