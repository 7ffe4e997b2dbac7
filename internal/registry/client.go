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

// Remote is a registry, and how to log in to it.
type Remote struct {
	Server      string // URL, such as "https://docker.io"; a path is put before the names of repositories
	Username    string // empty for no login
	Password    string
	Certificate string // PEM; trusted besides the system's certificates
}

// Name identifies an image in a registry.
type Name struct {
	Remote
	Repository string // such as "library/nginx"
	Reference  string // a tag or a digest; empty means "latest"
}

// Client reads images. It asks once for each image, and then repeats the answer. It is safe for concurrent use.
type Client struct {
	// Cache is a folder that keeps manifests for later runs; empty for none. Set it before the first request.
	Cache string

	transport http.RoundTripper
	userAgent string
	clock     Clock
	known     []Known

	*answers
}

// answers caches the answers of the registries.
type answers struct {
	configs  memo[configKey, *app.ImageConfig]
	digests  memo[Name, string]
	sessions memo[Name, *session] // by remote and repository
	tags     memo[Name, []string]
	outages  outages
}

type configKey struct {
	Name
	architectures string
}

// New returns a client that sends all requests through transport, which is usually Network().
func New(transport http.RoundTripper, userAgent string, clock Clock) *Client {
	return &Client{transport: transport, userAgent: userAgent, clock: clock, answers: &answers{outages: outages{of: map[Remote]outage{}}}}
}

// Known is an image that was read earlier.
type Known struct {
	Name   Name
	Config *app.ImageConfig
}

// Knowing returns a client whose Config needs no registry for some images. It still asks for a tag, which may have moved.
func (c *Client) Knowing(images []Known) *Client {
	with := *c
	with.known = images
	return &with
}

// Config returns the configuration of an image. Callers share the result, and must not change it.
//
// The architectures are those that the server can run, named as by uname, such as "x86_64". The first selects the image of a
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
	if config, err := c.readConfig(inHaste(ctx), name, architectures); err == nil {
		return config, nil
	}
	return c.known[at].Config, nil
}

func (c *Client) readConfig(ctx context.Context, name Name, architectures []string) (*app.ImageConfig, error) {
	key := configKey{name, strings.Join(architectures, " ")}
	return c.configs.get(ctx, c.clock, key, func() (config *app.ImageConfig, err error) {
		err = c.ask(ctx, name, func(ctx context.Context, s *session) error {
			config, err = s.config(ctx, name.Reference, architectures)
			return err
		})
		if err == nil && name.Reference != config.Digest {
			key.Reference = config.Digest
			c.configs.offer(key, config)
		}
		return config, err
	})
}

// Digest returns the digest to which a tag refers. It uses a HEAD request, which Docker Hub doesn't count as a pull.
func (c *Client) Digest(ctx context.Context, name Name) (string, error) {
	return c.digests.get(ctx, c.clock, name, func() (digest string, err error) {
		err = c.ask(ctx, name, func(ctx context.Context, s *session) error {
			digest, err = s.digest(ctx, name.Reference)
			return err
		})
		return digest, err
	})
}

// ask logs in to a repository and calls read. It waits only once for a registry that is offline.
func (c *Client) ask(ctx context.Context, name Name, read func(context.Context, *session) error) error {
	before := c.outages.get(name.Remote)
	if before.hasWaited {
		ctx = inHaste(ctx)
	}
	if isInHaste(ctx) && before.isCurrent(c.clock.Now()) {
		return before.err
	}

	name.Reference = ""
	s, err := c.sessions.get(ctx, c.clock, name, func() (*session, error) { return c.open(ctx, name) })
	if err == nil {
		err = read(ctx, s)
	}
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		err = explain(err)
	}

	c.outages.note(name.Remote, err, c.clock.Now(), !isInHaste(ctx))
	return err
}
