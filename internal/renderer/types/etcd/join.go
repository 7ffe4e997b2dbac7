package etcd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

const (
	// joinTimeout is how long Join waits for the cluster to accept the new member. etcd rejects new members for 5 seconds
	// after the cluster was formed or a member was unreachable (HealthInterval in server/etcdserver/server.go).
	joinTimeout = 45 * time.Second
	// deadAfter is how long Join waits before it removes an unhealthy member whose instance is still running.
	deadAfter = 10 * time.Second
)

// joining is the state of an instance that joins a cluster.
type joining struct {
	renderer.Cluster
	session *session
	have    *configuration       // the instance's configuration; nil if it has none
	missed  map[uint64]time.Time // when a member was first found unhealthy, by member ID
	restart bool                 // whether etcd has already been restarted
}

// Join implements renderer.Clustered.
func (Renderer) Join(ctx context.Context, c renderer.Cluster) error {
	if err := join(ctx, c); err != nil {
		return fmt.Errorf("could not join %s to etcd App %s: %w", c.Self.Instance, c.App.Name, err)
	}
	return nil
}

func join(ctx context.Context, c renderer.Cluster) error {
	if len(c.Self.Addresses) == 0 {
		return errors.New("the instance has no address yet")
	}
	have, err := readConfiguration(ctx, c.Machine, c.Self.Instance)
	if err != nil {
		return err
	}
	if have != nil {
		if err := start(ctx, c.Machine, c.Self.Instance); err != nil { // an earlier Join may have written the configuration without starting etcd
			return err
		}
	}
	j := &joining{Cluster: c, have: have, missed: map[uint64]time.Time{}}
	if c.Forming {
		if done, err := j.form(ctx); done || err != nil {
			return err
		}
	}
	j.session, err = connect(c.App, c.Prober, c.Machine, c.Peers)
	if err != nil {
		return err
	}
	defer j.session.close()
	return j.session.until(ctx, joinTimeout, j.step)
}

// form configures the instance to create a new cluster with its peers, and reports whether the join is complete. It never
// overwrites a configuration, because etcd reads the list of members only at its first start.
func (j *joining) form(ctx context.Context) (done bool, err error) {
	urls := map[string]string{}
	for _, p := range j.Peers {
		if len(p.Addresses) == 0 {
			return false, fmt.Errorf("its peer %s has no address yet", p.Instance)
		}
		urls[p.Instance] = peerURL(j.App, p.Addresses[0])
	}
	want := configure(j.App, j.Self.Instance, j.Self.Addresses[0]).form(urls)
	switch {
	case j.have == nil:
		j.have = &want
		return true, j.write(ctx, want)
	case j.have.Initial == want.Initial && !j.have.Force:
		return true, nil
	}
	return false, nil
}

// step performs the next step of the join. done is true once the instance is a member and has its configuration.
func (j *joining) step(ctx context.Context, v view) (done bool, err error) {
	m := v.find(j.Self.Instance)
	switch {
	case v.leader == 0:
		return false, v.checkQuorum() // without a leader the list of members may be outdated
	case m != nil && (m.name != "" || j.Forming):
		return j.refresh(ctx, v, *m)
	case m != nil:
		return true, j.configureAdded(ctx, v, *m)
	case j.have != nil && j.Forming:
		return false, final{renderer.Terminal(fmt.Errorf("the instance can't join the existing cluster, because it already has data from an attempt to form a new cluster (members: %s). "+
			"The creation of the App never finished: delete all its instances and apply again", j.have.Initial))}
	case j.have != nil:
		return false, final{renderer.Terminal(fmt.Errorf("the instance is not a member of the cluster (it was removed or never joined), and can't join because it already has data. " +
			"Delete the instance and apply again"))}
	}
	return false, j.add(ctx, v)
}

// add adds the instance to the cluster as a learner if that is safe. It first removes dead members and leftover learners.
// Each call makes at most one change, so the caller must repeat it.
func (j *joining) add(ctx context.Context, v view) error {
	dead := v.dead(j.App, renderer.StepRepair, j.Self)
	if err := v.safe(j.App, renderer.StepRepair, j.Self); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsafe, err)
	}
	if len(dead) == 0 {
		clear(j.missed)
	} else {
		if err := j.checkDead(ctx, v, dead[0]); err != nil {
			return err
		}
		return j.session.remove(ctx, v, dead[0])
	}
	for _, m := range v.learners() {
		if m.of == nil || m.of.Instance != j.Self.Instance && m.of.Replica == j.Self.Replica {
			// This learner is left over from an interrupted rollout.
			return j.session.remove(ctx, v, m)
		}
	}
	return j.session.changeMembers(ctx, v, "add a learner", func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberAddAsLearner(ctx, []string{peerURL(j.App, j.Self.Addresses[0])})
		return err
	})
}

// checkDead returns nil if the unhealthy member m can be considered dead, which is true in three cases:
//   - Its instance is stopped.
//   - It has been unhealthy for deadAfter.
//   - It has no instance and doesn't respond at its address.
func (j *joining) checkDead(ctx context.Context, v view, m member) error {
	if m.of == nil {
		if url := j.session.respondsAt(ctx, m); url != "" {
			return final{fmt.Errorf("%s responds at %s but is not an instance of the App: if the cluster doesn't need this member, stop it and apply again", m.label(), url)}
		}
		return nil
	}
	if !m.of.Running {
		return nil
	}
	if _, ok := j.missed[m.id]; !ok {
		j.missed[m.id] = time.Now()
	}
	if silent := time.Since(j.missed[m.id]); silent < deadAfter {
		return fmt.Errorf("%s %s (the provider removes this member if it stays unhealthy for %s)", m.label(), v.unhealthy(m), deadAfter)
	}
	return nil
}

// configureAdded writes the configuration of a member that was added to the cluster but has not started. etcd starts only if
// its configuration lists the current members, so configureAdded also replaces an outdated list.
func (j *joining) configureAdded(ctx context.Context, v view, self member) error {
	urls := map[string]string{}
	for _, m := range v.members {
		name := m.name
		if m.id == self.id {
			name = j.Self.Instance
		}
		if name == "" {
			return fmt.Errorf("%s was added to the cluster but has not started yet: wait until it runs, and apply again", m.label())
		}
		urls[name] = strings.Join(m.peers, ",")
	}
	want := configure(j.App, j.Self.Instance, j.Self.Addresses[0]).join(urls)
	if j.have != nil && j.have.Initial == want.Initial {
		return nil
	}
	return j.write(ctx, want)
}

// refresh updates an existing member, one step per call. If the instance's address has changed, refresh updates the
// cluster's list of members, rewrites the configuration and restarts etcd. The last step turns off force-new-cluster.
func (j *joining) refresh(ctx context.Context, v view, m member) (done bool, err error) {
	if j.have == nil {
		return false, final{fmt.Errorf("the instance is a member of the cluster, but its configuration file %s is missing: delete the instance and apply again", Path)}
	}
	want := j.have.at(j.Self.Addresses[0])
	switch {
	case !at(m.peers, j.Self.Addresses):
		return false, j.move(ctx, v, m, want.AdvertisePeers)
	case want.AdvertisePeers != j.have.AdvertisePeers || want.AdvertiseClient != j.have.AdvertiseClient:
		if err := j.write(ctx, want); err != nil {
			return false, err
		}
		j.have = &want
		return false, nil
	case len(m.clients) > 0 && !at(m.clients, j.Self.Addresses):
		return false, j.restartEtcd(ctx, v, m)
	}
	if j.have.Force {
		alone := *j.have
		alone.Force = false
		return true, j.write(ctx, alone)
	}
	return true, nil
}

// move updates a member's address in the cluster.
func (j *joining) move(ctx context.Context, v view, m member, url string) error {
	if err := v.checkQuorum(); err != nil {
		return err
	}
	return j.session.changeMembers(ctx, v, "change the address of "+m.label()+" to "+url, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberUpdate(ctx, m.id, []string{url})
		return err
	})
}

// restartEtcd makes etcd advertise its new client address, which etcd reads only at startup. It returns an error if a
// cluster with several voters would lose its quorum during the restart.
func (j *joining) restartEtcd(ctx context.Context, v view, m member) error {
	if j.restart {
		return fmt.Errorf("etcd was restarted but still advertises the old address %v to its clients", m.clients)
	}
	others := v.healthy()
	if v.unhealthy(m) == "" {
		others--
	}
	if voters := len(v.voters()); !m.learner && voters > 1 && others < quorum(voters) {
		return fmt.Errorf("%w: etcd must restart to advertise its new address, but the cluster would lose its quorum: %s", ErrUnsafe, v.summary())
	}
	if err := restart(ctx, j.Machine, j.Self.Instance); err != nil {
		return final{err}
	}
	j.restart = true
	return nil
}

// write writes the configuration and the files that it refers to. Its errors are not retried, since waiting for the
// cluster can't fix them.
func (j *joining) write(ctx context.Context, c configuration) error {
	if err := write(ctx, j.Machine, j.App, j.Self, c); err != nil {
		return final{err}
	}
	return nil
}
