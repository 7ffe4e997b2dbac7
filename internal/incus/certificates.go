package incus

import (
	"context"
	"net/http"
	"net/url"
)

// Certificate is a client that the server trusts.
type Certificate struct {
	Name        string   `json:"name"`
	Type        string   `json:"type"`
	Certificate string   `json:"certificate"` // for a new one: DER in base64
	Fingerprint string   `json:"fingerprint,omitempty"`
	Restricted  bool     `json:"restricted"`
	Projects    []string `json:"projects"`
}

// GetCertificates lists the trusted clients.
func (c *Client) GetCertificates(ctx context.Context) (all []Certificate, err error) {
	_, err = c.get(ctx, call{path: apiPath("certificates"), query: url.Values{"recursion": {"1"}}, global: true}, &all)
	return all, err
}

// CreateCertificate makes the server trust a client. A restricted client can't do that.
func (c *Client) CreateCertificate(ctx context.Context, certificate Certificate) error {
	return c.write(ctx, call{method: http.MethodPost, path: apiPath("certificates"), body: certificate, global: true})
}

// DeleteCertificate ends the trust in a client.
func (c *Client) DeleteCertificate(ctx context.Context, fingerprint string) error {
	return c.write(ctx, call{method: http.MethodDelete, path: apiPath("certificates", fingerprint), global: true})
}

// GetHTTPSAddress reads core.https_address of the server, or of the cluster member selected with UseTarget. It is empty for a restricted client.
func (c *Client) GetHTTPSAddress(ctx context.Context) (string, error) {
	var server Server
	_, err := c.get(ctx, call{path: apiPath(), global: true, target: true}, &server)
	address, _ := server.Config["core.https_address"].(string)
	return address, err
}
