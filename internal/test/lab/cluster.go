//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// Cluster is a running private Incus cluster. It has three members on this machine, each with its own network
// namespace, mount namespace and storage pool. All instances share one layer 2 network, which this machine can reach.
// The cluster groups are `default` (all members), `web` (the first two) and `manager` (the first).
type Cluster struct {
	state  clusterState
	record ClusterRecord

	// lab treats the first member as a standalone lab. It manages the projects and images of the whole cluster.
	lab *Lab

	alone bool // true if this Cluster came from AttachClusterAlone
}

// FoundingMembers are the members of a new cluster.
var FoundingMembers = []string{"m1", "m2", "m3"}

// clusterNetwork is the name of the managed bridge. Each member has its own bridge in its network namespace.
const clusterNetwork = "labbr0"

// errUnhealthyCluster means that the cluster exists, but a member isn't running or reachable.
var errUnhealthyCluster = errors.New("a member of the cluster is unhealthy")

// OpenCluster returns the cluster in dir. It returns an error if a member is unhealthy.
func OpenCluster(dir string) (*Cluster, error) {
	cluster, err := openCluster(dir)
	if err == nil {
		err = cluster.checkMembers()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	return cluster, nil
}

// OpenUnhealthyCluster returns the cluster in dir, even if members are unhealthy.
func OpenUnhealthyCluster(dir string) (*Cluster, error) {
	cluster, err := openCluster(dir)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	return cluster, nil
}

func openCluster(dir string) (*Cluster, error) {
	record, err := clusterState(dir).readRecord()
	if err != nil {
		return nil, err
	}
	if !record.Complete {
		return nil, errIncomplete
	}
	cluster := newCluster(dir, record)
	for _, member := range cluster.Members() {
		if !member.isolated() {
			return nil, fmt.Errorf("%w: the namespaces of %s no longer exist", errIncomplete, member.Name)
		}
	}
	return cluster, cluster.readCertificates()
}

func newCluster(dir string, record ClusterRecord) *Cluster {
	cluster := &Cluster{state: clusterState(dir), record: record}
	first := cluster.Members()[0]
	cluster.lab = &Lab{state: state(dir), server: first.Server, record: Record{
		Address: first.listen(), Bridge: clusterNetwork, Subnet: record.Subnet, Pool: poolName, PoolDriver: record.PoolDriver,
	}}
	return cluster
}

// FirstMember returns m1 as a standalone lab, for code that only sends requests.
func (c *Cluster) FirstMember() *Lab { return c.lab }

// LabOf is FirstMember for any member.
func (c *Cluster) LabOf(member string) *Lab {
	l := *c.lab
	l.server = c.mustMember(member).Server
	return &l
}

// checkMembers returns an error if a member is unhealthy. The error wraps errUnhealthyCluster and lists all unhealthy members.
func (c *Cluster) checkMembers() error {
	var unhealthy []string
	for _, member := range c.Members() {
		if condition := member.Condition(); condition != Healthy {
			unhealthy = append(unhealthy, member.Name+" is "+string(condition))
		}
	}
	if unhealthy == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", errUnhealthyCluster, strings.Join(unhealthy, ", "))
}

// Dir returns the cluster's state directory.
func (c *Cluster) Dir() string { return string(c.state) }

// Record returns the settings and members of the cluster.
func (c *Cluster) Record() ClusterRecord { return c.record }

// Members returns all members, healthy or not, starting with the founding members.
func (c *Cluster) Members() []Member {
	members := make([]Member, 0, len(c.record.Members))
	for _, record := range c.record.Members {
		members = append(members, newMember(c.state, c.record.Subnet, record))
	}
	return members
}

// Member returns the member with this name.
func (c *Cluster) Member(name string) (Member, error) {
	members := c.Members()
	i := slices.IndexFunc(members, func(member Member) bool { return member.Name == name })
	if i < 0 {
		return Member{}, fmt.Errorf("the cluster has no member %q", name)
	}
	return members[i], nil
}

// mustMember is like Member, but panics if the member doesn't exist.
func (c *Cluster) mustMember(name string) Member {
	member, err := c.Member(name)
	if err != nil {
		panic(err)
	}
	return member
}

// Socket returns the path of the member's Unix socket. It works even if the member's network is cut.
func (c *Cluster) Socket(member string) string { return c.mustMember(member).Server.Socket() }

// Address returns the URL of the member's HTTPS listener.
func (c *Cluster) Address(member string) string { return "https://" + c.mustMember(member).listen() }

// Pool returns the name of the storage pool, which is local to each member.
func (c *Cluster) Pool() string { return poolName }

// Network returns the name of the managed bridge.
func (c *Cluster) Network() string { return c.lab.record.Bridge }

// StaticAddress returns the i-th address on the instances' network outside the DHCP range.
func (c *Cluster) StaticAddress(i int) netip.Addr { return c.lab.StaticAddress(i) }

// ClientCertificate returns a client certificate that every member trusts, in PEM format.
func (c *Cluster) ClientCertificate() string { return c.lab.clientCertificate }

// ClientKey returns the key of the client certificate, in PEM format.
func (c *Cluster) ClientKey() string { return c.lab.clientKey }

// ServerCertificate returns the certificate that all members share, in PEM format. Clients must pin it, because it doesn't
// contain the members' addresses.
func (c *Cluster) ServerCertificate() string { return c.lab.serverCertificate }

// ClientCertificatePath returns the path of the client certificate.
func (c *Cluster) ClientCertificatePath() string { return c.lab.ClientCertificatePath() }

// ClientKeyPath returns the path of the client certificate's key.
func (c *Cluster) ClientKeyPath() string { return c.lab.ClientKeyPath() }

// ServerCertificatePath returns the path of the cluster's certificate.
func (c *Cluster) ServerCertificatePath() string { return c.lab.server.Dir + "/cluster.crt" }

func (c *Cluster) readCertificates() error {
	for path, text := range map[string]*string{
		c.ClientCertificatePath(): &c.lab.clientCertificate,
		c.ClientKeyPath():         &c.lab.clientKey,
		c.ServerCertificatePath(): &c.lab.serverCertificate,
	} {
		data, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("read cluster certificate: %w", err)
		}
		*text = string(data)
	}
	return nil
}

// Incus runs the incus CLI against the first healthy member and returns its output.
func (c *Cluster) Incus(ctx context.Context, arguments ...string) (string, error) {
	member, err := c.healthyMember()
	if err != nil {
		return "", err
	}
	return member.Server.Run(ctx, arguments...)
}

// healthyMember returns the first healthy member.
func (c *Cluster) healthyMember() (Member, error) {
	for _, member := range c.Members() {
		if member.Condition() == Healthy {
			return member, nil
		}
	}
	return Member{}, errors.New("no member of the cluster is healthy")
}
