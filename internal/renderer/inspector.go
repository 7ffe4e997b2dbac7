package renderer

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Inspector is implemented by Clustered App types that can check the health of a deployed cluster outside of a rollout. The plan, `homelabops status` and
// the monitor all use it.
type Inspector interface {
	// Inspect runs the same checks as a rollout's health gate on all members, and changes nothing.
	//
	// The monitor has no access to the Terraform configuration, so c.App contains only the name, the Binding, and one instance's configuration in Config.
	// c.Peers lists the active instances on the nodes that are reachable.
	Inspect(ctx context.Context, c Cluster) Inspection
}

// Inspection is the state of a cluster at one moment. The zero value means that the App's instances don't form a cluster.
type Inspection struct {
	// Outage is the reason why the cluster as a whole fails its health check, such as a missing leader; nil if it passes.
	Outage error
	// WayOut tells the user how to end the outage, in sentences without the final period. It is optional.
	WayOut string
	// Members holds at least the running members, keyed by instance name.
	Members map[string]Member
	// Risks describes each threat to a cluster that still works, such as a disk that is filling up, in one sentence. A risk keeps its key from one
	// inspection to the next.
	Risks map[string]string
	// Warnings point out settings that the cluster lacks. The monitor doesn't report them.
	Warnings app.Warnings
}

// Member is the state of one instance in its cluster.
type Member struct {
	Condition Condition
	Cause     error  // why Condition is not Healthy
	Role      string // in the software's own terms, such as "primary"; empty if unknown
	Leads     bool   // the member is the primary or the leader
	Lag       *int64 // bytes that a standby has yet to replay; nil for other members
	// Progress is a counter that grows while the member catches up. If it has grown since the last inspection, a member that appears Broken is merely slow.
	Progress int64
	// Expendable is set if the other members are certain to have all the data of this member. If it is not set, rebuilding a Broken member keeps the
	// member's volumes.
	Expendable bool
}

// Condition describes whether a member works and, if it doesn't, whether replacing its instance would help.
type Condition int

// The conditions of a member.
const (
	Healthy    Condition = iota + 1
	CatchingUp           // the member is copying or replaying data, and will become healthy by itself
	Failing              // unhealthy, but a new instance might not help, for example because the node is cut off
	Broken               // unhealthy because of the instance or its data, so a new instance repairs it
)
