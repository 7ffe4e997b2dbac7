package plan

import "github.com/homelabops/terraform-provider-homelabops/internal/app/page"

// This file defines the parts of a Request that apply only to the services of a stack.

// StackStrategy is the way in which an apply changes a stack. Users see it in the attribute rollout_plan.strategy.
type StackStrategy string

// The strategies of a stack.
const (
	StackCreate   StackStrategy = "create"   // the stack is new
	StackInPlace  StackStrategy = "in-place" // no service gets a new instance
	StackRolling  StackStrategy = "rolling"  // new instances start beside the old ones, without a restore point
	StackReplace  StackStrategy = "replace"  // only the replaced services stop, without a restore point
	StackRecreate StackStrategy = "recreate" // all services stop for one restore point
)

// StartsFirst reports whether the service's new instances start while the old ones still run. In such an update, the requests of the stack's other
// services have StackInPlace.
func (r Request) StartsFirst() bool { return r.Stack == StackRolling }

// LeavesData reports whether the update leaves the stack's data untouched, because none of the new instances can write to it.
func (r Request) LeavesData() bool { return r.Stack == StackReplace }

// RootDisk specifies whether a rollback resets the root disks of a service whose instances are not replaced.
type RootDisk int

// The values of RootDisk.
const (
	LeaveDisk        RootDisk = iota // never reset them
	ResetDiskIfQuick                 // reset them, unless the storage pool would have to copy a disk during the downtime
	ResetDisk                        // always reset them
)

// Neighbours describes how a service is connected to workloads outside its stack.
type Neighbours struct {
	Stacks     []string   // the other stacks that share a network with the service
	Clients    []string   // outside clients that can write to the stack's data through the service
	OfDatabase bool       // the service is a database, and some of its Clients are other stacks
	Stores     []string   // the data of other stacks that the service can write to
	Backends   []string   // the Apps outside the stack to which the service may forward requests
	Proxy      page.Proxy // how certain it is that the service is a proxy for Backends
	// NamesDatabase is set if an environment variable contains the address of a database outside the stack.
	NamesDatabase bool
}
