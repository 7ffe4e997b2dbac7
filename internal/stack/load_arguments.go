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

// Kind is the App type of all services; see compose.AppType.
var Kind = generic.Stateful{}

// Arguments holds the arguments of a homelabops_stack.
type Arguments struct {
	Input          compose.Input
	Network        network.Network
	Secrets        map[string]string // values may be missing until the apply
	SecretsVersion int64
	Overrides      map[string]Override // by service
	Storage        map[string]Storage  // by the key of the volume
	SharedStorage  string              // a path of the nodes, or an export such as "nas:/export"; empty for none
	Policy         plan.Policy
	DefaultChecks  plan.HealthChecks
	OnFailure      plan.OnFailure
	Backup         app.Backup
	RestoresBackup bool // new volumes get the data of a backup
	StartsEmpty    bool // the user has said that they don't
	Profiles       []string
	Listen         string // the address of the ports on an overlay
	Node           string
	Drained        []string // drain_nodes of the provider
	Replaced       bool     // see plan.Prior
	StoragePool    string
	RestorePoint   string
	FollowTags     bool
	Follow         follow.Policy
	Packed         string // all of them but the secrets, to be stored for an import
}

// Override holds the settings of a service for which Compose has no key.
type Override struct {
	Version    string
	UpgradeTo  string // a major version of PostgreSQL
	StartEmpty []string
	Health     *renderer.Health
	Page       *page.Settings // nil if the user has written none
	Checks     plan.HealthChecks
	HasTimeout bool          // the user has set Checks.Timeout
	Interval   time.Duration // Checks.Interval if the user has set it; otherwise 0
	Stopped    bool          // running = false
	Config     map[string]string
	Devices    map[string]map[string]string
}

// Storage is an element of the argument volumes.
type Storage struct {
	Written string // its key as the user has written it
	Size    string
	Pool    string
	From    string // import_from
	Local   string // why it is not in shared storage
	Accepts string // accept_data
}

// FromDocker is the value of import_from for the volume of the same project in Docker.
const FromDocker = "docker"

// Prior describes a stack as Terraform's state has it.
type Prior struct {
	Digest       string // of the project
	RestorePoint string
	Applied      bool // false after an import
	Edited       bool // the arguments or the files have changed since
}

// imports reports whether any volume has import_from, or takes the place of a folder.
func (a Arguments) imports() bool {
	return len(a.Input.Imported)+len(a.Input.Adopted) > 0
}
