package renderer

import "github.com/homelabops/terraform-provider-homelabops/internal/app"

// AppSpec is the user's configuration of an App. It contains no secrets: in a stack's service, each secret is replaced by a SecretPlaceholder.
//
// Copies of an AppSpec share their maps and slices, so build a new spec instead of modifying an existing one. When you add a field, decide in package
// sandbox whether a sandbox copy of the App inherits it.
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
	Tmpfs       []Tmpfs                      // in-memory mounts
	Lifecycle   Lifecycle                    // the user's settings for restarts and stops
	Health      *Health                      // the user's health check; nil for the type's default
	Floating    *Floating                    // floating IP address (VRRP); nil for none
	Ports       []app.Published              // ports of the server that are forwarded to the App
	Upstreams   map[string]Upstream          // the Apps that this App connects to, keyed as in the argument upstreams
	// Restore holds the value of the argument restore for each upstream that sets it, keyed by the upstream App's name; see App.Owned.
	Restore map[string]bool
	// Backup holds the App's backup settings.
	Backup app.Backup
	// Owner is the name of the stack if the App is one of its services, and otherwise empty.
	Owner string
	// HostPaths lists the Devices that mount a path of the server, keyed by device name. A rollout inspects each path, and adapts the device so that the
	// container sees the same files as under Docker. HostPaths is not hashed, so changing it replaces no instance.
	HostPaths map[string]HostPath

	SecretsVersion string // changes whenever the secrets change; empty for none
	SecretsUID     int    // user ID that owns the files in SecretsPath

	// IgnoresImageCheck disables the image's own health check. Without Health, an instance is then healthy as long as it keeps running.
	IgnoresImageCheck bool

	// HealthGuessed is set if the port that Health checks is a guess, so the software may never listen on it.
	HealthGuessed bool

	// HealthTimeoutSet is true if the user has set health.timeout, which then also applies to the image's own health check.
	HealthTimeoutSet bool
}

// IsService reports whether the App is a service of a stack. Such an App is on the stack's network, and runs as it would in Docker.
func (a AppSpec) IsService() bool { return a.Owner != "" }
