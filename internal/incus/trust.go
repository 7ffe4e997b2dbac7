package incus

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
)

// trustToken is a decoded token from `incus config trust add`, which prints it as base64-encoded JSON.
type trustToken struct {
	ClientName  string `json:"client_name"`
	Fingerprint string `json:"fingerprint"` // fingerprint of the server's certificate
	Secret      string `json:"secret"`
}

// parseTrustToken parses a token. Its errors don't contain the token.
func parseTrustToken(text string) (trustToken, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return trustToken{}, errors.New("the trust token is not valid base64. Use only the last line of the output of `incus config trust add`")
	}
	var token trustToken
	if err := json.Unmarshal(raw, &token); err != nil || token.Secret == "" {
		return trustToken{}, errors.New("the trust token is not a valid Incus token. Use the last line of the output of `incus config trust add`")
	}
	return token, nil
}

// trust caches the fact that the server trusts the client.
type trust struct {
	done *atomic.Bool
	turn chan struct{} // semaphore that allows one check at a time
}

func newTrust() trust {
	turn := make(chan struct{}, 1)
	turn <- struct{}{}
	return trust{done: new(atomic.Bool), turn: turn}
}

// ensureTrust redeems the configured trust token, if any, unless the server already trusts the client.
func (c *Client) ensureTrust(ctx context.Context) error {
	if c.link.cfg.TrustToken == "" || c.link.trust.done.Load() {
		return nil
	}
	select {
	case <-c.link.trust.turn:
		defer func() { c.link.trust.turn <- struct{}{} }()
	case <-ctx.Done():
		return fmt.Errorf("could not use the trust token to add the client certificate: %w", ctx.Err())
	}
	if c.link.trust.done.Load() {
		return nil
	}
	trusted, err := c.trusted(ctx)
	if err != nil {
		return err
	}
	if !trusted {
		if err := c.redeem(ctx); err != nil {
			return err
		}
	}
	c.link.trust.done.Store(true)
	return nil
}

// trusted reports whether the server trusts the client.
func (c *Client) trusted(ctx context.Context) (bool, error) {
	var server Server
	if _, err := c.get(ctx, call{path: apiPath(), global: true, skipTrust: true}, &server); err != nil {
		return false, err
	}
	return server.Auth == "trusted", nil
}

// redeem uses the token to make the server trust the client's certificate. A token works only once. redeem also
// succeeds if another process with the same certificate has already used the token.
func (c *Client) redeem(ctx context.Context) error {
	body := map[string]any{"type": "client", "trust_token": c.link.cfg.TrustToken}
	_, err := c.start(ctx, call{method: http.MethodPost, path: apiPath("certificates"), body: body, global: true, skipTrust: true})
	if err == nil {
		return nil
	}
	if ok, checkErr := c.trusted(ctx); checkErr == nil && ok {
		return nil
	}
	return fmt.Errorf("could not use the trust token to add the client certificate: %w", err)
}
