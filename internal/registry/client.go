// Package registry reads the configuration and the digest of container images from their registries
// (https://github.com/opencontainers/distribution-spec). It downloads no layers, and uses no settings of Docker or Podman.
package registry

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Remote is the address of a registry, and the credentials for it.
type Remote struct {
	Server      string // a URL such as "https://docker.io"; its path, if any, is prepended to repository names
	Username    string // empty for no login
	Password    string
	Certificate string // PEM; trusted in addition to the system's certificates
}

// Name identifies an image in a registry.
type Name struct {
	Remote
	Repository string // such as "library/nginx"
	Reference  string // a tag or a digest; empty means "latest"
}

// Client reads the metadata of images. It caches each result in memory, so that it only asks once for each image. It is safe for concurrent use.
type Client struct {
	// Cache is a folder in which manifests are kept for later runs; empty disables that. Set it before the first request.
	Cache string

	transport http.RoundTripper
	userAgent string
	clock     Clock
	known     []Known // see Knowing

	*sharedState
}

// sharedState holds the cached results and the outages of registries. A Client shares it with the copies that Knowing makes.
type sharedState struct {
	configs  memo[configKey, *app.ImageConfig]
	digests  memo[Name, string]
	sessions memo[Name, *session] // keyed by remote and repository, without a reference
	tags     memo[Name, []string]
	outages  outages
}

type configKey struct {
	Name
	architectures string
}

// New returns a client that sends all requests through transport, which is usually Network().
func New(transport http.RoundTripper, userAgent string, clock Clock) *Client {
	return &Client{transport: transport, userAgent: userAgent, clock: clock, sharedState: &sharedState{outages: outages{byRemote: map[Remote]outage{}}}}
}

// Known is an image whose configuration the caller has read earlier.
type Known struct {
	Name   Name
	Config *app.ImageConfig
}

// Knowing returns a copy of the client whose Config doesn't depend on the registry for the given images. For a digest, Config sends no request. For a tag,
// which may have moved, it makes a single attempt, and falls back to the known configuration if that fails.
func (c *Client) Knowing(images []Known) *Client {
	with := *c
	with.known = images
	return &with
}

// Config returns the configuration of an image. Callers share the result, and must not change it.
//
// architectures lists the architectures that the server can run, as uname names them, such as "x86_64". The first one selects the image from a
// multi-architecture index.
func (c *Client) Config(ctx context.Context, name Name, architectures ...string) (*app.ImageConfig, error) {
	for _, known := range c.known {
		if known.Config.Digest == name.Reference {
			return known.Config, nil
		}
	}

	at := slices.IndexFunc(c.known, func(known Known) bool { return known.Name == name })
	if at < 0 {
		return c.readConfig(ctx, name, architectures)
	}
	if config, err := c.readConfig(withoutRetries(ctx), name, architectures); err == nil {
		return config, nil
	}
	return c.known[at].Config, nil
}

// readConfig returns the configuration from the in-memory cache or the registry. A configuration that was read by tag is also cached by digest.
func (c *Client) readConfig(ctx context.Context, name Name, architectures []string) (*app.ImageConfig, error) {
	key := configKey{name, strings.Join(architectures, " ")}
	return c.configs.get(ctx, c.clock, key, func() (config *app.ImageConfig, err error) {
		err = c.withSession(ctx, name, func(ctx context.Context, s *session) error {
			config, err = s.config(ctx, name.Reference, architectures)
			return err
		})
		if err == nil && name.Reference != config.Digest {
			key.Reference = config.Digest
			c.configs.setIfAbsent(key, config)
		}
		return config, err
	})
}

// Digest returns the digest to which a tag refers. It uses a HEAD request, which Docker Hub doesn't count as a pull.
func (c *Client) Digest(ctx context.Context, name Name) (string, error) {
	return c.digests.get(ctx, c.clock, name, func() (digest string, err error) {
		err = c.withSession(ctx, name, func(ctx context.Context, s *session) error {
			digest, err = s.digest(ctx, name.Reference)
			return err
		})
		return digest, err
	})
}

// withSession logs in to a repository, calls read, and classifies the error. It avoids waiting again and again for an offline registry: once a read has
// used up its retries, later reads get none. And a read without retries returns the previous error at once, with no request, if that error is recent.
func (c *Client) withSession(ctx context.Context, name Name, read func(context.Context, *session) error) error {
	previous := c.outages.get(name.Remote)
	if previous.retriesExhausted {
		ctx = withoutRetries(ctx)
	}
	if retriesDisabled(ctx) && previous.isCurrent(c.clock.Now()) {
		return previous.err
	}

	name.Reference = "" // one session serves all tags and digests of a repository
	s, err := c.sessions.get(ctx, c.clock, name, func() (*session, error) { return c.openSession(ctx, name) })
	if err == nil {
		err = read(ctx, s)
	}
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		err = classifyError(err)
	}

	c.outages.record(name.Remote, err, c.clock.Now(), !retriesDisabled(ctx))
	return err
}
