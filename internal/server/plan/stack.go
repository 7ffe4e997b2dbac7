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
	StackRecreate StackStrategy = "recreate" // the services stop or hold back their clients for one restore point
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
	Clients     []string   // the clients on shared networks that can write to the stack's data through the service
	Tunnels     []string   // the stack's own tunnels, if they can do the same
	InNamespace []string   // those of the tunnels that share the service's network namespace
	Databases   []string   // the databases of other stacks that the service names, as "STACK/SERVICE"
	Stores      []string   // the data of the other stacks that the service names
	Backends    []string   // the Apps outside the stack to which the service may forward requests
	Proxy       page.Proxy // how certain it is that the service is a proxy for Backends
	// NamesDatabase is set if an environment variable contains the address of a database outside the stack, or the service shares a network with one.
	NamesDatabase bool
}

// Role describes how a service gets its clients. It decides whether the service may reach a new version while clients are held back.
type Role int

// The roles.
const (
	// Server is a service whose clients connect to it, where they can be held back, or that works for such a service.
	Server Role = iota
	// Unreached is a service to which nothing is known to connect. It may fetch requests through a connection of its own.
	Unreached
	// Tunnel is a service that is known to fetch requests in that way.
	Tunnel
)

// MustStop reports whether a service has to stop and close its ports despite KeepsRunning and StaysOpen, because some of its instances are stopped
// already, for example after the rollback of an interrupted apply.
func (r Request) MustStop(p Plan) bool { return r.Stack == StackRecreate && p.Has(Start) }
