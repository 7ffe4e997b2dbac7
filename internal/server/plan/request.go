package plan

import (
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Request is the input for planning one App: its desired configuration, and what Terraform's state and plan know about it. Each service of a stack is
// planned as an App too. A group is a set of Apps that are updated together, such as the services of a stack.
type Request struct {
	DesiredState
	Prior    Prior
	Expected Expected
	Others   Others
	// Ended is set if the main processes have exited and are allowed to, as those of a one-time service are. The instances then stay stopped.
	Ended bool
	// Stopped is set for a service with running = false, always together with Ended. No instance is created or started, even if the rest of the group is.
	Stopped bool
	// Stack is the update strategy of the service's stack. It is empty for an App outside a stack.
	Stack StackStrategy
	// KeepsRunning is set for a service whose instances keep running while others in its group stop. If the service has volumes, it is frozen while
	// the restore point is taken. A rollback that restores data does stop it.
	KeepsRunning bool
	// StaysOpen is set if a service with KeepsRunning also keeps its published ports open.
	StaysOpen bool
	Role      Role // how the service gets its clients
	// MeetsNewImage is set if the service gets another image, or may be used by a service that does.
	MeetsNewImage bool
	RootDisk      RootDisk   // whether a rollback resets the root disks of instances that are not replaced
	Neighbours    Neighbours // how a service is connected to workloads outside its stack
	Start         Startup
	// LastRan holds the build that last ran on the data of each replica, keyed by replica key. It is used for replicas that have no instance.
	LastRan map[string]Build
}

// Startup controls how the new instances of an App start. With the zero value, the App waits until all its upstream Apps are healthy.
type Startup struct {
	// Loose lists the upstream Apps not to wait for, because they may become healthy only once this App runs.
	Loose []string
	// Retry is set if a program that fails should be started again, even though Incus doesn't restart its instance.
	Retry bool
	// Tries is the number of start attempts if the instance starts on the data of another instance; see TriesAfter. Otherwise it is 0.
	Tries int
	// IsRestored is set if the instance starts on data that was just restored from a backup.
	IsRestored bool
	// Listens is set if the instance must listen on the image's port. Otherwise, that port is only a guess, and the health gate can pass without it.
	Listens bool
	// Patience is how long the health checks of a new instance may fail before the first success. 0 means until the deadline.
	Patience time.Duration
	// Empty lists the paths at which the service is allowed to start without its data.
	Empty []string
	// Accepts is the database version that the user has accepted with accept_data.
	Accepts string
	// Pages is used in a sandbox, where an isolated instance starts on a copy of another instance's data. It holds the HTTP responses of that other
	// instance, with which the responses of the first replica are compared.
	Pages page.Pages
	// IsSandboxed is set if the instances can't reach anything outside their group. They get no log volumes.
	IsSandboxed bool
}

// TriesAfter returns the number of start attempts that a program gets on existing data. Normally it gets one, because a failed migration may look
// complete at the second start. retried reports whether the previous instance on that data also exited at least once before it became healthy.
func TriesAfter(retried bool) int {
	if retried {
		return 3
	}
	return 1
}

// Prior describes an App as recorded in Terraform's state.
type Prior struct {
	// New is set if the App is not in the state.
	New bool
	// Replaced is set for a new App whose predecessor was destroyed in the same apply. This includes the plan that Terraform repeats during that apply.
	Replaced bool
	// Config is the configuration of the previous apply; nil if it is unknown or no longer valid. A failed reload rolls back to it.
	Config *DesiredState
	// App is the App as the last refresh found it.
	App inventory.App
	// Generations holds the generation of each replica, so that numbering continues after an instance is deleted by hand.
	Generations map[string]int
	// Version is the previous version; empty if unknown.
	Version string
	// Node is the previous value of DesiredState.Node. It is known even if Config is nil.
	Node string
	// RestorePoint is the previous value of DesiredState.RestorePoint. If the argument must have no effect, as after an import, it is the new value.
	RestorePoint string
}

// Expected holds what Terraform's plan showed to the user. The apply must arrive at the same result.
type Expected struct {
	// Instances holds the instance name of each replica. If the apply arrives at a different name, the plan is stale. Nil skips the check.
	Instances map[string]string
	// Generations holds the generation of each replica. It detects a stale plan even if instance names are stable.
	Generations map[string]int
	// Fingerprint pins the image, in case the alias in App.Image has moved. If it is empty, App.Image is resolved.
	Fingerprint string
	// Digest is the image digest that all instances must run if the App follows a tag. If it is empty, any digest is accepted.
	Digest string
}

// Others describes other Apps. The maps are keyed by App name.
type Others struct {
	// Upstreams holds the configuration of each upstream App, if known. It is used to run their health checks.
	Upstreams map[string]DesiredState
	// Versions holds the versions of the Apps in the same Terraform plan. It is nil during an apply.
	Versions map[string]string
	// Uses lists the upstream Apps that each App in the same Terraform plan will use. It is nil during an apply.
	Uses map[string][]string
	// Placed holds the desired state of each App in the same Terraform plan, or nil for an App whose network or nodes are unknown. The map is nil
	// during an apply.
	Placed map[string]*DesiredState
	// Networks lists the name of each homelabops_network in the same Terraform plan.
	Networks []string
}

// Relocates reports whether the node argument of a homelabops_instance has changed, which forces the instance to move there. Otherwise an instance
// that was moved by hand stays on its node until it is replaced.
func (r Request) Relocates() bool {
	isSingleInstance := r.FixedName
	return !r.Prior.New && isSingleInstance && r.Node != "" && r.Node != r.Prior.Node
}

// OldApp returns the settings of the old instance of the replica with this key. They are the desired settings, overlaid with those of the previous
// apply if these are known. Secrets are write-only, so their old values are unknown.
func (r Request) OldApp(key string) renderer.App {
	a := r.AppOf(key)
	if r.Prior.Config != nil {
		previous := r.Prior.Config.AppOf(key)
		a.Params = previous.Params
		a.Environment = previous.Environment
		a.Health = previous.Health
		a.Config = previous.Config
		a.IgnoresImageCheck = previous.IgnoresImageCheck
		a.HealthGuessed = previous.HealthGuessed
	}
	return a
}
