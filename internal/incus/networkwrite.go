package incus

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
)

// CreateNetwork creates a managed network. In a cluster, Incus requires a bridge to be defined on each member first. If CreateNetwork is interrupted
// during that, it leaves a network with the status "Pending" and no configuration.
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

// GetNetworkACLNames lists the names of the ACLs. Listing them with their rules would be as slow as GetNetworks.
func (c *Client) GetNetworkACLNames(ctx context.Context) ([]string, error) {
	return c.names(ctx, call{path: apiPath("network-acls")})
}

// GetNetworkACL reads an ACL and its ETag. Concurrent callers share the request, see sharedRead.
func (c *Client) GetNetworkACL(ctx context.Context, name string) (*NetworkACL, string, error) {
	type answer struct {
		acl  NetworkACL
		etag string
	}
	k := call{path: apiPath("network-acls", name)}
	got, err := sharedRead(ctx, c, k, func(ctx context.Context) (got answer, err error) {
		got.etag, err = c.get(ctx, k, &got.acl)
		return got, err
	})
	if err != nil {
		return nil, "", err
	}

	acl := NetworkACL{Name: got.acl.Name, Config: maps.Clone(got.acl.Config), Ingress: slices.Clone(got.acl.Ingress), Egress: slices.Clone(got.acl.Egress)}
	return &acl, got.etag, nil
}

// CreateNetworkACL creates an ACL.
func (c *Client) CreateNetworkACL(ctx context.Context, acl NetworkACL) error {
	return c.write(ctx, call{method: http.MethodPost, path: apiPath("network-acls"), body: acl})
}

// UpdateNetworkACL replaces the rules of an ACL. It returns ErrPrecondition if the ACL has changed since it was read.
func (c *Client) UpdateNetworkACL(ctx context.Context, acl NetworkACL, etag string) error {
	return c.write(ctx, call{method: http.MethodPut, path: apiPath("network-acls", acl.Name), body: acl, etag: etag})
}

// DeleteNetworkACL deletes an ACL, or returns ErrInUse if a network uses it.
func (c *Client) DeleteNetworkACL(ctx context.Context, name string) error {
	return c.write(ctx, call{method: http.MethodDelete, path: apiPath("network-acls", name)})
}
