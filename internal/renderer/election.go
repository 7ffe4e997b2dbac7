package renderer

import "context"

// Elector is a Clustered type whose members refuse to elect a leader if none of them is known to have all writes.
type Elector interface {
	// LacksLeader reports whether the cluster has no leader and won't elect one by itself. It may wait for an election that is under way. It returns false
	// if it can't tell. last is the instance that has led last, and so has all writes, or "" if that is unknown.
	LacksLeader(ctx context.Context, c Cluster) (lacks bool, last string)
	// Elect makes a member the leader, unless the cluster has one. It must leave the data of all other members as it is, including that of members that
	// return later. c.Self is empty.
	Elect(ctx context.Context, c Cluster, e Election) (Elected, error)
	// EndElection lifts what Elect has done to protect the other members' data, if all members follow the leader now. Each apply calls it after it has
	// deleted the old instances.
	EndElection(ctx context.Context, c Cluster) error
}

// Election says how Elector.Elect chooses the leader.
type Election struct {
	// Force accepts the loss of writes. Without it, each of Cluster.Replicas must take part, so that the leader has all writes.
	Force bool
	// To is the instance or the node of the new leader. If it is empty, the member with the latest data is chosen.
	To string
}

// Elected is the result of Elector.Elect.
type Elected struct {
	Leader Peer
	WasSet bool   // the cluster already had this leader
	Loss   string // sentences that say which writes the leader may lack; empty if it has all
}

// SecretChanger is a Clustered type whose members take new secrets while they run. A new secrets_wo_version then replaces no instance.
type SecretChanger interface {
	// ChangesSecrets reports whether this applies to the App.
	ChangesSecrets(a App) bool
	// ChangeSecrets puts the secrets of c.App into effect in the cluster and in all of c.Peers. It must be idempotent, and must not need the former
	// secrets. If replaces is set, the rollout goes on to replace the instances, and a secret that only clients use should wait for the last Promote,
	// because the clients get it only afterwards. c.Self is empty.
	ChangeSecrets(ctx context.Context, c Cluster, replaces bool) error
}
