package etcd

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/certificate"
)

// configuration is etcd's configuration file (https://etcd.io/docs/v3.5/op-guide/configuration/). etcd 3.4 and later
// know all of its keys.
type configuration struct {
	Name            string `yaml:"name"`
	Data            string `yaml:"data-dir"`
	ListenPeers     string `yaml:"listen-peer-urls"`
	ListenClients   string `yaml:"listen-client-urls"`
	AdvertisePeers  string `yaml:"initial-advertise-peer-urls"`
	AdvertiseClient string `yaml:"advertise-client-urls"`
	// Initial lists the members for the first start of this instance. etcd reads Initial, State and Token only if it
	// has no data yet.
	Initial string `yaml:"initial-cluster"`
	State   string `yaml:"initial-cluster-state"`
	Token   string `yaml:"initial-cluster-token,omitempty"`
	// Force makes etcd forget all other members. It must be turned off again before new members join.
	Force bool `yaml:"force-new-cluster,omitempty"`

	// Gateway enables JSON over HTTP, which Patroni uses. It is off by default when etcd is started with a configuration file.
	Gateway bool `yaml:"enable-grpc-gateway"`

	CompactionMode string         `yaml:"auto-compaction-mode,omitempty"`
	Compaction     string         `yaml:"auto-compaction-retention,omitempty"`
	Quota          int            `yaml:"quota-backend-bytes,omitempty"`
	SnapshotCount  int            `yaml:"snapshot-count,omitempty"`
	Heartbeat      int64          `yaml:"heartbeat-interval"` // milliseconds
	Election       int64          `yaml:"election-timeout"`   // milliseconds
	Clients        *security      `yaml:"client-transport-security,omitempty"`
	Peers          *security      `yaml:"peer-transport-security,omitempty"`
	Rest           map[string]any `yaml:",inline"` // keys that this version of the provider doesn't know; they are kept
}

type security struct {
	Certificate string `yaml:"cert-file"`
	Key         string `yaml:"key-file"`
	CA          string `yaml:"trusted-ca-file"`
	Required    bool   `yaml:"client-cert-auth"`
}

const (
	stateNew      = "new"
	stateExisting = "existing"
)

// configure returns an instance's configuration without the list of members.
func configure(a renderer.App, instance, address string) configuration {
	peers, clients := peerURL(a, address), clientURL(a, address)
	c := configuration{
		Name: instance, Data: path.Join(DataPath, instance),
		ListenPeers: withHost(peers, anyHost(address)), ListenClients: withHost(clients, anyHost(address)),
		AdvertisePeers: peers, AdvertiseClient: clients, Gateway: true,
		Quota: a.Params.Int("quota_backend_bytes"), SnapshotCount: a.Params.Int("snapshot_count"),
		Heartbeat: a.Params.Duration("heartbeat_interval").Milliseconds(), Election: a.Params.Duration("election_timeout").Milliseconds(),
	}
	if keep := a.Params.Duration("auto_compaction"); keep > 0 {
		c.CompactionMode, c.Compaction = "periodic", keep.Round(time.Second).String()
	}
	if tls, ok := certificate.Given(a.Params); ok {
		s := security{Certificate: tls.CertificatePath(), Key: tls.KeyPath(), CA: tls.CAPath(), Required: true}
		c.Peers = &s
		if a.Params.Bool("client_tls") {
			c.Clients = &s
		}
	}
	return c
}

// form returns the configuration for a new cluster. urls maps instance names to peer URLs. The alphabetically first name
// becomes the cluster token. Names include the generation, so a cluster formed by a later generation gets a different
// token even if it reuses the addresses.
func (c configuration) form(urls map[string]string) configuration {
	c.Initial, c.State = initial(urls), stateNew
	for name := range urls {
		if c.Token == "" || name < c.Token {
			c.Token = name
		}
	}
	return c
}

// join returns the configuration for joining an existing cluster. urls lists all members, including this instance.
func (c configuration) join(urls map[string]string) configuration {
	c.Initial, c.State = initial(urls), stateExisting
	return c
}

// initial returns the value of initial-cluster: {"a": "url1,url2"} becomes "a=url1,a=url2".
func initial(urls map[string]string) string {
	var all []string
	for name, list := range urls {
		for one := range strings.SplitSeq(list, ",") {
			all = append(all, name+"="+one)
		}
	}
	slices.SortFunc(all, cmp.Compare)
	return strings.Join(all, ",")
}

// restoredToken begins the token of a cluster that has started on the data of an earlier one. No instance name has a colon.
const restoredToken = "restored:"

// isRestored reports whether this member has started such a cluster.
func (c configuration) isRestored() bool { return strings.HasPrefix(c.Token, restoredToken) }

// at returns a copy of c with its URLs updated for the given address.
func (c configuration) at(address string) configuration {
	c.AdvertisePeers, c.AdvertiseClient = withHost(c.AdvertisePeers, address), withHost(c.AdvertiseClient, address)
	c.ListenPeers, c.ListenClients = withHost(c.ListenPeers, anyHost(address)), withHost(c.ListenClients, anyHost(address))
	return c
}

func (c configuration) text() (string, error) {
	body, err := yaml.Marshal(c)
	if err != nil {
		return "", fmt.Errorf("could not encode etcd's configuration: %w", err)
	}
	return "# Written by homelabops. Do not edit: to change a setting, change the App's params and apply.\n" + string(body), nil
}

func parseConfiguration(text string) (configuration, error) {
	var c configuration
	if err := yaml.Unmarshal([]byte(text), &c); err != nil {
		return c, fmt.Errorf("could not read %s: %w", Path, err)
	}
	if c.Name == "" || c.Data == "" || c.AdvertisePeers == "" || c.AdvertiseClient == "" {
		return c, fmt.Errorf("%s was not written by the provider: name, data-dir or an advertised URL is missing. If the image contains this file, remove it from the image", Path)
	}
	return c, nil
}

func peerURL(a renderer.App, address string) string {
	_, secure := certificate.Given(a.Params)
	return urlOf(secure, address, a.Params.Int("peer_port"))
}

func clientURL(a renderer.App, address string) string {
	return urlOf(a.Params.Bool("client_tls"), address, a.Params.Int("client_port"))
}

func urlOf(secure bool, address string, port int) string {
	scheme := "http"
	if secure {
		scheme = "https"
	}
	return scheme + "://" + net.JoinHostPort(address, strconv.Itoa(port))
}

// withHost replaces the host of a URL. It returns invalid URLs unchanged.
func withHost(text, host string) string {
	u, err := url.Parse(text)
	if err != nil {
		return text
	}
	u.Host = net.JoinHostPort(host, u.Port())
	return u.String()
}

// hostOf returns the host of a URL, or "" if there is none.
func hostOf(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// anyHost returns "::" for an IPv6 address, and "0.0.0.0" otherwise.
func anyHost(address string) string {
	if strings.Contains(address, ":") {
		return "::"
	}
	return "0.0.0.0"
}
