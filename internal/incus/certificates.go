package incus

import (
	"context"
	"net/http"
	"net/url"
)

// Certificate is a client certificate in the server's trust store.
type Certificate struct {
	Name        string   `json:"name"`
	Type        string   `json:"type"`
	Certificate string   `json:"certificate"` // base64-encoded DER when creating a certificate
	Fingerprint string   `json:"fingerprint,omitempty"`
	Restricted  bool     `json:"restricted"`
	Projects    []string `json:"projects"`
}

// GetCertificates lists the trusted clients.
func (c *Client) GetCertificates(ctx context.Context) (all []Certificate, err error) {
	_, err = c.get(ctx, call{path: apiPath("certificates"), query: url.Values{"recursion": {"1"}}, global: true}, &all)
	return all, err
}

// CreateCertificate adds a certificate to the trust store. A restricted client is not allowed to do that.
func (c *Client) CreateCertificate(ctx context.Context, certificate Certificate) error {
	return c.write(ctx, call{method: http.MethodPost, path: apiPath("certificates"), body: certificate, global: true})
}

// DeleteCertificate removes a certificate from the trust store.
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
