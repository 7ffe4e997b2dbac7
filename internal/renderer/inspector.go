package renderer

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Inspector is a Clustered type that can check a deployed cluster between two applies. The plan, `homelabops status` and the monitor all use it.
type Inspector interface {
	// Inspect runs the checks of the health gate on all members, and changes nothing. The monitor has no Terraform configuration, so
	// Cluster.App has only the name, the Binding, and in Config the configuration of one instance. Cluster.Peers are the active instances
	// on nodes that answer.
	Inspect(ctx context.Context, c Cluster) Inspection
}

// Inspection is the state of a cluster at one moment. The zero value means that the instances form no cluster.
type Inspection struct {
	// Outage is the reason why the cluster as a whole fails its health check, such as a missing leader; nil if it passes.
	Outage error
	// Members has at least the running members, by instance name.
	Members map[string]Member
	// Risks has a sentence for each danger to a cluster that still works, such as a disk that fills. The keys identify them over time.
	Risks map[string]string
	// Warnings are about settings that the cluster lacks. The monitor doesn't report them.
	Warnings app.Warnings
}

// Member is the state of one instance in its cluster.
type Member struct {
	Condition Condition
	Cause     error  // why it is not Healthy
	Role      string // in the words of its software, such as "primary"; empty if unknown
	Leads     bool   // it is the primary or the leader
	Lag       *int64 // bytes that a standby has yet to replay; nil for other members
	// Progress grows while the member catches up. A Broken member whose Progress has grown since the last inspection is only slow.
	Progress int64
	// Expendable is set if the other members certainly have all data of a Broken member. Otherwise a rebuild keeps its volumes.
	Expendable bool
}

// Condition reports whether a member works, and whether a new instance would help if it doesn't.
type Condition int

// The conditions of a member.
const (
	Healthy    Condition = iota + 1
	CatchingUp           // it is copying or replaying data, and will be healthy without help
	Failing              // a new instance might not help, for example because the node is cut off
	Broken               // the fault is in the instance or its data, so a new instance repairs it
)
