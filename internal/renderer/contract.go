package renderer

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Renderer implements one App type. Implementations are stateless and safe for concurrent use.
type Renderer interface {
	// Type returns the name, class and parameters.
	Type() Type
	// Desired returns the instance to create for a replica. It is a pure function: the same input always returns the
	// same Spec.
	Desired(a App, id app.Identity) (Spec, error)
	// Healthy runs one health check. It returns an error with the reason if the instance is unhealthy. The engine
	// repeats it.
	Healthy(ctx context.Context, look Prober, a App, target Target) error
	// Promote puts the new instance into service. It must be idempotent, since it is called again after a crash.
	Promote(ctx context.Context, h Handover) error
}

// Reloader is a Renderer that can change the files in Spec.InPlace without replacing the instance.
type Reloader interface {
	// Reload makes a running instance use spec.InPlace.Files. If the software rejects them, Reload must keep the old files in
	// use and return an error. It must leave all other files alone, because spec may be partial: after a change to an
	// upstream's replicas, spec lists only the affected files, and no secret files.
	Reload(ctx context.Context, machine Machine, a App, instance string, spec Spec) error
}

// Running is a Renderer that may need no health check. If RunningIsHealthy returns true, an instance is healthy while Incus
// reports it as running.
type Running interface {
	RunningIsHealthy(a App) bool
}

// Validator is a Renderer that checks combinations of parameters. Validate can return a Problem to name the path of the
// wrong setting. Values that Terraform doesn't know yet look unset, so call App.Known before you report a missing value.
type Validator interface {
	Validate(a App) error
}

// Adviser is a Renderer that knows the weak points of a valid configuration. A plan with changes shows these warnings.
type Adviser interface {
	Advise(a App) app.Warnings
}

// OverrideValidator is a Renderer that requires some settings to be the same on all replicas. ValidateOverrides returns an error if a replica
// overrides such a setting. It receives the App first without the replica's overrides, then with them.
type OverrideValidator interface {
	ValidateOverrides(a, own App) error
}

// Ports is a Renderer that knows the TCP ports of its instances. Before the engine stops an old instance, it waits for the
// connections to these ports to end.
type Ports interface {
	Ports(a App) []int
}

// Proxy is a Renderer that serves its upstreams under domains. Sites returns those of one upstream App.
type Proxy interface {
	Sites(a App, upstreamApp string) []Site
}

// Site is a domain, and the port of the upstream that serves it.
type Site struct {
	Host string
	Port int
}

// Yielder is a Renderer whose instances hold a VRRP address that can move to another instance without downtime.
type Yielder interface {
	// Yield moves the address away from the given instance before the engine drains it. If no other instance can take the
	// address, the given instance keeps it until shutdown.
	Yield(ctx context.Context, machine Machine, a App, instance string) error
}

// SecretReader is a Renderer that needs secrets to check or to switch over a deployed App. A restart has no configuration to take them from.
type SecretReader interface {
	// ReadSecrets returns those secrets from the files of an instance, by their keys in secrets_wo.
	ReadSecrets(ctx context.Context, machine Machine, a App, instance string) (map[string]string, error)
}

// Injector is a Renderer whose software needs the instance's identity in additional environment variables, such as
// AGENT_NODE_NAME. These variables are not part of the spec or of any hash, and users can't set them.
type Injector interface {
	// Inject returns the environment variables of one instance. It is pure and returns the same names for every
	// identity.
	Inject(id app.Identity) map[string]string
}

// Issuer is a Renderer that gives each instance its own files, such as a certificate. These files exist only in the
// instance, and are not part of the spec or of any hash.
type Issuer interface {
	// Issue returns the files to write before a new instance first starts. All fields of id are set. Issue must have no side
	// effects: after a crash, the engine may call it again and overwrite the files.
	Issue(a App, id app.Identity, now time.Time) ([]File, error)
}

// Type describes an App type.
type Type struct {
	Name        string // as users write it: "nginx"
	Description string // Markdown for the type's documentation page, starting with a one-sentence summary
	Image       string // Markdown that describes the requirements for the image
	Example     string // path of the example in the documentation; defaults to examples/apps/<name>/main.tf
	Class       app.Class
	Params      []Param
	Floats      bool            // supports endpoint.vrrp
	Upstreams   []UpstreamSpec  // Apps whose addresses this type needs; if there are any, it must implement Reloader
	Secrets     []SecretSpec    // secrets that this type reads from the secrets_wo argument
	Versions    *version.Policy // how the software numbers its releases, and which changes it supports; nil for semantic versioning

	HealthFromImage bool     // without the argument health, the engine uses the check of the instance's image
	AsksPages       bool     // without the argument health, a new instance must answer where the old one did
	UnusedVolumes   []string // VOLUME folders of official images in which the type keeps no data
}

// UpstreamSpec describes an upstream that Apps of a type can or must have.
type UpstreamSpec struct {
	Name        string // key in the upstreams argument; if empty, users may add any number of upstreams under any names
	Description string
	Required    bool
	Types       []string // accepted App types; empty for any
}

// SecretSpec describes a secret that Apps of a type can or must have.
type SecretSpec struct {
	Name        string // key in secrets_wo
	Description string
	Required    bool
	Upstream    string             // name of an upstream that, if configured, makes the secret required
	Param       string             // name of a parameter without which the type leaves the secret to the user, and with which it is required
	Check       func(string) error // optional validation; its error must not reveal the secret
}

// Classer is a Renderer whose class depends on the App. For example, a database with one replica is an
// app.ExclusiveHolder instead of app.Asymmetric.
type Classer interface {
	Class(a App) app.Class
}

// App is what an App type gets: the spec of an App, and what only the present operation knows.
type App struct {
	AppSpec

	// Secrets are only known while an App is created or updated, not after a refresh. Rendering must work without them, and
	// only files marked Secret may contain them.
	Secrets map[string]string
	// Variables has the value of each SecretPlaceholder in a service of a stack. Like Secrets, it is known only during an apply.
	Variables map[string]string
	// WrittenPaths is set for a service of a stack.
	WrittenPaths WrittenPaths
	// Alone is set in the drill of a cluster. The App then has one replica and no upstreams, and only has to answer queries.
	Alone bool
	// Unknown lists the arguments that Terraform doesn't fully know yet. In the other fields of App, the unknown values are
	// empty or missing. Unknown is set only during validation.
	Unknown []string
}

// Known reports whether Terraform knows all values in the given arguments.
func (a App) Known(arguments ...string) bool {
	return !slices.ContainsFunc(arguments, func(name string) bool { return slices.Contains(a.Unknown, name) })
}

// Floating is a VRRP address that one replica of an App holds at a time.
type Floating struct {
	Address   string // with prefix length: "192.0.2.7/24"
	Interface string // network interface in the instances that gets the address
	Router    int    // VRRP virtual router ID from 1 to 255, unique in its network
}

// Upstream is an App that another App depends on. The dependent App's hashes leave out Replicas, so that a rollout of the
// upstream doesn't replace the dependent App's instances.
//
// Only the files in Spec.InPlace may depend on Replicas. When Replicas changes, the provider renders these files again
// from the Binding stored on each dependent instance. In that call, Desired receives only the replica key and the App's
// name, type, version, parameters, environment, upstreams and floating address.
type Upstream struct {
	App      string            `json:"app"`                // name of the App
	Type     string            `json:"type,omitempty"`     // App type; empty if the replicas are unknown
	Replicas []UpstreamReplica `json:"replicas,omitempty"` // sorted by replica
}

// UpstreamReplica is a running replica of an upstream.
type UpstreamReplica struct {
	Replica  string `json:"replica"`
	Instance string `json:"instance"`
	Address  string `json:"address"` // IPv4 if there is one
}

// Volume is a custom volume that the App's instances mount.
type Volume struct {
	Name      string // key in the resource's volumes argument; also the name of the Incus disk device
	Path      string // absolute mount path
	Size      string // in Incus's format: "10GiB"; empty for the pool's default
	Pool      string // if empty, an existing volume stays in its pool and a new volume uses the root disk's pool
	Shared    bool   // one volume for all replicas instead of one each
	ShareSafe string // the user's reason why concurrent writes are safe; empty for none
	Local     bool   // whether the user accepts node-local storage
	Discard   bool   // deleted with the App
	Existing  string // name of an externally managed volume to mount; empty if the provider creates the volume
	Owner     string // owner of a new volume, as "UID:GID"; empty for the image's user
	Mode      string // permissions of a new volume, such as "0750"; empty for the default
	ReadOnly  bool
	Subpath   string        // the mounted folder or file in the volume, such as "/a/b"; empty for all
	Common    *CommonVolume // nil unless the volume belongs to the App's Owner
}

// Spec describes the instance that a replica should have. Changing any field except InPlace replaces the instance.
type Spec struct {
	Config   map[string]string            // Incus keys that can't be updated in place
	Devices  map[string]map[string]string // by device name
	Profiles []string
	Files    []File // written before the first start
	Secrets  string // value of secrets_wo_version; the secrets themselves are never hashed
	// Hidden has the environment variables that only a new instance gets, and that are not compared with it; see Reveal.
	Hidden map[string]string
	// Container applies only if the image is a container image.
	Container Container
	InPlace   InPlace
}

// InPlace is the part of a Spec that can change without replacing the instance.
type InPlace struct {
	Description string
	Config      map[string]string // limits.* and informational user.* keys, see IsAnnotation
	Files       []File            // written before the first start, changed by Reloader.Reload
	Volumes     map[string]string // size and retention of volumes, by name
	Binding     string            // set by the engine if the App has upstreams, see Binding
}

// File is a file in an instance.
type File struct {
	Path    string // absolute and clean
	Content string
	Mode    int // permission bits; 0 means 0644
	UID     int
	GID     int
	// Secret marks content that must be stored only in the instance. It is not hashed, so changing it doesn't trigger an
	// update.
	Secret bool
	// ForUser makes the user of a container the owner, unless UID is set. It is not hashed.
	ForUser bool `json:",omitempty"`
	// ReadOnly keeps even root in a container from writing to the file. It is not hashed.
	ReadOnly bool `json:",omitempty"`
	// Volume is the name of the volume that contains the file; empty for the root disk. The engine sets it.
	Volume string
}

// Health is a health check. Exactly one field is set.
type Health struct {
	HTTP *HTTPProbe
	TCP  *TCPProbe
	Exec *ExecProbe
}

// Port returns the port of the health check, or 0 if h is nil or runs a command.
func (h *Health) Port() int {
	switch {
	case h == nil:
		return 0
	case h.HTTP != nil:
		return h.HTTP.Port
	case h.TCP != nil:
		return h.TCP.Port
	}
	return 0
}

// HTTPProbe passes if a GET request returns one of the given statuses.
type HTTPProbe struct {
	Port   int
	Path   string // begins with "/"; empty means "/"
	Host   string // Host header; empty means the instance's address
	Status []int  // empty means 200 to 399
	// Loopback sends the request from inside the instance to 127.0.0.1, for software that only listens there.
	Loopback bool
}

// TCPProbe passes if the port accepts a connection.
type TCPProbe struct{ Port int }

// ExecProbe passes if the command exits with 0 in the instance.
type ExecProbe struct {
	Command []string
	Listens int     // a TCP port that must also accept connections; 0 for none
	Shown   string  // how messages write a Command that may contain a password
	As      Process // zero for root, in its home folder
}

// Target is a running instance to check.
type Target struct {
	Instance  string
	Addresses []string // global addresses without prefix length, IPv4 first
	Process   Process  // of a container image
}

// Dialer opens TCP connections to an instance: through Incus port forwarding, directly, or through a command in the
// instance.
type Dialer interface {
	Dial(ctx context.Context, t Target, port int) (net.Conn, error)
}

// Prober runs health checks. Its errors say how the instance was checked, such as "directly from this machine" or "inside the
// instance".
type Prober interface {
	Dialer
	HTTP(ctx context.Context, t Target, p HTTPProbe) error
	TCP(ctx context.Context, t Target, p TCPProbe) error
	Exec(ctx context.Context, t Target, p ExecProbe) error
	// FileAge returns how long ago a file was last changed, to the second. It uses only the instance's clock, so the
	// age is negative if that clock was set back.
	FileAge(ctx context.Context, instance, path string) (time.Duration, error)
	// ReadFiles returns the concatenated content of files. It skips files that don't exist.
	ReadFiles(ctx context.Context, instance string, paths ...string) ([]byte, error)
}

// Machine runs commands and changes files in instances.
type Machine interface {
	Exec(ctx context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error)
	// SetCommand overrides the command of the instance's container image, and restarts the instance if the command changed. It
	// does nothing for system images.
	SetCommand(ctx context.Context, instance string, command []string) error
	// ReadFile returns a file's content or, if path is a folder, the names of its entries. Both are empty if path doesn't exist.
	ReadFile(ctx context.Context, instance, path string) (content string, names []string, err error)
	// PushFile writes a file and creates missing parent folders.
	PushFile(ctx context.Context, instance string, file File) error
	// RemoveAll deletes a file, or a folder with all that it contains. It succeeds if path doesn't exist.
	RemoveAll(ctx context.Context, instance, path string) error
}

// Handover is the input for Promote. Blue is the old instance, or empty if there is none. Green is the candidate.
type Handover struct {
	App        App
	Replica    string
	Generation int // generation of the new instance
	Blue       Target
	Green      Target
	Peers      []Peer // for a Clustered type: all instances of the App, including Blue and Green
	Last       bool   // for a Clustered type: the rollout replaces no other instance after Blue
	Machine    Machine
	Look       Prober
}
