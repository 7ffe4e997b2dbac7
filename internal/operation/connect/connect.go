// Package connect turns connection settings into a client for an Incus server, and sets up the rollout engine with that client.
package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// Settings describe how to connect to a server. Each certificate and the key is either PEM text or the path of a PEM file.
type Settings struct {
	Address, Remote, Project                        string // Remote is the name of a remote of the Incus CLI
	ClientCertificate, ClientKey, ServerCertificate string
	TrustToken, OIDCToken                           string
	LockProject                                     string
	LockTimeout                                     time.Duration
	MaxConcurrency                                  int

	fallbackAddresses []string // the remote's other addresses, to try after Address
	caFile            string   // the path of the remote's CA certificate
}

// Invalid describes a setting that can't be used.
type Invalid struct {
	Setting string // such as "client_key"; empty if the error is not about a single setting
	Err     error
}

// Open returns a client for the server, and sets the fields of engine that depend on the client. config supplies the client options that Settings
// doesn't cover. Open sends no requests.
func (s Settings) Open(config incus.Config, engine *rollout.Engine) (client *incus.Client, invalid []Invalid) {
	if s.Remote != "" {
		if err := s.applyRemote(); err != nil {
			return nil, []Invalid{{"remote", err}}
		}
	}
	if s.Address == "" { // use the Unix socket of a local Incus
		s.applySocket(packagedSocket())
	}
	if s.wouldWasteTrustToken() {
		return nil, []Invalid{{"trust_token", errors.New("the token makes the server trust a client certificate, but none is set. The token was not used. " +
			"Set client_certificate and client_key. To create them, see " + app.ManualURL + "guides/remote-runs.md#connect")}}
	}

	read := func(setting, value string, resolve func(string) (string, error)) string {
		text, err := resolve(value)
		if err != nil {
			invalid = append(invalid, Invalid{setting, fmt.Errorf("could not read %s: %w", setting, err)})
		}
		return text
	}
	config.ClientCertificate, config.ClientKey = read("client_certificate", s.ClientCertificate, PEM), read("client_key", s.ClientKey, PEM)
	config.ServerCertificate = read("server_certificate", s.ServerCertificate, pemOrFingerprint)
	config.Authority = read("remote", s.caFile, PEM)
	config.Fallbacks = s.fallbackAddresses
	if invalid != nil {
		return nil, invalid
	}

	config.Address = s.Address
	config.Project = cmp.Or(s.Project, "default")
	config.MaxConcurrency = s.MaxConcurrency
	config.TrustToken, config.OIDCToken = s.TrustToken, s.OIDCToken
	client, err := incus.New(config)
	if err != nil {
		return nil, []Invalid{{Err: err}}
	}

	prober := &probe.Prober{Server: client}
	// The prober runs health checks, and may connect directly to an instance's address. Forbid that if the caller has supplied its own HTTP transport. The
	// server behind such a transport need not be on the real network, where the instance's address may belong to an unrelated host.
	if config.Transport != nil {
		prober.Direct = func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	}

	engine.Incus = client
	engine.Look = prober // for health checks
	engine.PageDial = prober.PageDial
	engine.Locks = &rollout.Locks{} // the locks within this process
	engine.TokenExpiry = client.TokenExpiry()
	// The locks against other processes are stored on the server, as Incus profiles.
	engine.Leases = &lease.Leases{
		Profiles: lease.ProfilesOf(client), CreateProject: client.CreateProject, Project: s.LockProject, Wait: s.LockTimeout, Holder: lockHolderName(),
	}
	return client, nil
}

// wouldWasteTrustToken reports whether the trust token would be sent without a client certificate. Incus 7.0 then deletes the token without trusting any
// client.
func (s Settings) wouldWasteTrustToken() bool {
	isTrusted := strings.HasPrefix(s.Address, "unix:") || s.OIDCToken != ""
	return s.TrustToken != "" && s.ClientCertificate == "" && !isTrusted
}

// lockHolderName identifies this process by user, host and PID. Other applies display the name if they find an App locked.
func lockHolderName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown host"
	}
	who := host
	if u, err := user.Current(); err == nil {
		who = u.Username + "@" + host
	}
	return fmt.Sprintf("%s (process %d)", who, os.Getpid())
}
