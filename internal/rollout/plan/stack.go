package plan

// StackStrategy is how a stack is changed. Its values are those of the attribute rollout_plan.strategy.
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
