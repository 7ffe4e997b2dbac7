package connection

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// explainTime is the timeout for the extra requests that diagnose a failure.
const explainTime = 10 * time.Second

// NoResponseAdvice explains incus.ErrNoResponse.
const NoResponseAdvice = "Incus does that while it starts. In a cluster, it waits for a quorum: start more than half of the nodes, and try again. " +
	"Otherwise, see the server's log (`journalctl -u incus` on most systems)."

// Diagnose returns a diagnostic for a failed request.
func (c *Connection) Diagnose(ctx context.Context, attempted string, err error) diag.Diagnostic {
	if errors.Is(err, inventory.ErrOffline) {
		return offline(attempted, err)
	}
	if errors.Is(err, app.ErrNewerFormat) {
		return TooOld(attempted, err)
	}
	summary, explained, ok := c.Explain(ctx, err)
	if !ok {
		text := fmt.Sprintf("Could not %s: %s.", attempted, err)
		if advice := RetryAdvice(err); advice != "" {
			text += "\n\n" + advice
		}
		return diag.NewErrorDiagnostic("Incus request failed", text)
	}
	return diag.NewErrorDiagnostic(summary, fmt.Sprintf("Could not %s: %s.\n\n%s", attempted, ErrorText(err), explained))
}

// TooOld returns the diagnostic for app.ErrNewerFormat.
func TooOld(attempted string, err error) diag.Diagnostic {
	cause := strings.Replace(err.Error(), app.ErrNewerFormat.Error()+": ", "", 1)
	return diag.NewErrorDiagnostic("Provider is too old", fmt.Sprintf("Could not %s: %s.", attempted, cause))
}

func offline(attempted string, err error) diag.Diagnostic {
	return diag.NewErrorDiagnostic("Node is offline", fmt.Sprintf("Could not %s: %s.\n\nBring the node back and try again.", attempted, err))
}

// RetryAdvice returns advice to retry if err is an internal server error, and "" otherwise.
func RetryAdvice(err error) string {
	var failed *incus.Error
	if !errors.As(err, &failed) || failed.Status < http.StatusInternalServerError {
		return ""
	}
	return "This is an internal error of the Incus server. Try again. If it persists, see the server's log (`journalctl -u incus` on most systems)."
}

// ErrorText returns why a request failed, without the method and path of the request.
func ErrorText(err error) string {
	var failed *incus.Error
	switch {
	case !errors.As(err, &failed):
		return err.Error()
	case failed.Message != "":
		return failed.Message
	case failed.Err != nil:
		return failed.Err.Error()
	}
	return failed.Error()
}

// Explain returns a title and advice for an error with a known cause, such as an unreachable server or a missing project. ok is false for
// any other error.
func (c *Connection) Explain(ctx context.Context, err error) (summary, advice string, ok bool) {
	address, expiry := c.Client.Address(), c.Client.TokenExpiry()
	var wrong *incus.CertificateError
	switch {
	case errors.As(err, &wrong):
		return "Wrong server certificate", fmt.Sprintf("The certificate of the server at %s has the SHA-256 fingerprint %s, but server_certificate expects %s. "+
			"If the certificate was renewed or the server joined a cluster, set server_certificate to the new certificate. Otherwise, another server may have answered.", address, wrong.Got, wrong.Want), true
	case unverified(err):
		return "Server certificate can't be verified", fmt.Sprintf("This client can't verify the certificate of the server at %s. This is normal for Incus, which creates a self-signed certificate. "+
			"Set server_certificate to the certificate or to its SHA-256 fingerprint, which `incus info` shows.", address), true
	case errors.Is(err, incus.ErrForbidden) && !expiry.IsZero() && c.Engine.Clock.Now().After(expiry):
		return "Token has expired", fmt.Sprintf("The OIDC token expired at %s. Get a new oidc_token and try again.", expiry.UTC().Format(time.RFC3339)), true
	case errors.Is(err, incus.ErrForbidden):
		return "Not permitted", fmt.Sprintf("The server at %s does not trust this client or does not permit this action. Check client_certificate and client_key (or oidc_token). "+
			"`incus config trust list` must show the certificate, with access to project %q.", address, c.Project), true
	case errors.Is(err, incus.ErrNoQuorum) && c.clustered(ctx):
		return "Cluster has no quorum", fmt.Sprintf("The server at %s answers, but most database members of its cluster are offline. Running instances continue to serve, but nothing can be read or changed. "+
			"Start Incus on the other members or fix the network between them, then try again. If members are permanently lost, see \"How to recover a cluster\" in the Incus documentation.", address), true
	case errors.Is(err, inventory.ErrOffline):
		return "", "", false
	case errors.Is(err, incus.ErrNoResponse):
		return "Server does not respond", fmt.Sprintf("The server at %s accepts connections, but doesn't answer. %s", address, NoResponseAdvice), true
	case errors.Is(err, incus.ErrUnreachable):
		return "Server is not reachable", reach(address, err), true
	case errors.Is(err, incus.ErrNotFound) && c.projectMissing(ctx):
		return "Project does not exist", fmt.Sprintf("The server at %s has no project %q. Create it, or change project in the provider configuration.", address, c.Project), true
	}
	return "", "", false
}

func reach(address string, err error) string {
	var dns *net.DNSError
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Sprintf("There is no socket at %s. If Incus is installed on this machine, start it. For another socket or server, set address to unix:///<path> or https://<host>:8443.", address)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("The current user can't access the socket at %s. Add the user to the group incus-admin and log in again, or use an https address with a client certificate.", address)
	case errors.As(err, &dns):
		return fmt.Sprintf("Could not resolve the host name in %s. Check address in the provider configuration.", address)
	}
	return fmt.Sprintf("Nothing answers at %s. Check address in the provider configuration, and that Incus is running. For an https address, also check firewalls and core.https_address on the server.", address)
}

func unverified(err error) bool {
	var verification *tls.CertificateVerificationError
	var authority x509.UnknownAuthorityError
	var hostname x509.HostnameError
	var invalid x509.CertificateInvalidError
	return errors.As(err, &verification) || errors.As(err, &authority) || errors.As(err, &hostname) || errors.As(err, &invalid)
}

// clustered reports whether the server is in a cluster. It also returns true if the server does not answer.
func (c *Connection) clustered(ctx context.Context) bool {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), explainTime)
	defer stop()
	mode, err := c.Mode(ctx)
	return err != nil || mode == fleet.Cluster
}

func (c *Connection) projectMissing(ctx context.Context) bool {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), explainTime)
	defer stop()
	_, err := c.Client.GetProject(ctx, c.Project)
	return errors.Is(err, incus.ErrNotFound)
}
