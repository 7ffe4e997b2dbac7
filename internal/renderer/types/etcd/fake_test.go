package etcd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"hash/fnv"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

// fake simulates an etcd cluster. Its servers use etcd's protocol, start with the configuration in their instances and
// return the same errors as etcd. After each change, fake checks that the cluster has a quorum.
type fake struct {
	t       testing.TB
	mu      sync.Mutex
	hosts   map[string]*host
	members []*pb.Member
	cluster uint64
	leader  uint64
	next    uint64

	unhealthy int          // number of requests to add a member that fail with the gRPC code Unavailable
	behind    int          // number of promotions that fail
	alarms    []string     // reported by every server
	unread    bool         // reads fail for lack of a quorum
	denied    bool         // reads and changes require authentication
	anonymous bool         // authentication is on, and the provider has no user
	size      int64        // of each member's database
	older     []*pb.Member // outdated member list that all members except the leader return; nil if they return the current list
	ended     []string     // reasons why etcd exited at startup
	changes   []string     // in order
	calls     int          // counts change requests and calls to renderer.Machine
	at        int          // hook runs when calls reaches this value
	hook      func()
	lose      int  // number of the change whose response is lost, counted from 1
	asked     int  // number of requested changes
	slow      bool // a lost response makes the call hang, instead of breaking the connection
}

// host is an instance with its files and its etcd.
type host struct {
	hash uint32 // of its keys and values
	*renderertest.Machine
	fake    *fake
	peer    renderer.Peer
	port    string // client port of etcd
	id      uint64 // member ID; 0 before etcd has started
	cluster uint64
	down    bool // etcd or the instance has stopped
	frozen  bool // etcd accepts connections but doesn't respond
	misled  bool // etcd takes a healthy peer for inactive
	config  *configuration
	pushed  []renderer.File
	server  *grpc.Server
	accept  *listener
}

// listener accepts connections in memory. A bufconn.Listener can't be used here: it starts a timer of zero length for
// each connection, and several such timers at once crash Go's race detector in a synctest bubble.
type listener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func listen() *listener { return &listener{conns: make(chan net.Conn), done: make(chan struct{})} }

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

// Addr implements net.Listener.
func (*listener) Addr() net.Addr { return &net.UnixAddr{Name: "etcd", Net: "unix"} }

func (l *listener) dial(ctx context.Context) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.done:
		return nil, errors.New("connection refused")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func newFake(t testing.TB) *fake {
	f := &fake{t: t, hosts: map[string]*host{}, next: 100}
	t.Cleanup(func() {
		for _, why := range f.ended {
			t.Errorf("etcd exited: %s", why)
		}
		for _, h := range f.hosts {
			if h.server != nil {
				h.server.Stop()
			}
		}
	})
	return f
}

// host creates a running instance without a configuration for etcd.
func (f *fake) host(member string, generation int, address string) renderer.Peer {
	f.t.Helper()
	name := fmt.Sprintf("dcs-%s-g%d", member, generation)
	h := &host{
		Machine: renderertest.NewMachine(f.t), fake: f, accept: listen(),
		peer: renderer.Peer{Target: renderer.Target{Instance: name, Addresses: []string{address}}, Replica: member, Generation: generation, Running: true, Node: "n1"},
	}
	h.Programs["sh id etcd"] = func([]string) incus.ExecResult { return incus.ExecResult{Stdout: []byte("102\n103\n")} }
	h.Programs["sh pidof etcd"] = func([]string) incus.ExecResult { h.restart(); return incus.ExecResult{} }
	f.hosts[name] = h
	return h.peer
}

// gone simulates the deletion of an instance: its etcd no longer responds.
func (f *fake) gone(peer renderer.Peer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	h := f.hosts[peer.Instance]
	h.down = true
	f.elect()
}

// set changes the cluster's state and then elects a leader if necessary.
func (f *fake) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.elect()
}

// call counts a call. Before call number f.at, it runs f.hook, for example to simulate a crash.
func (f *fake) call() {
	f.mu.Lock()
	f.calls++
	hook := f.hook
	if f.calls != f.at {
		hook = nil
	}
	f.mu.Unlock()
	if hook != nil {
		hook()
	}
}

// Exec implements renderer.Machine for all instances.
func (f *fake) Exec(ctx context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	f.call()
	if ctx.Err() != nil {
		return incus.ExecResult{}, ctx.Err()
	}
	h := f.hosts[instance]
	result, err := h.Exec(context.WithoutCancel(ctx), instance, post)
	h.start()
	return result, err
}

// ReadFile implements renderer.Machine for all instances.
func (f *fake) ReadFile(ctx context.Context, instance, path string) (string, []string, error) {
	f.call()
	if ctx.Err() != nil {
		return "", nil, ctx.Err()
	}
	return f.hosts[instance].ReadFile(ctx, instance, path)
}

// SetCommand implements renderer.Machine. It does nothing, like the real method for a system image.
func (f *fake) SetCommand(context.Context, string, []string) error { return nil }

// PushFile implements renderer.Machine for all instances.
func (f *fake) PushFile(ctx context.Context, instance string, file renderer.File) error {
	f.call()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	h := f.hosts[instance]
	h.pushed = append(h.pushed, file)
	err := h.PushFile(ctx, instance, file)
	h.start()
	return err
}

// RemoveAll implements renderer.Machine for all instances.
func (f *fake) RemoveAll(ctx context.Context, instance, path string) error {
	f.call()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return f.hosts[instance].RemoveAll(ctx, instance, path)
}

// dial connects to an instance if its etcd listens on the port.
func (f *fake) dial(ctx context.Context, t renderer.Target, port int) (net.Conn, error) {
	f.mu.Lock()
	h := f.hosts[t.Instance]
	silent := h == nil || h.down || h.config == nil || fmt.Sprint(port) != h.port || !slices.Contains(t.Addresses, h.peer.Addresses[0])
	f.mu.Unlock()
	if silent {
		return nil, errors.New("connection refused")
	}
	return h.accept.dial(ctx)
}

func (f *fake) look() *renderertest.Prober { return &renderertest.Prober{Dialed: f.dial} }

// start simulates etcd's first start, once the instance has a configuration file.
func (h *host) start() {
	text := h.Read(h.fake.t, Path)
	if text == "" || h.config != nil {
		return
	}
	f := h.fake
	c, err := parseConfiguration(text)
	if err != nil {
		f.t.Errorf("%s: %v", h.peer.Instance, err)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	h.run(c)
	switch {
	case c.Force:
		f.continueWith(h)
		return
	case c.State == stateNew:
		f.form(h)
		return
	}
	var list []string
	var self *pb.Member
	for _, m := range f.members {
		name := m.Name
		if m.PeerURLs[0] == c.AdvertisePeers {
			self, name = m, c.Name
		}
		list = append(list, name+"="+m.PeerURLs[0])
	}
	slices.Sort(list)
	if self == nil || strings.Join(list, ",") != c.Initial {
		f.ended = append(f.ended, fmt.Sprintf("%s: its initial-cluster is %s, but the members are %v", h.peer.Instance, c.Initial, list))
		h.config = nil // the next start reads the configuration again
		return
	}
	self.Name, self.ClientURLs = c.Name, []string{c.AdvertiseClient}
	h.id, h.cluster = self.ID, f.cluster
}

func (h *host) run(c configuration) {
	h.config = &c
	u, _ := url.Parse(c.AdvertiseClient)
	h.port = u.Port()
	if h.server != nil {
		return
	}
	options := []grpc.ServerOption{grpc.UnaryInterceptor(h.intercept)}
	if c.Clients != nil {
		options = append(options, grpc.Creds(credentials.NewTLS(h.tls(*c.Clients))))
	}
	h.server = grpc.NewServer(options...)
	pb.RegisterClusterServer(h.server, &clusterServer{h: h})
	pb.RegisterMaintenanceServer(h.server, &maintenanceServer{h: h})
	pb.RegisterKVServer(h.server, &kvServer{h: h})
	go func() { _ = h.server.Serve(h.accept) }()
}

// tls returns the server's TLS configuration with the certificate files named in s.
func (h *host) tls(s security) *tls.Config {
	pair, err := tls.LoadX509KeyPair(h.Path(s.Certificate), h.Path(s.Key))
	if err != nil {
		h.fake.t.Errorf("%s: etcd exits: %v", h.peer.Instance, err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(h.Read(h.fake.t, s.CA)))
	config := &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: roots, MinVersion: tls.VersionTLS12}
	if s.Required {
		config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return config
}

// form creates the cluster once all its members have started.
func (f *fake) form(h *host) {
	hash := fnv.New64()
	_, _ = hash.Write([]byte(h.config.Initial + h.config.Token))
	h.cluster = hash.Sum64()
	h.id = uint64(len(f.hosts)) + h.cluster%1000*1000 + uint64(h.peer.Generation)
	for _, c := range h.peer.Replica {
		h.id = h.id*31 + uint64(c)
	}
	wanted := strings.Split(h.config.Initial, ",")
	var there []*host
	for _, other := range f.hosts {
		if other.config != nil && other.cluster == h.cluster {
			there = append(there, other)
		}
	}
	if len(there) < len(wanted) {
		return
	}
	f.cluster = h.cluster
	for _, other := range there {
		f.members = append(f.members, &pb.Member{ID: other.id, Name: other.config.Name, PeerURLs: []string{other.config.AdvertisePeers}, ClientURLs: []string{other.config.AdvertiseClient}})
	}
	f.elect()
}

// continueWith creates a cluster of one member from the data of an earlier instance. The member still has the peer
// address of that instance.
func (f *fake) continueWith(h *host) {
	h.cluster, h.id = 7, 77
	f.cluster = h.cluster
	f.members = []*pb.Member{{ID: h.id, Name: h.config.Name, PeerURLs: []string{"http://10.9.9.9:2380"}, ClientURLs: []string{h.config.AdvertiseClient}}}
	f.elect()
}

func (h *host) restart() {
	c, err := parseConfiguration(h.Read(h.fake.t, Path))
	if err != nil {
		h.fake.t.Error(err)
		return
	}
	h.fake.mu.Lock()
	defer h.fake.mu.Unlock()
	h.run(c)
	if m := h.fake.member(h.id); m != nil {
		m.ClientURLs = []string{c.AdvertiseClient}
	}
}

func (f *fake) member(id uint64) *pb.Member {
	for _, m := range f.members {
		if m.ID == id {
			return m
		}
	}
	return nil
}

// countVoters returns the number of responding voters and of all voters.
func (f *fake) countVoters() (alive, voters int) {
	for _, m := range f.members {
		if m.IsLearner {
			continue
		}
		voters++
		for _, h := range f.hosts {
			if h.id == m.ID && !h.down && !h.frozen {
				alive++
			}
		}
	}
	return alive, voters
}

// elect chooses a new leader if the current one doesn't respond. Without a quorum, there is no leader.
func (f *fake) elect() {
	alive, voters := f.countVoters()
	if alive < quorum(voters) {
		f.leader = 0
		return
	}
	var names []string
	ids := map[string]uint64{}
	for _, h := range f.hosts {
		m := f.member(h.id)
		if m == nil || m.IsLearner || h.down || h.frozen {
			continue
		}
		if h.id == f.leader {
			return
		}
		names = append(names, m.Name)
		ids[m.Name] = h.id
	}
	f.leader = ids[slices.Min(names)]
}

// changed records a change and checks that the cluster has a quorum and at most one learner.
func (f *fake) changed(format string, args ...any) {
	f.changes = append(f.changes, fmt.Sprintf(format, args...))
	learners := 0
	for _, m := range f.members {
		if m.IsLearner {
			learners++
		}
	}
	if alive, voters := f.countVoters(); alive < quorum(voters) {
		f.t.Errorf("no quorum after %v: %d of %d voters", f.changes, alive, voters)
	}
	if learners > 1 {
		f.t.Errorf("%d learners after %v", learners, f.changes)
	}
}

// list returns the names of the voters and of the learners.
func (f *fake) list() (voters, learners string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var v, l []string
	for _, m := range f.members {
		name := m.Name
		if name == "" {
			name = "unstarted"
		}
		if m.IsLearner {
			l = append(l, name)
		} else {
			v = append(v, name)
		}
	}
	slices.Sort(v)
	slices.Sort(l)
	return strings.Join(v, " "), strings.Join(l, " ")
}
