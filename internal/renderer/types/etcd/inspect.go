package etcd

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Inspect implements renderer.Inspector. It reports an outage if the cluster has no quorum, and otherwise the condition of each member.
func (r Renderer) Inspect(ctx context.Context, c renderer.Cluster) renderer.Inspection {
	s, err := r.connectAsMember(ctx, c)
	if err != nil {
		return renderer.Inspection{Outage: err}
	}
	defer s.close()

	v, err := s.view(ctx)
	if slices.ContainsFunc(v.instances, func(i *instance) bool { return errors.Is(i.err, rpctypes.ErrUserEmpty) }) {
		return s.inspectWithoutLogin(ctx)
	}
	if err == nil {
		err = v.checkQuorum()
	}
	if err != nil {
		return renderer.Inspection{Outage: err}
	}

	members := map[string]renderer.Member{}
	for _, i := range v.instances {
		m := v.inspect(i)
		m.Expendable = true // each acknowledged write is on a majority of the members, and so on at least one member of the quorum
		members[i.Instance] = m
	}
	return renderer.Inspection{Members: members, Risks: v.risks(s.app)}
}

// inspectWithoutLogin checks a cluster with authentication, in which current releases tell their status only to a user. A member still shows that it has
// a quorum, because it asks for a user only after it has caught up for a linearizable read.
func (s *session) inspectWithoutLogin(ctx context.Context) renderer.Inspection {
	members := map[string]renderer.Member{}
	var causes []error
	for _, n := range s.nodes {
		if n.client == nil {
			continue
		}
		read, stop := context.WithTimeout(ctx, queryTimeout)
		_, err := n.client.Get(read, "health")
		stop()

		members[n.Instance] = renderer.Member{Condition: renderer.Healthy}
		if err != nil && !errors.Is(err, rpctypes.ErrUserEmpty) {
			err = fmt.Errorf("%s can't read: %w", n.Instance, err)
			members[n.Instance] = renderer.Member{Condition: renderer.Failing, Cause: err}
			causes = append(causes, err)
		}
	}

	if len(causes) == len(members) {
		return renderer.Inspection{Outage: errors.Join(causes...)}
	}
	return renderer.Inspection{Members: members}
}

// defaultQuota is the size at which etcd stops accepting writes, unless quota_backend_bytes is set.
const defaultQuota = 2 << 30

// risks returns what endangers the data of a cluster that has a quorum and no alarm.
func (v view) risks(a renderer.App) map[string]string {
	risks := map[string]string{}
	quota := cmp.Or(a.Params.Int64("quota_backend_bytes"), defaultQuota)
	for _, i := range v.instances {
		if i.answer != nil && i.answer.dbSize > quota/10*8 {
			risks["size of "+i.Instance] = fmt.Sprintf("the database of %s has more than 80%% of the size at which etcd refuses writes. "+
				"Raise params.quota_backend_bytes, or %s", i.Instance, spaceAdvice)
		}
	}

	// The members of deleted or unreachable instances are reported elsewhere.
	for _, m := range v.voters() {
		if !belongsTo(a.Name, m) {
			risks["member "+m.label()] = fmt.Sprintf("%s counts the member %s towards its quorum, which is no instance of the App. "+
				"Run `etcdctl member remove %x` in one of its instances", a.Name, m.label(), m.id)
		}
	}
	return risks
}

const spaceAdvice = "free space in one of the instances: delete keys, find the revision with `etcdctl endpoint status -w json`, " +
	"and run `etcdctl compact --physical REVISION` and `etcdctl defrag --cluster`"

// inspect determines the condition and the role of one instance.
func (v view) inspect(i *instance) renderer.Member {
	if errors.Is(i.err, errOtherCluster) { // not Broken, because the instance may have data that the App's cluster lacks
		return renderer.Member{Condition: renderer.Failing, Cause: fmt.Errorf("etcd %w", i.err)}
	}
	m := v.find(i.Instance)
	if m == nil {
		return renderer.Member{Condition: renderer.Broken, Cause: errors.New("it is not in the cluster's list of members")}
	}

	found := renderer.Member{Condition: renderer.Healthy, Role: "follower"}
	switch why := v.unhealthy(*m); {
	case i.answer == nil:
		return renderer.Member{Condition: renderer.Broken, Cause: errors.New("etcd " + why)}
	case why != "": // etcd is running, but can't reach the other members
		return renderer.Member{Condition: renderer.Failing, Cause: errors.New("etcd " + why)}
	case m.learner:
		found = renderer.Member{Condition: renderer.CatchingUp, Role: "learner"}
	case m.id == v.leader:
		found.Role, found.Leads = "leader", true
	}
	return found
}

// connectAsMember is like connect, but works without the Terraform configuration, which the monitor doesn't have. It reads the App's parameters from the
// instance's configuration keys. If clients need a certificate, it borrows a member's certificate, because only Terraform has the CA key to issue one.
func (r Renderer) connectAsMember(ctx context.Context, c renderer.Cluster) (*session, error) {
	given := map[string]any{}
	for key, value := range c.App.Config {
		if name, isParam := strings.CutPrefix(key, paramKeyPrefix); isParam {
			given[name] = value
		}
	}
	a := c.App
	a.Params, _ = renderer.CheckParams(r.Type().Params, given) // the apply that stored them has validated them

	s := &session{app: a, dialer: c.Prober}
	if a.Params.Bool("client_tls") {
		var err error
		for _, peer := range c.Running() {
			s.tls, err = memberTLS(ctx, c.Machine, peer.Instance)
			if err == nil {
				break
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return s, s.connect(c.Peers)
}

// memberTLS returns a TLS client configuration with the certificate, the key and the CA that it reads from a member.
func memberTLS(ctx context.Context, machine renderer.Machine, instance string) (*tls.Config, error) {
	config, err := readConfiguration(ctx, machine, instance)
	if err != nil {
		return nil, err
	}
	if config == nil || config.Clients == nil {
		return nil, fmt.Errorf("%s in %s names no certificate", Path, instance)
	}

	files := map[string][]byte{}
	for _, path := range []string{config.Clients.Certificate, config.Clients.Key, config.Clients.CA} {
		text, _, err := machine.ReadFile(ctx, instance, path)
		if err != nil {
			return nil, fmt.Errorf("could not read %s in %s: %w", path, instance, err)
		}
		files[path] = []byte(text)
	}

	pair, err := tls.X509KeyPair(files[config.Clients.Certificate], files[config.Clients.Key])
	if err != nil {
		return nil, fmt.Errorf("could not load the certificate of %s: %w", instance, err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(files[config.Clients.CA])
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{pair}}, nil
}
