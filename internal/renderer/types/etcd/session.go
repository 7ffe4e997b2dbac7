package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/certificate"
)

const (
	queryTimeout = 3 * time.Second
	// changeTimeout is the timeout of a request that changes the cluster. etcd itself gives up after 5 seconds plus two
	// election timeouts (ReqTimeout in server/config/config.go), but without a quorum a membership change hangs longer.
	changeTimeout = 10 * time.Second
)

// session holds the connections to all instances of an App.
type session struct {
	app     renderer.App
	dialer  renderer.Dialer
	machine renderer.Machine // may be nil
	tls     *tls.Config      // nil for a certificate from the App's CA
	nodes   []*node
	refused int // number of changes that a member has refused because it found the cluster unhealthy
}

// node is the connection to etcd in one instance. It is unrelated to the Incus node in Peer.Node.
type node struct {
	renderer.Peer
	session *session
	url     string
	client  *clientv3.Client
	asked   bool // whether the instance's configuration file was already read to find its port
}

// connect returns a session, which the caller must close. The session connects on demand, so connect returns an error
// only for invalid settings.
func connect(a renderer.App, dialer renderer.Dialer, machine renderer.Machine, peers []renderer.Peer) (*session, error) {
	s := &session{app: a, dialer: dialer, machine: machine}
	if err := s.connect(peers); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *session) connect(peers []renderer.Peer) error {
	for _, p := range peers {
		n := &node{Peer: p, session: s}
		s.nodes = append(s.nodes, n)
		if !p.Running || len(p.Addresses) == 0 {
			continue
		}
		if err := n.open(clientURL(s.app, p.Addresses[0])); err != nil {
			s.close()
			return err
		}
	}
	return nil
}

func (s *session) close() {
	for _, n := range s.nodes {
		n.close()
	}
}

func (n *node) close() {
	if n.client != nil {
		_ = n.client.Close()
		n.client = nil
	}
}

// open creates the etcd client. It always connects to this instance, and takes only the scheme and port from the URL.
func (n *node) open(address string) error {
	n.close()
	u, err := url.Parse(address)
	if err != nil {
		return fmt.Errorf("could not connect to etcd of %s: %w", n.Instance, err)
	}
	port, err := strconv.Atoi(u.Port())
	if err != nil {
		return fmt.Errorf("could not connect to etcd of %s: %s has no port", n.Instance, address)
	}
	config := clientv3.Config{
		Endpoints:       []string{address},
		Logger:          zap.NewNop(),
		MaxUnaryRetries: 1, // the caller decides about retries
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return n.session.dialer.Dial(ctx, n.Target, port)
			}),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1.5, MaxDelay: time.Second}, MinConnectTimeout: queryTimeout}),
		},
	}
	switch {
	case u.Scheme != "https":
	case n.session.tls != nil:
		config.TLS = n.session.tls.Clone()
		config.TLS.ServerName = n.Instance
	default:
		settings, ok := certificate.Given(n.session.app.Params)
		if !ok {
			return fmt.Errorf("etcd of %s uses TLS, which can't be disabled in an existing cluster. Restore the App's tls parameter", n.Instance)
		}
		if config.TLS, err = settings.Client("homelabops", time.Now()); err != nil {
			return fmt.Errorf("could not connect to etcd of %s: %w", n.Instance, err)
		}
		config.TLS.ServerName = n.Instance
	}
	client, err := clientv3.New(config)
	if err != nil {
		return fmt.Errorf("could not connect to etcd of %s: %w", n.Instance, err)
	}
	n.url, n.client = address, client
	return nil
}

// ask returns the status of etcd in the instance. An old instance may still use a previous client_port, so ask falls back
// to the port in the instance's configuration file. Errors are worded to follow an instance name: "has no address".
func (n *node) ask(ctx context.Context) (*answer, error) {
	if n.client == nil {
		if !n.Running {
			return nil, errors.New("is not running, or its node is offline")
		}
		return nil, errors.New("has no address")
	}
	found, err := n.status(ctx)
	if err == nil || n.asked || n.session.machine == nil {
		return found, err
	}
	n.asked = true
	look, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	have, readErr := readConfiguration(look, n.session.machine, n.Instance)
	if readErr != nil || have == nil {
		return nil, err
	}
	if elsewhere := withHost(have.AdvertiseClient, n.Addresses[0]); elsewhere != n.url {
		if openErr := n.open(elsewhere); openErr != nil {
			return nil, openErr
		}
		return n.status(ctx)
	}
	return nil, err
}

func (n *node) status(ctx context.Context) (*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	r, err := etcdserverpb.NewMaintenanceClient(n.client.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
	if err != nil {
		return nil, fmt.Errorf("does not respond at %s: %w", n.url, describeError(ctx, err, queryTimeout))
	}
	a := &answer{
		member: r.Header.GetMemberId(), cluster: r.Header.GetClusterId(), leader: r.Leader, applied: r.RaftAppliedIndex, learner: r.IsLearner,
		dbSize: r.DbSize,
	}
	for _, e := range r.Errors {
		if e != rpctypes.ErrNoLeader.Error() {
			a.alarms = append(a.alarms, e)
		}
	}
	return a, nil
}

// list returns the cluster's members. If led is true, the read is linearizable, which needs a leader. Otherwise the list may
// be outdated.
func (n *node) list(ctx context.Context, led bool) ([]member, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var options []clientv3.OpOption
	if !led {
		options = append(options, clientv3.WithSerializable())
	}
	r, err := n.client.MemberList(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("could not list the members from %s: %w", n.Instance, describeError(ctx, err, queryTimeout))
	}
	var all []member
	for _, m := range r.Members {
		all = append(all, member{id: m.ID, name: m.Name, peers: m.PeerURLs, clients: m.ClientURLs, learner: m.IsLearner})
	}
	return all, nil
}

// view queries all instances in parallel. It then reads the members from the leader, since other members may have an
// outdated list. It returns an error if no instance can list the members.
func (s *session) view(ctx context.Context) (view, error) {
	instances := make([]*instance, len(s.nodes))
	var all sync.WaitGroup
	for n, node := range s.nodes {
		all.Go(func() {
			found, err := node.ask(ctx)
			instances[n] = &instance{Peer: node.Peer, answer: found, err: err}
		})
	}
	all.Wait()
	v := newView(instances)
	var first, others []*node
	for n, i := range instances {
		switch {
		case i.answer == nil || i.answer.learner:
		case i.answer.member == v.leader:
			first = append(first, s.nodes[n])
		case i.answer.leader == v.leader:
			others = append(others, s.nodes[n])
		}
	}
	var reason error
	for _, n := range append(first, others...) {
		members, err := n.list(ctx, v.leader != 0)
		if err != nil {
			reason = errors.Join(reason, err)
			continue
		}
		v.pair(members)
		return v, nil
	}
	if reason != nil {
		return v, reason
	}
	return v, fmt.Errorf("no voting etcd member responds: %s", v.failures())
}

// respondsAt returns the first client URL at which m responds, or "". It is used for members that have no instance.
func (s *session) respondsAt(ctx context.Context, m member) string {
	for _, url := range m.clients {
		n := &node{Peer: renderer.Peer{Target: renderer.Target{Instance: m.name, Addresses: []string{hostOf(url)}}}, session: s}
		if n.open(url) != nil {
			continue
		}
		found, err := n.status(ctx)
		n.close()
		if err == nil && found.member == m.id { // another member may have this address now
			return url
		}
	}
	return ""
}

// describeError makes an etcd client error readable. If ctx has expired, the message states the timeout. Errors from the
// etcd server get their gRPC code appended, because their wording differs between versions.
func describeError(ctx context.Context, err error, within time.Duration) error {
	// gRPC tells the server the deadline, and the server's reset of the stream can arrive before ctx has ended.
	if deadline, limited := ctx.Deadline(); limited && !time.Now().Before(deadline) {
		return fmt.Errorf("no response within %s: %w", within, err)
	}
	err = rpctypes.Error(err)
	var own rpctypes.EtcdError
	if errors.As(err, &own) {
		return fmt.Errorf("%w (code %d)", own, own.Code())
	}
	if s, ok := status.FromError(err); ok {
		return &shortError{shortMessage(s.Message()), err}
	}
	return err
}

// codeOf returns the gRPC code of an error, even if the error is wrapped.
func codeOf(err error) codes.Code {
	var own rpctypes.EtcdError
	if errors.As(rpctypes.Error(err), &own) {
		return own.Code()
	}
	return status.Code(err)
}

// shortMessage removes gRPC's prefix from the message of a failed connection.
func shortMessage(message string) string {
	inner, ok := strings.CutPrefix(message, `connection error: desc = "`)
	if !ok {
		return message
	}
	return strings.TrimPrefix(strings.TrimSuffix(inner, `"`), "transport: Error while dialing: ")
}

// shortError replaces the message of the error that it wraps.
type shortError struct {
	text string
	err  error
}

func (w *shortError) Error() string { return w.text }
func (w *shortError) Unwrap() error { return w.err }
