// Package connect creates the client and the engine for an Incus server.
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

// Settings say how to reach a server. Certificates and the key are PEM, or paths of PEM files.
type Settings struct {
	Address, Remote, Project                        string // Remote is one of the Incus CLI
	ClientCertificate, ClientKey, ServerCertificate string
	TrustToken, OIDCToken                           string
	LockProject                                     string
	LockTimeout                                     time.Duration
	MaxConcurrency                                  int

	fallbacks []string // further addresses of Remote
	authority string   // path of the certificate authority of Remote
}

// Invalid is a setting that can't be used.
type Invalid struct {
	Setting string // such as "client_key"; empty if no single one is at fault
	Err     error
}

// Open returns a client, and completes an engine with it. config has what Settings lack. Open sends no requests.
func (s Settings) Open(config incus.Config, engine *rollout.Engine) (client *incus.Client, invalid []Invalid) {
	if s.Remote != "" {
		if err := s.takeRemote(); err != nil {
			return nil, []Invalid{{"remote", err}}
		}
	}
	if s.Address == "" {
		s.takeSocket(packagedSocket())
	}
	if s.wastesToken() {
		return nil, []Invalid{{"trust_token", errors.New("the token makes the server trust a client certificate, but none is set. The token was not used. " +
			"Set client_certificate and client_key. To create them, see " + app.Manual + "guides/remote-runs.md#connect")}}
	}

	read := func(setting, value string, resolve func(string) (string, error)) string {
		text, err := resolve(value)
		if err != nil {
			invalid = append(invalid, Invalid{setting, fmt.Errorf("could not read %s: %w", setting, err)})
		}
		return text
	}
	config.ClientCertificate, config.ClientKey = read("client_certificate", s.ClientCertificate, PEM), read("client_key", s.ClientKey, PEM)
	config.ServerCertificate = read("server_certificate", s.ServerCertificate, pinText)
	config.Authority = read("remote", s.authority, PEM)
	config.Fallbacks = s.fallbacks
	if invalid != nil {
		return nil, invalid
	}
	config.Address = s.Address
	config.Project = cmp.Or(s.Project, "default")
	config.MaxConcurrency = s.MaxConcurrency
	config.TrustToken, config.OIDCToken = s.TrustToken, s.OIDCToken
	client, err := incus.New(config)
	if err != nil {
		return nil, []Invalid{{"", err}}
	}
	look := &probe.Prober{Server: client}
	if config.Transport != nil { // the addresses of its instances may belong to anyone on the real network
		look.Direct = func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	}
	engine.Incus = client
	engine.Look = look
	engine.PageDial = look.PageDial
	engine.Locks = &rollout.Locks{}
	engine.TokenExpiry = client.TokenExpiry()
	engine.Leases = &lease.Leases{
		Profiles: lease.ProfilesOf(client), CreateProject: client.CreateProject, Project: s.LockProject, Wait: s.LockTimeout, Holder: holder(),
	}
	return client, nil
}

// wastesToken reports whether the trust token would be sent without a certificate. Incus 7.0 then deletes the token, and trusts no client.
func (s Settings) wastesToken() bool {
	isTrusted := strings.HasPrefix(s.Address, "unix:") || s.OIDCToken != ""
	return s.TrustToken != "" && s.ClientCertificate == "" && !isTrusted
}

// holder identifies this process by user, host and PID. Other applies display it if they find an App locked.
func holder() string {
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
