package k8s

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

const etcdPort = 2379

// etcdCredentials are the paths at which k3s, RKE2 and kubeadm store a client certificate for etcd, its key and the CA.
var etcdCredentials = []string{
	"/var/lib/rancher/k3s/server/tls/etcd/client.crt", "/var/lib/rancher/k3s/server/tls/etcd/client.key", "/var/lib/rancher/k3s/server/tls/etcd/server-ca.crt",
	"/var/lib/rancher/rke2/server/tls/etcd/client.crt", "/var/lib/rancher/rke2/server/tls/etcd/client.key", "/var/lib/rancher/rke2/server/tls/etcd/server-ca.crt",
	"/etc/kubernetes/pki/etcd/healthcheck-client.crt", "/etc/kubernetes/pki/etcd/healthcheck-client.key", "/etc/kubernetes/pki/etcd/ca.crt",
}

// memberSuffix matches the random suffix of an etcd member's name. k3s and RKE2 append it to the Node's name.
var memberSuffix = regexp.MustCompile(`-[0-9a-f]{8}$`)

// member is a member of a stacked etcd cluster.
type member struct {
	*etcdserverpb.Member
	peer      renderer.Peer // empty if it belongs to no instance of the App
	conn      *grpc.ClientConn
	unhealthy error
	leader    bool
	lost      bool // its instance no longer exists
}

type members []*member

// withEtcd passes the current etcd members to the callback. It does nothing if etcd is external rather than stacked.
func withEtcd(ctx context.Context, c renderer.Cluster, use func(members) error) error {
	if !stacked(c.App) {
		return nil
	}
	instances := make([]member, len(c.Peers))
	lists := make([][]*etcdserverpb.Member, len(c.Peers))
	var group sync.WaitGroup
	for n, p := range c.Peers {
		instances[n].peer = p
		group.Go(func() { lists[n], instances[n].unhealthy = instances[n].connect(ctx, c.Prober) })
	}
	group.Wait()
	defer func() {
		for _, i := range instances {
			if i.conn != nil {
				_ = i.conn.Close()
			}
		}
	}()
	errs := []error{errors.New("etcd has no quorum or can't be reached")}
	for n, i := range instances {
		if i.unhealthy != nil {
			errs = append(errs, fmt.Errorf("%s: %w", i.peer.Instance, i.unhealthy))
		} else if i.peer.Active {
			return use(match(c, lists[n], instances))
		}
	}
	return errors.Join(errs...)
}

// connect connects to etcd in m's instance and lists the cluster's members. It fails unless m is a voter and has a quorum.
func (m *member) connect(ctx context.Context, look renderer.Prober) ([]*etcdserverpb.Member, error) {
	if !m.peer.Running {
		return nil, errors.New("the instance is not running")
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pem, err := look.ReadFiles(ctx, m.peer.Instance, etcdCredentials...)
	if err != nil {
		return nil, err
	}
	secure, err := tlsConfig(pem, "localhost")
	if err != nil {
		return nil, errors.New("found no client certificate for etcd at the paths of k3s, RKE2 and kubeadm")
	}
	m.conn, err = grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(credentials.NewTLS(secure)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return look.Dial(ctx, m.peer.Target, etcdPort) }))
	if err != nil {
		return nil, err
	}
	status, err := etcdserverpb.NewMaintenanceClient(m.conn).Status(ctx, &etcdserverpb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	if len(status.Errors) > 0 {
		return nil, errors.New(strings.Join(status.Errors, ", "))
	}
	m.Member = &etcdserverpb.Member{ID: status.Header.GetMemberId()}
	m.leader = status.Leader == m.ID
	list, err := etcdserverpb.NewClusterClient(m.conn).MemberList(ctx, &etcdserverpb.MemberListRequest{Linearizable: true})
	return list.GetMembers(), err
}

// match finds the instance of each member: by member ID if etcd responds in the instance, otherwise by name. A member that
// has never started has no name, and is matched by address.
func match(c renderer.Cluster, list []*etcdserverpb.Member, instances []member) members {
	keys := []string{nodeName(c.Self.Replica)}
	for _, key := range c.Replicas {
		keys = append(keys, nodeName(key))
	}
	var all members
	for _, listed := range list {
		name := memberSuffix.ReplaceAllString(listed.Name, "")
		m := member{
			unhealthy: errors.New("belongs to no instance of the App"),
			lost:      name == "" || app.MayBeInstance(c.App.Name, name, keys),
		}
		for _, i := range instances {
			hasAddress := slices.ContainsFunc(listed.PeerURLs, func(text string) bool {
				u, err := url.Parse(text)
				return err == nil && slices.Contains(i.peer.Addresses, u.Hostname())
			})
			if i.GetID() == listed.ID || i.Member == nil && (name == nodeName(i.peer.Instance) || name == "" && hasAddress) {
				m = i
			}
		}
		m.Member = listed
		all = append(all, &m)
	}
	return all
}

// of returns the member of an instance; nil if there is none.
func (all members) of(instance string) *member {
	for _, m := range all {
		if m.peer.Instance == instance {
			return m
		}
	}
	return nil
}

func (all members) String() string {
	var states []string
	for _, m := range all {
		state := "healthy"
		if m.unhealthy != nil {
			state = m.unhealthy.Error()
		}
		states = append(states, fmt.Sprintf("%s (%s)", cmp.Or(m.Name, strings.Join(m.PeerURLs, ",")), state))
	}
	return "the members are " + strings.Join(states, ", ")
}

// toleratesJoin returns an error if any member is unhealthy, since adding a voter can increase the quorum size. It ignores
// members whose instance is gone, because Join removes them first. It also ignores candidates from an interrupted apply, which
// may still be starting.
func (all members) toleratesJoin() error {
	for _, m := range all {
		if candidate := m.peer.Instance != "" && !m.peer.Active; m.unhealthy != nil && !m.lost && !candidate {
			return fmt.Errorf("a new member would risk the quorum of etcd: %s. Repair the unhealthy member, or delete its instance and apply again", all)
		}
	}
	return nil
}

// remaining returns the healthy voters and the total number of voters that would be left without the given member.
func (all members) remaining(without *member) (healthy members, voters int) {
	for _, m := range all {
		if m == without || m.IsLearner {
			continue
		}
		if voters++; m.unhealthy == nil {
			healthy = append(healthy, m)
		}
	}
	return healthy, voters
}

func (all members) toleratesLoss(m *member) error {
	if healthy, voters := all.remaining(m); len(healthy) <= voters/2 {
		return fmt.Errorf("etcd would lose its quorum, with %d of %d voters healthy: %s", len(healthy), voters, all)
	}
	return nil
}

// remove removes m unless that would break the quorum. If m is the leader, it transfers the leadership first.
func (all members) remove(ctx context.Context, m *member) error {
	if err := all.toleratesLoss(m); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	healthy, _ := all.remaining(m)
	if m.leader {
		if _, err := etcdserverpb.NewMaintenanceClient(m.conn).MoveLeader(ctx, &etcdserverpb.MoveLeaderRequest{TargetID: healthy[0].ID}); err != nil {
			return fmt.Errorf("could not make %s the leader of etcd: %w", healthy[0].Name, err)
		}
	}
	if _, err := etcdserverpb.NewClusterClient(healthy[0].conn).MemberRemove(ctx, &etcdserverpb.MemberRemoveRequest{ID: m.ID}); err != nil {
		return fmt.Errorf("could not remove the etcd member %s: %w", m.Name, err)
	}
	return nil
}

func (all members) removeLost(ctx context.Context) error {
	for _, m := range all {
		if !m.lost {
			continue
		}
		if err := all.remove(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// withoutLost returns the members that remain after removeLost.
func (all members) withoutLost() members {
	return slices.DeleteFunc(slices.Clone(all), func(m *member) bool { return m.lost })
}
