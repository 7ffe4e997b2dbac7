package renderer

import "github.com/homelabops/terraform-provider-homelabops/internal/app"

// AppSpec is the user's configuration of an App. It has no secret: in a stack, a SecretPlaceholder stands for each. Copies share their maps and slices, so
// build a new spec instead of changing one. Package sandbox must decide about each new field.
type AppSpec struct {
	Name        string
	Type        string
	Description string
	Image       string // as the user wrote it
	Version     string // software version; empty if unknown
	Replicas    int
	Params      Params // validated parameters, with defaults
	Environment map[string]string
	Files       []File            // the user's files, sorted by path
	Limits      map[string]string // Incus keys: limits.cpu, limits.memory, …
	Config      map[string]string // other Incus keys, as the user wrote them
	Profiles    []string
	Devices     map[string]map[string]string // other Incus devices, by name
	Volumes     []Volume                     // custom volumes, sorted by name
	VM          bool                         // a virtual machine instead of a container
	StableName  bool                         // a new instance takes over the name and address of the old one
	Network     string                       // network of eth0; if empty, the profiles decide
	StoragePool string                       // pool of the root disk; if empty, the profiles decide
	Container   Container                    // the user's settings for a container image
	Tmpfs       []Tmpfs                      // folders in memory
	Lifecycle   Lifecycle                    // the user's settings for restarts and stops
	Health      *Health                      // the user's health check; nil for the type's default
	Floating    *Floating                    // VRRP address; nil for none
	Ports       []app.Published              // ports of the server that route to the App
	Upstreams   map[string]Upstream          // same keys as in the resource's upstreams argument
	// Restore has the argument restore of each upstream that sets it, by the name of that App.
	Restore map[string]bool
	// Backup says how the App is backed up.
	Backup app.Backup
	// Owner is the stack of which the App is a service; empty for none.
	Owner string
	// HostPaths names the Devices that are fitted to what the server has at their source. It is not hashed.
	HostPaths map[string]HostPath

	SecretsVersion string // changes whenever the secrets change; empty for none
	SecretsUID     int    // user ID that owns the files in SecretsPath

	IgnoresImageCheck bool // without Health, an instance is healthy if it keeps running, whatever its image says

	HealthGuessed bool // Health checks a port on which the software may never listen

	HealthTimeoutSet bool // the user has set health.timeout, which then also applies to the check of the image
}

// IsService reports whether the App is a service of a stack. It is then on the stack's network, and runs as in Docker.
func (a AppSpec) IsService() bool { return a.Owner != "" }
