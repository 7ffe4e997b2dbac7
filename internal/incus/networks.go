package incus

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"
)

// GetNetworks lists the networks of the server, including unmanaged ones. Incus 7.0 reads all networks and instances again for each network,
// so this takes seconds on a server with many bridges. Prefer GetNetworkNames.
func (c *Client) GetNetworks(ctx context.Context) ([]Network, error) {
	var networks []Network
	err := listed(func() error {
		_, err := c.get(ctx, call{path: apiPath("networks"), query: url.Values{"recursion": {"1"}}, shared: true}, &networks)
		return err
	})
	return networks, err
}

// GetNetworkNames lists the names of the networks and interfaces of the server. Concurrent callers share the result, see sharedList.
func (c *Client) GetNetworkNames(ctx context.Context) ([]string, error) {
	return c.names(ctx, call{path: apiPath("networks")})
}

// names returns the names in a list of URLs.
func (c *Client) names(ctx context.Context, k call) ([]string, error) {
	all, err := sharedList[string](ctx, c, k)
	for n, link := range all {
		parsed, err := url.Parse(link)
		if err != nil {
			return nil, err
		}
		all[n] = path.Base(parsed.Path)
	}
	return all, err
}

// GetNetwork reads a network. Concurrent callers share the request, see sharedRead.
func (c *Client) GetNetwork(ctx context.Context, name string) (*Network, error) {
	k := call{path: apiPath("networks", name)}
	network, err := sharedRead(ctx, c, k, func(ctx context.Context) (network Network, err error) {
		_, err = c.get(ctx, k, &network)
		return network, err
	})
	if err != nil {
		return nil, err
	}

	network.Config = maps.Clone(network.Config)
	return &network, nil
}

// GetNetworkOnMember reads a network with the keys that only the member of UseTarget has, and the names of the interfaces in its bridge there.
func (c *Client) GetNetworkOnMember(ctx context.Context, name string) (*Network, []string, error) {
	var network Network
	if _, err := c.get(ctx, call{path: apiPath("networks", name), target: true}, &network); err != nil {
		return nil, nil, err
	}

	var state struct {
		Bridge struct {
			Ports []string `json:"upper_devices"`
		} `json:"bridge"`
	}
	_, err := c.get(ctx, call{path: apiPath("networks", name, "state"), target: true}, &state)
	return &network, state.Bridge.Ports, err
}

// CheckNetworkInterface returns ErrNotFound if the host has no interface or network with this name. Unlike GetNetwork, it also finds veth
// interfaces.
func (c *Client) CheckNetworkInterface(ctx context.Context, name string) error {
	var state struct{}
	_, err := c.get(ctx, call{path: apiPath("networks", name, "state")}, &state)
	return err
}

type forwardPut struct {
	Description string               `json:"description"`
	Config      map[string]string    `json:"config"`
	Ports       []NetworkForwardPort `json:"ports"`
}

func (f NetworkForward) put() forwardPut {
	put := forwardPut{Description: f.Description, Config: f.Config, Ports: f.Ports}
	if put.Config == nil {
		put.Config = map[string]string{} // not null, since the server adds existing keys to this map
	}
	return put
}

// GetNetworkForwards lists the forwards of a network. Concurrent callers share the result, see sharedList.
func (c *Client) GetNetworkForwards(ctx context.Context, network string) ([]NetworkForward, error) {
	return sharedList[NetworkForward](ctx, c, call{path: apiPath("networks", network, "forwards"), query: url.Values{"recursion": {"1"}}})
}

// GetNetworkForward returns the forward with the given listen address, and the forward's ETag.
func (c *Client) GetNetworkForward(ctx context.Context, network, listen string) (*NetworkForward, string, error) {
	var forward NetworkForward
	etag, err := c.get(ctx, call{path: apiPath("networks", network, "forwards", listen)}, &forward)
	if err != nil {
		return nil, "", err
	}
	return &forward, etag, nil
}

// CreateNetworkForward creates a forward, or returns ErrAlreadyExists if the listen address is taken. On a bridge network in a
// cluster, the forward exists only on the member selected with UseTarget.
func (c *Client) CreateNetworkForward(ctx context.Context, network string, forward NetworkForward) error {
	body := struct {
		ListenAddress string `json:"listen_address"`
		forwardPut
	}{forward.ListenAddress, forward.put()}
	return c.writeForward(ctx, call{method: http.MethodPost, path: apiPath("networks", network, "forwards"), body: body, target: true})
}

// PatchNetworkForward replaces a forward's description and sets the given config keys. If forward.Ports is not nil, it also
// replaces all ports. Incus 6.0 ignores ETags for forwards, so omit config keys that other clients may change, and leave
// Ports nil if other clients may change the ports.
func (c *Client) PatchNetworkForward(ctx context.Context, network, listen string, forward NetworkForward) error {
	return c.writeForward(ctx, call{method: http.MethodPatch, path: apiPath("networks", network, "forwards", listen), body: forward.put(), target: true})
}

// DeleteNetworkForward deletes a forward.
func (c *Client) DeleteNetworkForward(ctx context.Context, network, listen string) error {
	return c.writeForward(ctx, call{method: http.MethodDelete, path: apiPath("networks", network, "forwards", listen), target: true})
}

// writeForward serializes this process's changes to forwards, because Incus 6.0.4 reapplies all of a network's forwards on each
// change, without a lock. A race with another process is still possible, and has one of two effects:
//   - The change is stored, but takes effect only with the next change to the network's forwards.
//   - The change fails because both requests delete the same firewall rules. writeForward then retries.
func (c *Client) writeForward(ctx context.Context, k call) error {
	if err := c.link.forwards.Acquire(ctx, 1); err != nil {
		return &Error{Method: k.method, Path: c.location(k), Message: context.Cause(ctx).Error(), Err: ctx.Err()}
	}
	defer c.link.forwards.Release(1)
	for try := 1; ; try++ {
		err := c.write(ctx, k)
		if err == nil || try == forwardTries || !strings.Contains(err.Error(), "clearing nftables forward rules") {
			return err
		}
		select {
		case <-time.After(forwardPause):
		case <-ctx.Done():
			return err
		}
	}
}

// Retry settings for writeForward.
const (
	forwardTries = 5
	forwardPause = 300 * time.Millisecond
)
