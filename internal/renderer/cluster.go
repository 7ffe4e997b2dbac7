package renderer

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// Clustered is a Renderer whose instances form a cluster, such as etcd or PostgreSQL (app.Asymmetric, app.ScaleOut or
// app.QuorumMember). The engine replaces one replica at a time and calls Preflight before each step. Each new instance
// gets new volumes and copies its data from the peers.
//
// To replace an instance, the engine:
//  1. calls Preflight with StepReplace
//  2. starts the candidate and calls Join for it
//  3. waits for the health gate
//  4. calls Promote, then Leave for the old instance
//  5. deletes the old instance
//
// To roll back while the old instance exists, the engine promotes the old instance again, calls Leave for the candidate,
// and deletes the candidate.
type Clustered interface {
	// Preflight returns an error if a step is not safe now. The error says why, for example how many members are healthy.
	Preflight(ctx context.Context, c Cluster, step ClusterStep) error
	// Join adds a started instance to the cluster. It registers the instance with the peers if necessary, and writes the
	// configuration that needs the instance's address. Join must be idempotent: it is called again after a crash, even for a
	// promoted instance. If Cluster.Forming is set, Join is called once for each peer, and the peers create the cluster
	// together.
	Join(ctx context.Context, c Cluster) error
	// Leave removes an instance from the cluster before the engine stops and deletes it. It returns nil if the instance is not
	// a member, and an error if the cluster can't tolerate its loss.
	Leave(ctx context.Context, c Cluster) error
	// Order returns the replicas in the order in which they should be replaced, the leader last.
	Order(ctx context.Context, c Cluster, keys []string) ([]string, error)
	// ReplicatedFolders returns the folders that a new member fills by itself. Each member starts with new volumes, so the engine refuses an
	// update that would delete a volume elsewhere.
	ReplicatedFolders(a App) []string
}

// SkewChecker is a Clustered type whose version must be compatible with other Apps in its cluster.
type SkewChecker interface {
	// CheckSkew checks the App's version against those of the other Apps, during the plan and again before the apply. It returns an
	// error if it can't read a version. The `planned` map has the versions of the Apps in the same plan, keyed by App name.
	CheckSkew(ctx context.Context, c Cluster, planned map[string]string) (version.Compatibility, error)
}

// Recoverer is a Clustered type that needs all its instances to recover from a complete outage. The engine starts all stopped
// instances before it waits for any of them.
type Recoverer interface {
	// Recovery describes the recovery steps for display in the plan, without a trailing period. It must not change the
	// cluster.
	Recovery(ctx context.Context, c Cluster) string
	// Recover prepares the instances to restore their cluster, but doesn't wait for the result. Each apply calls it after
	// starting the stopped instances, before any other change. Cluster.Self is empty.
	Recover(ctx context.Context, c Cluster) error
}

// ClusterStep is a kind of change to a cluster's membership.
type ClusterStep string

// Steps.
const (
	StepAdd     ClusterStep = "add"     // scale up by one replica
	StepReplace ClusterStep = "replace" // a new instance takes over from an old one
	StepRepair  ClusterStep = "repair"  // a replica gets a new instance because its old one is gone, dead or Broken
	StepRemove  ClusterStep = "remove"  // scale down by one replica
	StepRestart ClusterStep = "restart" // an instance stops, and returns with its data
)

// Cluster is the input for the methods of Clustered.
type Cluster struct {
	App      App
	Self     Peer     // instance that the step acts on; if it doesn't exist yet, only Replica is set
	Peers    []Peer   // all existing instances of the App, including Self, sorted by replica and generation
	Replicas []string // keys of the replicas in the configuration or in Terraform's state, even if they have no instance
	Forming  bool     // there is no cluster yet
	// DataElsewhere means that the replica's data is on a volume that Self doesn't mount, left behind by a deleted instance.
	// It is set only in calls to Join, and only if Forming is true.
	DataElsewhere bool
	// Restored means that a volume has the data of a backup or a restore point. The cluster must not start without that data, and may find other
	// passwords and settings in it than the configured ones. It is set only in calls to Found and Join.
	Restored bool
	Machine  Machine
	Prober   Prober
}

// Peer is an instance of a clustered App.
type Peer struct {
	Target
	Replica    string
	Generation int
	Active     bool // whether the instance has been promoted
	Running    bool
	Node       string
}

// Place returns the name of the instance and, in a cluster, of its node.
func (p Peer) Place() string {
	if p.Node == "" {
		return p.Instance
	}
	return p.Instance + " on " + p.Node
}

// Running returns the running peers that have an address.
func (c Cluster) Running() []Peer {
	var all []Peer
	for _, p := range c.Peers {
		if p.Running && len(p.Addresses) > 0 {
			all = append(all, p)
		}
	}
	return all
}
