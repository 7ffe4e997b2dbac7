package incus

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// defaultConcurrency is high enough to saturate a small server, and low enough to avoid "database is locked" errors.
const defaultConcurrency = 16

// Client is a client for one server. It is safe for concurrent use. Copies from methods such as UseProject and
// UseTarget share its connections, limits and caches.
type Client struct {
	link    *link
	project string
	target  string
	guard   func(context.Context) error
	aside   bool             // requests don't count towards MaxConcurrency
	now     func() time.Time // set by Cached
	helper  VolumeHelper     // nil for none
}

// link is the state that all copies of a client share.
type link struct {
	cfg       Config
	endpoint  endpoint
	http      *http.Client
	places    *semaphore.Weighted
	retry     RetryPolicy
	answered  atomic.Bool // whether the server has ever responded
	trust     trust
	servers   serverCache
	forwards  *semaphore.Weighted // allows one change at a time, see writeForward
	writers   sync.Map            // a *semaphore.Weighted for each volume whose files were written
	closeIdle func()
	pulls     shared[string] // image pulls in progress; each returns a fingerprint
	reads     shared[any]
	cache     cache
}

// New validates a configuration and returns a client. It doesn't connect.
func New(cfg Config) (*Client, error) {
	ep, err := parseAddress(cfg.Address)
	if err != nil {
		return nil, err
	}
	transport, closeIdle, err := newTransport(cfg, ep)
	if err != nil {
		return nil, err
	}
	if cfg.MaxConcurrency <= 0 {
		cfg.MaxConcurrency = defaultConcurrency
	}
	if cfg.UserAgent == "" {
		cfg.UserAgent = "homelabops"
	}
	return &Client{
		project: cfg.Project,
		link: &link{
			cfg:       cfg,
			endpoint:  ep,
			http:      &http.Client{Transport: transport, CheckRedirect: refuseRedirect},
			places:    semaphore.NewWeighted(int64(cfg.MaxConcurrency)),
			retry:     cfg.Retry.withDefaults(),
			closeIdle: closeIdle,
			trust:     newTrust(),
			servers:   newServerCache(),
			forwards:  semaphore.NewWeighted(1),
			reads:     shared[any]{fresh: true},
		},
	}, nil
}

// refuseRedirect rejects redirects, which the API never uses, so that credentials only reach this server.
func refuseRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// UseProject returns a copy of the client for another project.
func (c *Client) UseProject(name string) *Client {
	copied := *c
	copied.project = name
	return &copied
}

// noMember is the Location that a standalone server reports for its objects.
const noMember = "none"

// UseTarget returns a copy of the client that creates objects on the given cluster member, or on any member of a group ("@group").
// If member is empty, the server chooses.
//
// To access an existing volume, volume snapshot or network forward, pass its Location. A standalone server reports the Location
// "none", which UseTarget treats as empty.
func (c *Client) UseTarget(member string) *Client {
	copied := *c
	copied.target = member
	if member == noMember {
		copied.target = ""
	}
	return &copied
}

// Guard returns a copy of the client that runs a check right before each attempt of a write request. If the check returns an error,
// the request isn't sent. The check must send its own requests through Aside. Otherwise it can deadlock, because the write already
// holds one of the MaxConcurrency slots.
func (c *Client) Guard(may func(context.Context) error) *Client {
	copied := *c
	copied.guard = may
	return &copied
}

// Aside returns a copy of the client whose requests don't count towards MaxConcurrency. Use it only for rare,
// urgent requests, such as those that check or renew a lock.
func (c *Client) Aside() *Client {
	copied := *c
	copied.aside = true
	return &copied
}

// Project returns the client's project, or "" for the default project.
func (c *Client) Project() string { return c.project }

// Address returns the server's address.
func (c *Client) Address() string {
	if c.link.endpoint.socket != "" {
		return "unix://" + c.link.endpoint.socket
	}
	return c.link.endpoint.base
}

// Close closes idle connections of the client and its copies. Running requests continue, and later ones connect again.
func (c *Client) Close() { c.link.closeIdle() }
