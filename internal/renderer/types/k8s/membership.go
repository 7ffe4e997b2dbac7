package k8s

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// formTimeout is how long an instance waits for its turn to join a new cluster. If the instance ahead of it fails, that
// instance's health gate usually times out first.
const formTimeout = time.Hour

// others returns the running, promoted instances except c.Self. It omits candidates, because a candidate may have created a
// separate cluster.
func others(c renderer.Cluster) []renderer.Target {
	var all []renderer.Target
	for _, p := range c.Running() {
		if p.Active && p.Instance != c.Self.Instance {
			all = append(all, p.Target)
		}
	}
	return all
}

// clusterID returns the UID of the namespace kube-system, which identifies a cluster. It returns an error if no server is ready.
func clusterID(ctx context.Context, look renderer.Prober, servers ...renderer.Target) (string, error) {
	api := clientFor(look, servers...)
	defer api.close()
	var namespace struct{ Metadata metadata }
	err := api.get(ctx, "/api/v1/namespaces/kube-system", &namespace)
	return namespace.Metadata.UID, err
}

// Recovery implements renderer.Recoverer.
func (ControlPlane) Recovery(context.Context, renderer.Cluster) string {
	return "The apply first starts all stopped instances. It replaces deleted instances only if etcd has a quorum"
}

// Recover implements renderer.Recoverer. It removes the etcd members of deleted instances, which still count toward the quorum.
func (ControlPlane) Recover(ctx context.Context, c renderer.Cluster) (err error) {
	// Ignore the error that withEtcd returns without a quorum: etcd recovers by itself once most members are running.
	_ = withEtcd(ctx, c, func(all members) error {
		err = all.removeLost(ctx)
		return nil
	})
	return err
}

// Preflight implements renderer.Clustered.
func (ControlPlane) Preflight(ctx context.Context, c renderer.Cluster, step renderer.ClusterStep) error {
	for _, p := range c.Running() {
		// Refuse a switch from stacked to external etcd. The candidate could still join the stacked etcd, and Leave removes no members
		// if upstreams.etcd is set. A rollback would then leave a dead member behind, which could break the quorum.
		if !stacked(c.App) && p.Active && c.Prober.TCP(ctx, p.Target, renderer.TCPProbe{Port: etcdPort}) == nil {
			return fmt.Errorf("%s runs its own etcd, and an existing cluster can't switch to another etcd: remove upstreams.etcd", p.Instance)
		}
	}
	return retry(ctx, changeTimeout, func() error {
		if step == renderer.StepRemove {
			if _, err := clusterID(ctx, c.Prober, others(c)...); err != nil {
				return err
			}
		}
		return withEtcd(ctx, c, func(all members) error {
			if step == renderer.StepRemove {
				return all.withoutLost().toleratesLoss(all.of(c.Self.Instance))
			}
			return all.toleratesJoin()
		})
	})
}

// Join implements renderer.Clustered. It writes joinPath, which lets the instance start Kubernetes.
func (ControlPlane) Join(ctx context.Context, c renderer.Cluster) error {
	if c.Self.Active {
		return nil
	}
	servers, timeout := others(c), changeTimeout
	if c.Forming {
		n := slices.IndexFunc(c.Peers, func(p renderer.Peer) bool { return p.Instance == c.Self.Instance })
		if n == 0 {
			return c.Machine.PushFile(ctx, c.Self.Instance, renderer.File{Path: joinPath, Content: "init\n"})
		}
		servers, timeout = []renderer.Target{c.Peers[n-1].Target}, formTimeout // etcd accepts one new member at a time
	}
	api := clientFor(c.Prober, servers...)
	defer api.close()
	return retry(ctx, timeout, func() error {
		if !c.Forming {
			if err := withEtcd(ctx, c, func(all members) error { return all.removeLost(ctx) }); err != nil {
				return err
			}
		}
		if err := api.cleanUpNodes(ctx, c); err != nil {
			return err
		}
		return c.Machine.PushFile(ctx, c.Self.Instance, renderer.File{Path: joinPath, Content: api.address + "\n"})
	})
}

// Promote implements renderer.Renderer. It waits until the candidate can replace the old instance.
func (ControlPlane) Promote(ctx context.Context, h renderer.Handover) error {
	c, ok := candidateOf(h)
	if !ok {
		return nil
	}
	api := clientFor(h.Look, h.Green)
	defer api.close()
	return retry(ctx, promoteTimeout, func() error {
		if err := checkJoined(ctx, c); err != nil || h.Blue.Instance == "" {
			return err
		}
		if old, err := api.node(ctx, h.Blue.Instance); err != nil || !old.ready() {
			return err
		}
		return api.checkNode(ctx, h.Green.Instance, h.App.Version) // the pods evicted from the old Node will need somewhere to run
	})
}

// checkJoined returns an error unless Self has the cluster's data. With stacked etcd, Self must also be a voting member.
func checkJoined(ctx context.Context, c renderer.Cluster) error {
	if !slices.ContainsFunc(c.Peers, func(p renderer.Peer) bool { return p.Active }) {
		c.Peers = slices.Clone(c.Peers)
		c.Peers[0].Active = true // the first instance has created the cluster
	}
	own, err := clusterID(ctx, c.Prober, c.Self.Target)
	if err != nil {
		return err
	}
	switch id, err := clusterID(ctx, c.Prober, others(renderer.Cluster{Peers: c.Peers})...); {
	case err != nil:
		return err
	case id != own:
		return renderer.Terminal(fmt.Errorf("the instance has created another cluster instead of joining the existing cluster. Configure it to join the server listed in the file %s, and to use the same etcd as that server", joinPath))
	case !stacked(c.App) && c.Prober.TCP(ctx, c.Self.Target, renderer.TCPProbe{Port: etcdPort}) == nil:
		return renderer.Terminal(fmt.Errorf("the instance runs its own etcd, although upstreams.etcd is set. Remove upstreams.etcd, or configure Kubernetes to use the etcd addresses in the file %s", folder+etcdUpstream))
	}
	return withEtcd(ctx, c, func(all members) error {
		if m := all.of(c.Self.Instance); m == nil || m.IsLearner || m.unhealthy != nil {
			return errors.New("the instance is not a healthy voting member of etcd: " + all.String())
		}
		return nil
	})
}

// Leave implements renderer.Clustered.
func (ControlPlane) Leave(ctx context.Context, c renderer.Cluster) error {
	if c.Forming {
		return nil
	}
	api := clientFor(c.Prober, others(c)...)
	defer api.close()
	if err := api.drain(ctx, c); err != nil {
		return err
	}
	err := retry(ctx, changeTimeout, func() error {
		return withEtcd(ctx, c, func(all members) error {
			// First remove the members that match no instance: the instance was deleted, or stopped before its member got a name.
			if err := all.removeLost(ctx); err != nil {
				return err
			}
			if m := all.of(c.Self.Instance); m != nil {
				return all.withoutLost().remove(ctx, m)
			}
			return nil
		})
	})
	if err != nil {
		return errors.Join(err, api.uncordon(ctx, c.Self.Instance))
	}
	return api.deleteNode(ctx, c.Self.Instance) // must come last: deleting a Node makes k3s remove its etcd member
}

// Order implements renderer.Clustered.
func (ControlPlane) Order(ctx context.Context, c renderer.Cluster, keys []string) ([]string, error) {
	// Put the etcd leader last. Errors are ignored: any order is safe, and Preflight reports an unhealthy etcd.
	_ = withEtcd(ctx, c, func(all members) error {
		for _, m := range all {
			if n := slices.Index(keys, m.peer.Replica); m.leader && n >= 0 {
				keys = slices.Concat(keys[:n], keys[n+1:], keys[n:n+1])
			}
		}
		return nil
	})
	return keys, nil
}

// ReplicatedFolders implements renderer.Clustered.
func (ControlPlane) ReplicatedFolders(renderer.App) []string { return nodeFolders }
