package plan

import "github.com/homelabops/terraform-provider-homelabops/internal/app/page"

// StackStrategy says how a stack is changed. The attribute rollout_plan.strategy shows it.
type StackStrategy string

// The strategies of a stack.
const (
	StackCreate   StackStrategy = "create"   // the stack is new
	StackInPlace  StackStrategy = "in-place" // no service gets a new instance
	StackRolling  StackStrategy = "rolling"  // new instances start beside the old ones, without a restore point
	StackReplace  StackStrategy = "replace"  // only the replaced services stop, without a restore point
	StackRecreate StackStrategy = "recreate" // all services stop for one restore point
)

// StartsFirst reports whether the new instances of a service start beside the old ones. The other services of its stack have StackInPlace.
func (r Request) StartsFirst() bool { return r.Stack == StackRolling }

// LeavesData reports whether no new instance of the group can touch data.
func (r Request) LeavesData() bool { return r.Stack == StackReplace }

// RootDisk reports whether a rollback resets the root disks of a service that keeps its instances.
type RootDisk int

// The values of RootDisk.
const (
	LeaveDisk        RootDisk = iota
	ResetDiskIfQuick          // unless its pool would copy the disk in the downtime
	ResetDisk
)

// Neighbours describes the ties between a service and other stacks.
type Neighbours struct {
	Stacks     []string   // those on a network with it
	Clients    []string   // can write to the stack's data through the service
	OfDatabase bool       // some of them are other stacks, and the service is a database
	Stores     []string   // the data of other stacks to which the service can write
	Backends   []string   // the names of the Apps outside the stack to which it may pass requests on
	Proxy      page.Proxy // what it is for them
	// NamesDatabase is set if a variable has the address of a database outside the stack.
	NamesDatabase bool
}
