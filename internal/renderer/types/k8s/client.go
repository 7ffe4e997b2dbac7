package k8s

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

const apiPort = 6443

// adminKubeconfigs are the paths at which k3s, RKE2 and kubeadm store the administrator's credentials.
var adminKubeconfigs = []string{"/etc/rancher/k3s/k3s.yaml", "/etc/rancher/rke2/rke2.yaml", "/etc/kubernetes/admin.conf"}

var errNotFound = errors.New("not found")

// statusError is the response to a request that has failed.
type statusError struct {
	code   int
	reason string
}

func (e statusError) Error() string { return e.reason }

// client sends requests to a Kubernetes API server. It uses client-go only for kubeconfigs: the typed clients and kubectl's drain package
// would more than double the code in the provider.
type client struct {
	kubeconfig string            // the user's kubeconfig; if empty, the client connects to one of the servers
	servers    []renderer.Target // instances of the control plane
	look       renderer.Prober

	http    *http.Client // nil until the next request connects
	url     string
	address string // address of the API server in use
}

func clientFor(look renderer.Prober, servers ...renderer.Target) *client {
	return &client{look: look, servers: servers}
}

func (c *client) close() {
	if c.http != nil {
		utilnet.CloseIdleConnectionsFor(c.http.Transport)
		c.http = nil
	}
}

func (c *client) get(ctx context.Context, path string, result any) error {
	return c.do(ctx, http.MethodGet, path, "", result)
}

// change sends a request that changes an object. It succeeds if the object doesn't exist.
func (c *client) change(ctx context.Context, method, path, body string) error {
	if err := c.do(ctx, method, path, body, nil); !errors.Is(err, errNotFound) {
		return err
	}
	return nil
}

func (c *client) version(ctx context.Context) (string, error) {
	var info struct{ GitVersion string }
	err := c.get(ctx, "/version", &info)
	return info.GitVersion, err
}

// do sends one request. After a server failure, the next request reconnects, possibly to another server.
func (c *client) do(ctx context.Context, method, path, body string, result any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.connect(ctx); err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, method, c.url+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := c.http.Do(request)
	if err != nil {
		c.close()
		return err
	}
	text, err := io.ReadAll(response.Body)
	_ = response.Body.Close()
	if err != nil || response.StatusCode >= http.StatusInternalServerError {
		c.close()
	}
	switch {
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s %w", path, errNotFound)
	case response.StatusCode >= http.StatusMultipleChoices:
		return statusError{response.StatusCode, cmp.Or(reason(text), response.Status)}
	case err != nil || result == nil:
		return err
	}
	return json.Unmarshal(text, result)
}

// reason returns why a request failed: the causes or the message of a Status object, or the failed checks of /readyz.
func reason(body []byte) string {
	var status struct {
		Message string
		Details struct{ Causes []struct{ Message string } }
	}
	_ = json.Unmarshal(body, &status) // /readyz returns plain text
	var causes []string
	for _, cause := range status.Details.Causes {
		causes = append(causes, cause.Message)
	}
	for line := range strings.Lines(string(body)) {
		if check, failed := strings.CutPrefix(line, "[-]"); failed {
			causes = append(causes, strings.TrimSuffix(check, ": reason withheld\n"))
		}
	}
	return cmp.Or(strings.Join(causes, ", "), status.Message)
}

// connect uses the user's kubeconfig, or the first server that reports that it is ready.
func (c *client) connect(ctx context.Context) error {
	switch {
	case c.http != nil:
		return nil
	case c.kubeconfig != "":
		config, err := parseKubeconfig(c.kubeconfig)
		if err != nil {
			return fmt.Errorf("the secret kubeconfig %w", err)
		}
		c.url = strings.TrimSuffix(config.Host, "/")
		c.http, err = rest.HTTPClientFor(config)
		return err
	case len(c.servers) == 0:
		return errors.New("no instance of the control plane is running")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ready, failed := make(chan *client), make(chan error, len(c.servers))
	for _, server := range c.servers {
		go func() {
			one, err := connectAsAdmin(ctx, c.look, server)
			if err == nil {
				select {
				case ready <- one:
					return
				case <-ctx.Done():
					one.close()
					err = ctx.Err()
				}
			}
			failed <- fmt.Errorf("the API server of %s is not ready: %w", server.Instance, err)
		}()
	}
	var errs []error
	for range c.servers {
		select {
		case one := <-ready:
			c.http, c.url, c.address = one.http, one.url, one.address
			return nil
		case err := <-failed:
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// parseKubeconfig parses a kubeconfig. It hides the parser's error message, which could quote credentials.
func parseKubeconfig(text string) (*rest.Config, error) {
	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(text))
	if err != nil {
		return nil, errors.New("is not valid: use the output of `kubectl config view --minify --flatten`")
	}
	return config, nil
}

// connectAsAdmin returns a client for the instance's API server, or an error if that server is not ready. It uses only the
// certificates and the key from the instance's kubeconfig. Other settings could read files or run commands on the host that
// runs Terraform.
func connectAsAdmin(ctx context.Context, look renderer.Prober, server renderer.Target) (*client, error) {
	text, err := look.ReadFiles(ctx, server.Instance, adminKubeconfigs...)
	if err != nil {
		return nil, err
	}
	var pem []byte
	if config, err := clientcmd.Load(text); err == nil && config.Contexts[config.CurrentContext] != nil {
		current := config.Contexts[config.CurrentContext]
		if user, cluster := config.AuthInfos[current.AuthInfo], config.Clusters[current.Cluster]; user != nil && cluster != nil {
			pem = fmt.Appendf(nil, "%s\n%s\n%s", user.ClientCertificateData, user.ClientKeyData, cluster.CertificateAuthorityData)
		}
	}
	secure, err := tlsConfig(pem, "kubernetes")
	if err != nil {
		return nil, fmt.Errorf("found no kubeconfig with a client certificate at %s", strings.Join(adminKubeconfigs, " or "))
	}
	c := &client{url: "https://" + server.Instance, http: &http.Client{Transport: &http.Transport{
		TLSClientConfig: secure, TLSHandshakeTimeout: requestTimeout,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return look.Dial(ctx, server, apiPort) },
	}}}
	if err := c.get(ctx, "/readyz", nil); err != nil {
		c.close()
		return nil, err
	}
	c.address = server.Addresses[0]
	return c, nil
}

// tlsConfig returns a TLS client configuration. pem holds the client certificate, its key and the server's CA, in that order.
func tlsConfig(pem []byte, serverName string) (*tls.Config, error) {
	pair, err := tls.X509KeyPair(pem, pem)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{ServerName: serverName, RootCAs: roots, Certificates: []tls.Certificate{pair}}, err
}
