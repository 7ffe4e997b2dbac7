package app

// Class describes what happens if the old and the new instance of an App run at the same time. It is derived from the App type and
// any exclusive volumes or devices. Users can't set it, because a wrong class could cause data loss.
type Class int

// Values of Class.
const (
	Stateless       Class = 1 // the old and the new instance can run side by side
	LeaseGuarded    Class = 2 // both can run, but the software's own lock keeps only one active
	Asymmetric      Class = 3 // the new instance joins read-only, then a switchover follows
	ScaleOut        Class = 4 // both serve; the old one is drained
	QuorumMember    Class = 5 // instances vote, so adding or removing one changes the quorum
	ExclusiveHolder Class = 6 // instances must not overlap: only one can use the data or device
)

var classNames = map[Class]string{
	Stateless:       "stateless",
	LeaseGuarded:    "lease-guarded singleton",
	Asymmetric:      "asymmetric handover",
	ScaleOut:        "symmetric scale-out",
	QuorumMember:    "quorum member",
	ExclusiveHolder: "exclusive",
}

func (c Class) String() string { return classNames[c] }

// Peers reports whether the replicas form a cluster that replicates data, such as PostgreSQL or etcd.
func (c Class) Peers() bool { return c == Asymmetric || c == QuorumMember }

// AllowsRolling reports whether the class uses rolling updates: replicas are replaced one at a time, and old and new instances run together.
func (c Class) AllowsRolling() bool { return !c.Atomic() && c != ExclusiveHolder }

// Atomic reports whether all replicas are rolled back if one fails. Rollouts of other classes stop at the failed
// replica.
func (c Class) Atomic() bool { return c == Stateless || c == LeaseGuarded }
