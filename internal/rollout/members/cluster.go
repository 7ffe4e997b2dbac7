// Package members manages the membership of an App whose instances form a cluster, such as etcd, Galera or PostgreSQL. It decides when an instance
// joins, leaves or hands over leadership. The App type implements these operations for its software; see renderer.Clustered. "Cluster" and "member"
// refer to that software's cluster here, and a "node" is an Incus server.
//
// A replica is identified by its key, and has several instances while it is being replaced. Two properties of a plan recur in this package:
// Plan.Forming means that the new instances must form a new cluster instead of joining one. Plan.ReplacesCluster is the special case in which they do so from a
// restore point, and replace a whole existing cluster.
package members

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Type is an App type whose instances form a cluster.
type Type interface {
	renderer.Renderer
	renderer.Clustered
}

// Cluster manages the cluster of one App during a plan or an apply. It is used even if the App has a single replica.
type Cluster struct {
	Type Type
	Want plan.Request
	Plan plan.Plan
	Seen inventory.App // the App as it was when the apply began

	Reader    inventory.Reader
	Instances *instance.Client
	Volumes   *volume.Store
	Router    *traffic.Router
	Checker   *health.Checker
	Prober    renderer.Prober
	Clock     retry.Clock
	Log       func(ctx context.Context, message string, fields map[string]any)
	Warn      func(title, format string, args ...any)
	// LastKnown returns the apply's latest view of the App. It fills in the instances on offline nodes, for which the server reports only the names.
	LastKnown func() inventory.App

	resuming       []string  // the replicas that start on the volumes of their deleted instances; see AdoptIfLeaderless
	lastLeader     string    // the resuming replica that was the last leader; empty if that is unknown
	hadDownMembers bool      // members were down when Recover was called
	bootstrapOnce  sync.Once // lets only the first joining instance start a new cluster
	bootstrapErr   error
}

// Arguments of Read and clusterView for a view of the cluster that is not about a particular replica or instance.
const (
	noReplica  = ""
	noInstance = ""
)

// Read reads the App's instances from Incus, and returns the view of the cluster that the App type works with. Instances on offline nodes count as
// stopped. The replica key and the instance name select the result's Self, the instance that is about to change. Pass an empty name if that instance
// doesn't exist yet.
func (m *Cluster) Read(ctx context.Context, key, name string) (renderer.Cluster, error) {
	a, err := m.readApp(ctx)
	if err != nil {
		return renderer.Cluster{}, err
	}
	c := m.clusterView(a, key, name)
	if name != "" && c.Self.Instance == "" {
		return c, fmt.Errorf("instance %s was deleted or changed by another user or process", name)
	}
	return c, nil
}

// readApp reads the App's instances from Incus. Instances on offline nodes are filled in from an earlier view of the App.
func (m *Cluster) readApp(ctx context.Context) (inventory.App, error) {
	// While a cluster is forming, its instances are created concurrently, and LastKnown would race with that.
	prior := m.Seen
	if !m.Plan.Forming {
		prior = m.LastKnown()
	}
	a, err := m.Reader.Read(ctx, m.Want.App.Name, prior)
	if err != nil {
		return a, fmt.Errorf("could not read the App's instances: %w", err)
	}
	return a, nil
}

// clusterView converts the App's instances to a renderer.Cluster. key and name are as for Read.
func (m *Cluster) clusterView(a inventory.App, key, name string) renderer.Cluster {
	c := renderer.Cluster{App: m.Want.AppOf(key), Self: renderer.Peer{Replica: key}, Forming: m.Plan.Forming, Machine: m.Instances, Prober: m.Prober}
	// The replicas are the configured ones and, unless the whole cluster is replaced, those in Terraform's state.
	c.Replicas = slices.Collect(maps.Keys(m.Plan.Rendered))
	if !m.Plan.ReplacesCluster() {
		c.Replicas = slices.AppendSeq(c.Replicas, maps.Keys(m.Want.Prior.Generations))
	}

	for _, key := range a.Keys() {
		replica := a.Replicas[key]
		for _, i := range replica.Instances() {
			// If the plan replaces the cluster as a whole, hide the old instances (those of an earlier generation than the one that the plan creates), so
			// that the old and the new cluster never connect.
			if m.Plan.ReplacesCluster() && i.Tags.Generation < m.Plan.Tasks[0].Generation {
				continue
			}
			p := newPeer(key, i)
			p.Active = i == replica.Active
			c.Peers = append(c.Peers, p)
			if i.Name == name {
				c.Self = p
			}
		}
	}
	return c
}

func newPeer(key string, i *inventory.Instance) renderer.Peer {
	return renderer.Peer{Target: health.TargetOf(i), Replica: key, Generation: i.Tags.Generation, Running: i.Running(), Node: i.Node}
}

// Tolerates returns an error if it is unsafe to change the instance now, for example because the cluster would lose its quorum.
func (m *Cluster) Tolerates(ctx context.Context, key, name string, change renderer.ClusterStep) error {
	c, err := m.Read(ctx, key, name)
	if err != nil {
		return err
	}
	return m.Type.Preflight(ctx, c, change)
}

// ToleratesNew calls Tolerates for a task that creates an instance, with the kind of change that the task amounts to: add, replace or repair.
func (m *Cluster) ToleratesNew(ctx context.Context, t plan.Task) error {
	name, change := noInstance, renderer.StepAdd
	// The later cases take precedence. A replica that is in Terraform's state but has no current instance has lost its member.
	if _, isInState := m.Want.Prior.Generations[t.Replica.Key]; isInState {
		change = renderer.StepRepair
	}
	if t.Current != nil {
		name, change = t.Current.Name, renderer.StepReplace
	}
	if t.Fault != nil { // the current instance is a broken member
		change = renderer.StepRepair
	}
	return m.Tolerates(ctx, t.Replica.Key, name, change)
}

// MayHaveOwnWrites reports whether the volumes of an instance may hold the only copy of some writes, like those of a former primary that is stopped or
// cut off from the cluster. Only a member that replicates right now, or that the App type vouches for, is known to have none.
func (m *Cluster) MayHaveOwnWrites(ctx context.Context, i *inventory.Instance) (bool, error) {
	inspector, isInspector := m.Type.(renderer.Inspector)
	if !isInspector || i == nil || len(i.Mounts) == 0 {
		return false, nil
	}
	c, err := m.Read(ctx, i.Tags.Replica, i.Name)
	if err != nil {
		return false, err
	}

	member := inspector.Inspect(ctx, c).Members[i.Name]
	return member.Condition != renderer.Healthy && !member.Expendable, nil
}

// Join waits until a started instance has an address, and then adds it to the cluster. It bootstraps a new cluster first if necessary.
func (m *Cluster) Join(ctx context.Context, key string, s *health.Monitored, deadline time.Time) error {
	if err := m.Checker.AwaitAddress(ctx, s, deadline); err != nil {
		return err
	}

	c, err := m.Read(ctx, key, s.Name)
	if err != nil {
		return err
	}
	c.App = s.App
	// Tell the App type if the replica's data is on a volume that this instance doesn't mount, and if its volumes were restored.
	c.DataElsewhere = m.Plan.Forming && m.Volumes.DataElsewhere(key, s.Seen)
	isTrialRestore := c.App.Alone // the instance runs in isolation to test a backup
	c.Restored = m.Plan.RestorePoint != "" || m.Volumes.Restored() || isTrialRestore
	if err := m.bootstrap(ctx, c, deadline); err != nil {
		return err
	}
	if err := m.Type.Join(ctx, c); err != nil || !m.Resumes(key) {
		return err
	}
	return m.electOnce(ctx, c, deadline)
}

// Leave permanently removes an instance from the cluster. It marks the instance's volumes as unneeded, unless they may hold the only copy of some data.
func (m *Cluster) Leave(ctx context.Context, key string, i *inventory.Instance) error {
	a, err := m.readApp(ctx)
	if err != nil {
		return err
	}
	// The instance may no longer exist, so Self is built from i unless the view has a fresher entry.
	c := m.clusterView(a, key, noInstance)
	c.Self = newPeer(key, i)
	for _, p := range c.Peers {
		if p.Instance == i.Name {
			c.Self = p
		}
	}

	if err := m.Instances.ExpectExit(ctx, i); err != nil { // etcd exits when its member is removed
		return err
	}
	if err := m.Type.Leave(ctx, c); err != nil {
		return err
	}
	if m.Plan.Forming { // keep the volumes, because no other member has the data yet
		return nil
	}

	// If a broken member may have the only copy of some writes, the instance that replaces it has the member's name in its tag app.KeyRebuilds. An
	// instance that nothing replaces has its own name there, which counts until it is promoted and after it is demoted.
	keeps := func(other *inventory.Instance) bool {
		return other.Config[app.KeyRebuilds] == i.Name && (other.Name != i.Name || other.Tags.Phase == app.Candidate)
	}
	if keeps(i) || slices.ContainsFunc(a.Instances(), keeps) {
		m.warnOfKeptVolumes(i)
		return nil
	}
	return m.Volumes.MarkUnneeded(ctx, i)
}

// warnOfKeptVolumes tells the user that the volumes of a broken member were kept, and how to delete them.
func (m *Cluster) warnOfKeptVolumes(broken *inventory.Instance) {
	for _, device := range slices.Sorted(maps.Keys(broken.Mounts)) {
		mount := broken.Mounts[device]
		if slices.ContainsFunc(m.Want.App.Volumes, func(v renderer.Volume) bool { return v.Name == device && (v.Shared || v.Existing != "") }) {
			continue // other replicas use this volume too, or the provider hasn't created it
		}

		command := fmt.Sprintf("incus storage volume delete %s %s --project %s", mount.Pool, mount.Volume, m.Reader.Project())
		if mount.Local { // the volume exists only on that node
			command += " --target " + broken.Node
		}
		m.Warn("Volume of a broken member kept", "%s may have had the only copy of some writes. If no data is missing, delete its volume with `%s`.",
			broken.Name, command)
	}
}

// MayLead reports whether an instance that is no longer, or not yet, the active instance of its replica may be the leader, and so needs HandOver before
// it is deleted. It returns false in a quorum-based cluster, where Leave transfers the leadership.
func (m *Cluster) MayLead(i *inventory.Instance) bool {
	return i.Running() && m.Plan.Class != app.QuorumMember
}

// HandOver makes the App type transfer any role, such as database leader, away from an instance. The successor is a promoted, running
// instance: of the same replica if possible, otherwise preferably of a replica that is still configured. If there is none, HandOver does nothing.
func (m *Cluster) HandOver(ctx context.Context, key, from string) error {
	c, err := m.Read(ctx, key, from)
	if err != nil {
		return err
	}

	rank := func(p renderer.Peer) int {
		switch _, configured := m.Plan.Rendered[p.Replica]; {
		case p.Replica == key:
			return 0
		case configured:
			return 1
		}
		return 2
	}
	successors := slices.DeleteFunc(slices.Clone(c.Peers), func(p renderer.Peer) bool { return !p.Active || !p.Running || p.Instance == from })
	if len(successors) == 0 {
		return nil
	}

	to := slices.MinFunc(successors, func(a, b renderer.Peer) int { return rank(a) - rank(b) })
	err = m.Type.Promote(ctx, renderer.Handover{
		Blue: c.Self.Target, Green: to.Target, // the role moves from Blue to Green
		App: c.App, Replica: to.Replica, Generation: to.Generation, Peers: c.Peers, Machine: m.Instances, Look: m.Prober,
	})
	if err != nil {
		return fmt.Errorf("switchover from %s to %s: %w", from, to.Instance, err)
	}
	return nil
}

// Order returns the keys of the replicas to replace, in the order that the App type chooses, with the leader last. If an earlier apply left a candidate
// behind, its replica comes first, because the cluster tolerates only one change at a time.
func (m *Cluster) Order(ctx context.Context) ([]string, error) {
	var keys, inProgress []string
	for _, t := range m.Plan.Tasks {
		if t.Action != plan.Replace {
			continue
		}
		if keys = append(keys, t.Replica.Key); t.Candidate != nil {
			inProgress = append(inProgress, t.Replica.Key)
		}
	}
	if len(keys) < 2 {
		return keys, nil
	}

	sorted, err := m.LeaderLast(ctx, keys)
	if err != nil {
		return nil, err
	}
	return slices.Concat(inProgress, slices.DeleteFunc(sorted, func(key string) bool { return slices.Contains(inProgress, key) })), nil
}
