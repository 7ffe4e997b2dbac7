package plan

import (
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Request holds the configuration of an App, and Terraform's further knowledge of it.
type Request struct {
	DesiredState
	Prior    Prior
	Expected Expected
	Others   Others
	// Ended is set if the main processes have ended as app.KeyEnds allows. The instances then stay stopped.
	Ended bool
	// Stopped is for a service with running = false. It needs Ended. No instance is created or started, also if the others of its group are.
	Stopped bool
	// Stack is how the stack of a service is changed. It is empty for an App.
	Stack StackStrategy
	// KeepsRunning is set for a service whose instances go on while others of its group stop. A rollback that restores data stops them too.
	// If it has volumes, it is frozen for the restore point.
	KeepsRunning bool
	// StaysOpen is set if such a service also keeps its published ports.
	StaysOpen  bool
	RootDisk   RootDisk
	Neighbours Neighbours
	Start      Startup
	// LastRan has the build that has last run on the data of each replica. It counts for a replica without an instance.
	LastRan map[string]Build
}

// Startup is how an App starts among the others of its group. The zero value waits for each upstream until that is healthy.
type Startup struct {
	// Loose names the upstream Apps that may be healthy only when this App runs.
	Loose []string
	// Retry is set if a failed program is started again, although Incus doesn't restart its instance.
	Retry bool
	// Tries is how often a program may start on data that comes from an instance elsewhere; 0 if there is none. See TriesAfter.
	Tries int
	// Listens is set if the port of the image is no guess.
	Listens bool
	// Patience is how long the checks of a new instance may fail before the first one passes; 0 for until the deadline.
	Patience time.Duration
	// Empty has the paths at which a service may start without its data, and Accepts the version of a database that the user has accepted.
	Empty   []string
	Accepts string
	// Pages is the yardstick of the first replica in a sandbox: the answers of the instance from which its data comes.
	Pages page.Pages
	// IsSandboxed is set if the instances reach nothing outside their group.
	IsSandboxed bool
}

// TriesAfter returns how often a program may start on existing data. retried is app.KeyRetried of the instance that has had the data.
func TriesAfter(retried bool) int {
	if retried {
		return 3
	}
	return 1
}

// Prior describes an App as Terraform's state has it.
type Prior struct {
	// New is set if the App is not in the state.
	New bool
	// Replaced is set during an apply that has destroyed the predecessor of a new App, also in the plan that Terraform then repeats.
	Replaced bool
	// Config is the configuration of the previous apply; nil if it is unknown or no longer valid. A failed reload rolls back to it.
	Config *DesiredState
	// App is the App as the last refresh found it.
	App inventory.App
	// Generations has the generation of each replica, so that numbering continues after an instance is deleted by hand.
	Generations map[string]int
	// Version is the previous version; empty if unknown.
	Version string
	// Node is the previous value of DesiredState.Node. It is known even if Config is nil.
	Node string
	// RestorePoint is the previous value of DesiredState.RestorePoint. If the argument must not act, as after an import, it is the new value.
	RestorePoint string
}

// Expected holds the promises of Terraform's plan.
type Expected struct {
	// Instances has the instance name of each replica. If the run arrives at a different name, the plan is stale. Nil skips the check.
	Instances map[string]string
	// Generations is like Instances. It detects a stale plan even if instance names are stable.
	Generations map[string]int
	// Fingerprint pins the image, in case the alias in App.Image has moved. If it is empty, App.Image is resolved.
	Fingerprint string
	// Digest is the build of a followed tag that all instances must run. If it is empty, any build will do.
	Digest string
}

// Others describes the other Apps, by their names.
type Others struct {
	// Upstreams has the configuration of each upstream App, if known. It is used to run their health checks.
	Upstreams map[string]DesiredState
	// Versions has the versions of the Apps in the same Terraform plan. It is nil during an apply.
	Versions map[string]string
	// Uses has the Apps that each App in the same Terraform plan will use. It is nil during an apply.
	Uses map[string][]string
	// Placed has the Apps in the same Terraform plan, or nil for an App whose network or nodes are unknown. It is nil during an apply.
	Placed map[string]*DesiredState
	// Networks has the name of each homelabops_network in the same Terraform plan.
	Networks []string
}

// Relocates reports whether Node has changed, which forces the replicas to move there. Otherwise a replica that was moved by hand stays on
// its node until it is replaced.
func (r Request) Relocates() bool {
	return !r.Prior.New && r.FixedName && r.Node != "" && r.Node != r.Prior.Node
}

// OldApp returns the App with its previous settings, if they are known.
func (r Request) OldApp(key string) renderer.App {
	a := r.AppOf(key)
	if r.Prior.Config != nil {
		was := r.Prior.Config.AppOf(key)
		a.Params = was.Params
		a.Environment = was.Environment
		a.Health = was.Health // secrets are write-only, so their old values are unknown
		a.Config = was.Config
		a.IgnoresImageCheck = was.IgnoresImageCheck
		a.HealthGuessed = was.HealthGuessed
	}
	return a
}
