package stack

import (
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// ServiceKind is the App type of all services: a generic workload that may have data.
var ServiceKind = generic.Stateful{}

// Arguments holds the arguments of a homelabops_stack.
type Arguments struct {
	Input          compose.Input
	Network        network.Network
	Secrets        map[string]string // values may be missing until the apply
	SecretsVersion int64
	Overrides      map[string]Override // by service
	VolumeSettings map[string]Storage  // by the key of the volume
	SharedStorage  string              // a path on all nodes, or an NFS export such as "nas:/export"; empty if unset
	Policy         plan.Policy
	DefaultChecks  plan.HealthChecks
	OnFailure      plan.OnFailure
	Backup         app.Backup
	RestoresBackup bool // new volumes are filled from a backup
	StartsEmpty    bool // the user has chosen to start with empty volumes instead of a backup
	Profiles       []string
	ListenAddress  string   // listen_address, on which ports are published if the stack uses an overlay
	Node           string   // pins the whole stack to one node; empty if unset
	DrainNodes     []string // drain_nodes of the provider
	Replaced       bool     // Terraform destroys the previous stack in the same apply
	StoragePool    string
	RestorePoint   string        // changing it returns the stack to the restore point of that name
	FollowTags     bool          // update the services when their image tags point to new builds
	Follow         follow.Policy // the rules for such updates
	Serialized     string        // all arguments except the secrets, serialized and stored for `terraform import`
}

// Override holds the settings of a service for which Compose has no key.
type Override struct {
	Version      string
	UpgradeTo    string   // the major version of PostgreSQL to which the data may be upgraded
	StartEmpty   []string // the paths at which the service may start without its previous data
	Health       *renderer.Health
	Page         *page.Settings // the HTTP check of a web page during an update; nil if unset
	Checks       plan.HealthChecks
	HasTimeout   bool          // the user has set Checks.Timeout
	Interval     time.Duration // Checks.Interval if the user has set it; otherwise 0
	EarlyClients bool          // see plan.Accepted
	Stopped      bool          // running = false
	Config       map[string]string
	Devices      map[string]map[string]string
}

// Storage holds the settings of one volume, from the argument `volumes`.
type Storage struct {
	UserKey      string // the key in `volumes`, as the user wrote it
	Size         string
	Pool         string
	ImportFrom   string // import_from
	LocalReason  string // the user's reason to keep the volume out of shared storage; empty if unset
	SharedReason string // the user's reason why the volume may be in shared storage; empty if unset
	AcceptData   string // accept_data: lets the stack start on a folder in shared storage that isn't marked as its latest data
}

// FromDocker is the value of import_from that imports the volume which Docker has created for the same Compose project.
const FromDocker = "docker"

// Prior describes a stack as it is recorded in the Terraform state.
type Prior struct {
	Digest       string // digest of the Compose project
	RestorePoint string
	Applied      bool // false directly after `terraform import`
	Edited       bool // the arguments or the Compose files have changed since the last apply
}

// hasImports reports whether any volume is filled from elsewhere, through import_from or adopt_folders.
func (a Arguments) hasImports() bool {
	return len(a.Input.ImportedKeys)+len(a.Input.AdoptFolders) > 0
}
