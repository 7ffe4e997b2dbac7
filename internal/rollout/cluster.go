package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// The instances of some App types, such as etcd and PostgreSQL, form a cluster. The App type defines how an instance joins and leaves it.

// clustered returns the App type as a renderer.Clustered if it implements that interface, even for an App with a single replica.
func (r *run) clustered() (renderer.Clustered, bool) {
	c, ok := r.kind.(renderer.Clustered)
	return c, ok
}

// cluster reads the App's instances from Incus. Instances on offline nodes count as stopped. Cluster.Self, the instance about to
// change, is identified by its replica key and instance name. Pass an empty name if it doesn't exist yet.
func (r *run) cluster(ctx context.Context, key, name string) (renderer.Cluster, error) {
	prior := r.seen // while a cluster is forming, lastKnown would race with writes to r.replicas
	if !r.forming {
		prior = r.lastKnown()
	}
	a, err := r.reader().Read(ctx, r.want.App.Name, prior)
	if err != nil {
		return renderer.Cluster{}, fmt.Errorf("could not read the App's instances: %w", err)
	}
	c := r.clusterOf(a, key, name)
	if name != "" && c.Self.Instance == "" {
		return c, fmt.Errorf("instance %s was deleted or changed by another user or process", name)
	}
	return c, nil
}

func (r *run) clusterOf(a inventory.App, key, name string) renderer.Cluster {
	c := renderer.Cluster{App: r.want.AppOf(key), Self: renderer.Peer{Replica: key}, Forming: r.forming, Machine: r.instances, Look: r.Look}
	c.Replicas = slices.AppendSeq(slices.Collect(maps.Keys(r.plan.Rendered)), maps.Keys(r.want.Prior.Generations))
	for _, key := range a.Keys() {
		replica := a.Replicas[key]
		for _, i := range replica.Instances() {
			p := peer(key, i)
			p.Active = i == replica.Active
			c.Peers = append(c.Peers, p)
			if i.Name == name {
				c.Self = p
			}
		}
	}
	return c
}

func peer(key string, i *inventory.Instance) renderer.Peer {
	return renderer.Peer{Target: health.TargetOf(i), Replica: key, Generation: i.Tags.Generation, Running: i.Running, Node: i.Node}
}

// handOver makes the App type transfer a role, such as database leader, to another instance.
func (r *run) handOver(ctx context.Context, c renderer.Cluster, from renderer.Target, to renderer.Peer) error {
	err := r.kind.Promote(ctx, renderer.Handover{
		App: c.App, Replica: to.Replica, Generation: to.Generation, Blue: from, Green: to.Target, Peers: c.Peers, Machine: r.instances, Look: r.Look,
	})
	if err != nil {
		return fmt.Errorf("switchover from %s to %s: %w", from.Instance, to.Instance, err)
	}
	return nil
}

// tolerates returns an error if it is unsafe to change the instance now, for example because the cluster would lose its quorum.
func (r *run) tolerates(ctx context.Context, key, name string, change renderer.ClusterStep) error {
	clustered, _ := r.clustered()
	c, err := r.cluster(ctx, key, name)
	if err == nil {
		err = clustered.Preflight(ctx, c, change)
	}
	return err
}

// checkCluster returns an error if the replica's planned change is currently unsafe for the cluster.
func (r *run) checkCluster(ctx context.Context, rep *replica) error {
	name, change := "", renderer.StepAdd
	if _, known := r.want.Prior.Generations[rep.Replica.Key]; known {
		change = renderer.StepRepair
	}
	if rep.Current != nil {
		name, change = rep.Current.Name, renderer.StepReplace
	}
	if err := r.tolerates(ctx, rep.Replica.Key, name, change); err != nil {
		return refusedError{err}
	}
	return nil
}

func (r *run) join(ctx context.Context, rep *replica) error {
	return r.joinCluster(ctx, rep.Replica.Key, &rep.next, rep.deadline)
}

// joinCluster waits until a started instance has an address, and makes it a member of the App's cluster. It does nothing if the
// App's instances don't form a cluster.
func (r *run) joinCluster(ctx context.Context, key string, s *health.Subject, deadline time.Time) error {
	clustered, ok := r.clustered()
	if !ok {
		return nil
	}
	if err := r.waitForAddress(ctx, s, deadline); err != nil {
		return err
	}
	c, err := r.cluster(ctx, key, s.Name)
	if err == nil {
		c.App, c.DataElsewhere = s.App, r.forming && r.volumes.DataElsewhere(key, s.Seen)
		err = clustered.Join(ctx, c)
	}
	return err
}

func (r *run) waitForAddress(ctx context.Context, s *health.Subject, deadline time.Time) error {
	gate := health.Gate{Deadline: deadline}
	err := health.Wait(ctx, r.Clock, &gate, health.Every(retry.CheckPause), func(ctx context.Context) error { return r.checker.HasAddress(ctx, s) })
	switch {
	case err == nil:
		return nil
	case health.IsTerminal(err):
		return gateError{err}
	case errors.Is(err, health.ErrTimeout):
		return gateError{health.WithLast(errors.New("the instance got no address in time"), gate.Last())}
	}
	return health.WithLast(explainCancel(err), gate.Last())
}

// form creates a new cluster. Its instances join when all of them have an address.
func (r *run) form(ctx context.Context) error {
	err := r.each(ctx, createParallel, plan.Create, func(ctx context.Context, rep *replica) error {
		if err := r.stepsBefore(plan.JoinCluster)(ctx, rep); err != nil {
			return err
		}
		if err := r.waitForAddress(ctx, &rep.next, rep.deadline); err != nil {
			return r.failed(rep, plan.StartInstance, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// All instances join at once, regardless of createParallel, because each may wait for the others.
	group, all := errgroup.WithContext(ctx)
	for _, rep := range r.replicas {
		if rep.Action == plan.Create {
			group.Go(func() error { return r.stepsBefore(plan.Promote)(all, rep) })
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return r.each(ctx, createParallel, plan.Create, r.steps)
}

// replaceMembers adds and replaces the members of a cluster, one at a time. It stops at the first replica that fails. Only that replica
// is rolled back; replicas that are already updated stay updated.
func (r *run) replaceMembers(ctx context.Context) error {
	for _, rep := range r.replicas {
		if err := r.removeRetired(ctx, rep); err != nil {
			return &stepError{doing: "delete the instances that an earlier apply replaced", err: err}
		}
	}
	if err := r.each(ctx, 1, plan.Create, r.steps); err != nil {
		return err
	}
	order, err := r.order(ctx)
	if err != nil {
		return &stepError{doing: "determine the order in which to replace replicas", err: err}
	}
	for _, rep := range order {
		if err := r.steps(ctx, rep); err != nil {
			return err
		}
	}
	return nil
}

// order returns the replicas to replace, in the order that the App type chooses: the leader is last. If an earlier apply left a
// candidate, its replica comes first, because the cluster tolerates only one change at a time.
func (r *run) order(ctx context.Context) ([]*replica, error) {
	var replaced []*replica
	var keys []string
	for _, rep := range r.replicas {
		if rep.Action == plan.Replace {
			replaced, keys = append(replaced, rep), append(keys, rep.Replica.Key)
		}
	}
	if len(keys) < 2 {
		return replaced, nil
	}
	clustered, _ := r.clustered()
	c, err := r.cluster(ctx, keys[0], "")
	if err != nil {
		return nil, err
	}
	sorted, err := clustered.Order(ctx, c, keys)
	if err != nil {
		return nil, err
	}
	if same := slices.Sorted(slices.Values(sorted)); !slices.Equal(same, slices.Sorted(slices.Values(keys))) {
		return nil, fmt.Errorf("the App type %s can't sort replicas %v: it returned %v. This is a bug in the provider, please report it", r.want.App.Type, keys, sorted)
	}
	position := func(rep *replica) int {
		if rep.Candidate != nil {
			return -1
		}
		return slices.Index(sorted, rep.Replica.Key)
	}
	slices.SortStableFunc(replaced, func(a, b *replica) int { return cmp.Compare(position(a), position(b)) })
	return replaced, nil
}

// announceNew gives the new instance's address to dependent Apps before a switchover. They keep the old instance's address too,
// because either instance can be the leader during the switchover.
func (r *run) announceNew(ctx context.Context, rep *replica) error {
	if r.plan.Class != app.Asymmetric {
		return nil
	}
	r.announcer.Include(rep.next.Seen)
	return r.announcer.Announce(ctx, []*inventory.Instance{rep.next.Seen}, nil)
}

// leave removes an instance permanently from the App's cluster.
func (r *run) leave(ctx context.Context, key string, i *inventory.Instance) error {
	clustered, ok := r.clustered()
	if !ok {
		return nil
	}
	c, err := r.cluster(ctx, key, "")
	if err != nil {
		return err
	}
	c.Self = peer(key, i)
	for _, p := range c.Peers {
		if p.Instance == i.Name {
			c.Self = p
		}
	}
	r.log(ctx, "remove "+i.Name+" from its cluster", nil)
	if err := clustered.Leave(ctx, c); err != nil {
		return fmt.Errorf("could not remove %s from the App's cluster: %w", i.Name, err)
	}
	if r.forming {
		return nil // keep the volumes: no other member has the data
	}
	return r.volumes.Forgo(ctx, i)
}

// remove deletes an instance. For a cluster member, it also ends the membership first and deletes the instance's own volumes afterwards.
func (r *run) remove(ctx context.Context, key string, i *inventory.Instance) error {
	if !r.plan.Class.Rolls() {
		return r.deleteInstance(ctx, i)
	}
	// When an interrupted create starts over, it deletes the whole half-formed cluster, so there is no need to call leave.
	unformed := r.forming && !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.Candidate != nil })
	if !i.Protected() && !unformed {
		if err := r.leave(ctx, key, i); err != nil {
			return err
		}
	}
	if err := r.deleteInstance(ctx, i); err != nil {
		return err
	}
	return r.volumes.DeleteGeneration(ctx, i)
}

// deleteInstance deletes an instance. It uses Discard for a stopped candidate, because Incus may still be processing a start request
// from a killed apply.
func (r *run) deleteInstance(ctx context.Context, i *inventory.Instance) error {
	if i.Tags.Phase == app.Candidate && !i.Running && !i.Protected() {
		return r.instances.Discard(ctx, i.Name)
	}
	return r.instances.Delete(ctx, i)
}

// handOverFrom transfers leadership away from a leftover instance. The successor is a promoted, running instance, preferably of the
// same replica. Quorum-based clusters don't need this.
func (r *run) handOverFrom(ctx context.Context, key string, i *inventory.Instance) error {
	if !r.plan.Class.Rolls() || r.forming || r.plan.Class == app.QuorumMember || !i.Running {
		return nil
	}
	c, err := r.cluster(ctx, key, i.Name)
	if err != nil {
		return err
	}
	successor := func(same bool) int {
		return slices.IndexFunc(c.Peers, func(p renderer.Peer) bool {
			return p.Active && p.Running && p.Instance != i.Name && (!same || p.Replica == key)
		})
	}
	to := successor(true)
	if to < 0 {
		to = successor(false)
	}
	if to < 0 {
		return nil
	}
	return r.handOver(ctx, c, c.Self.Target, c.Peers[to])
}

// releaseMember prepares the removal of a cluster member: it transfers leadership to another member and drains the member's connections.
func (r *run) releaseMember(ctx context.Context, rep *replica) error {
	if err := r.tolerates(ctx, rep.Replica.Key, rep.Current.Name, renderer.StepRemove); err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	c, err := r.cluster(ctx, rep.Replica.Key, rep.Current.Name)
	if err != nil {
		return err
	}
	if to := slices.IndexFunc(c.Peers, func(p renderer.Peer) bool { return p.Active && p.Running && r.wants(p.Replica) }); to >= 0 {
		if err := r.handOver(ctx, c, c.Self.Target, c.Peers[to]); err != nil {
			return err
		}
	}
	if err := r.announcer.Announce(ctx, nil, r.oldInstances(rep)); err != nil {
		return fmt.Errorf("could not update the Apps that use this App as an upstream: %w", err)
	}
	return r.drainer.Drain(ctx, rep.Current)
}

// wants reports whether a replica is still configured.
func (r *run) wants(key string) bool {
	_, ok := r.plan.Rendered[key]
	return ok
}
