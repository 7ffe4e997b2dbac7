package incus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
)

// PortForward connects to a TCP port in a running instance through the server, so the client needs no network access to
// the instance. An empty address means the instance's loopback address. It returns ErrUnsupported with Incus 6.0, and
// ErrPortClosed if nothing listens on the port. ctx only limits the time to connect.
//
// The API extension instance_port_forward upgrades a POST request to a raw connection.
func (c *Client) PortForward(ctx context.Context, instance string, address string, port int) (net.Conn, error) {
	if err := c.require(ctx, "instance_port_forward", "a connection to a port of an instance"); err != nil {
		return nil, err
	}
	k := call{method: http.MethodPost, path: apiPath("instances", instance, "port-forward"), body: map[string]any{"address": address, "port": port}}
	tunnel, cut, err := c.upgrade(ctx, k, "tcp")
	if err != nil {
		return nil, err
	}
	return forwarded(tunnel, cut, within{instance, fmt.Sprintf("port %d", port)}), nil
}

// upgrade performs an HTTP upgrade to the given protocol. It returns the raw connection and a function that closes it. ctx limits
// only the time to connect.
func (c *Client) upgrade(ctx context.Context, k call, protocol string) (tunnel io.ReadWriteCloser, cut context.CancelFunc, err error) {
	location := c.location(k)
	var body io.Reader
	if k.body != nil {
		text, err := json.Marshal(k.body)
		if err != nil {
			return nil, nil, fmt.Errorf("incus: %s %s: %w", k.method, location, err)
		}
		body = bytes.NewReader(text)
	}
	living, cut := context.WithCancel(context.WithoutCancel(ctx))
	unhook := context.AfterFunc(ctx, cut)
	req, err := http.NewRequestWithContext(living, k.method, c.link.endpoint.base+location, body)
	if err != nil {
		cut()
		return nil, nil, fmt.Errorf("incus: %s %s: %w", k.method, location, err)
	}
	c.authorize(req.Header)
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", protocol)

	resp, err := c.link.http.Do(req)
	made := unhook()
	if err != nil {
		cut()
		fail := lost(ctx, call{method: http.MethodGet, path: k.path}, location, err) // safe to repeat, like a GET
		fail.Method = k.method
		return nil, nil, fail
	}
	tunnel, ok := resp.Body.(io.ReadWriteCloser)
	if !made || resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		defer cut()
		defer resp.Body.Close()
		if !made {
			return nil, nil, &Error{Method: k.method, Path: location, Message: context.Cause(ctx).Error(), Err: ctx.Err()}
		}
		return nil, nil, upgradeFailure(resp, k, location)
	}
	return tunnel, cut, nil
}

// upgradeFailure converts the response to a rejected upgrade request into an error.
func upgradeFailure(resp *http.Response, k call, location string) error {
	content, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return &Error{Kind: ErrUnreachable, Method: k.method, Path: location, Status: resp.StatusCode, Message: err.Error(), Err: err}
	}
	asked := k
	asked.method = http.MethodGet // treat it as a read, since connecting has no side effects
	_, fail := readEnvelope(&answer{code: resp.StatusCode, header: resp.Header, raw: content}, asked, location, nil)
	var failed *Error
	if !errors.As(fail, &failed) {
		return &Error{Method: k.method, Path: location, Status: resp.StatusCode, Message: "the server did not open the connection"}
	}
	failed.Method = k.method
	if strings.Contains(failed.Message, "port forward connection") {
		failed.Kind = ErrPortClosed
	}
	return failed
}

// forwarded wraps an upgraded connection in a net.Conn that supports deadlines.
func forwarded(tunnel io.ReadWriteCloser, cut context.CancelFunc, remote net.Addr) net.Conn {
	p := newPiped(remote, func() { _ = tunnel.Close(); cut() })
	p.carry(func() {
		_, _ = io.Copy(tunnel, p.drain)
		_ = p.drain.Close() // the other side accepts no more data, but may still send some
	})
	p.carry(func() {
		_, err := io.Copy(p.feed, tunnel)
		p.end(err)
	})
	return p
}
