// Package life is a property test of a whole home server. It generates a random Terraform configuration (a "home") and a random sequence of events (a
// "life"): edits, new image versions, killed applies, backups and disasters. A simulated user applies each change and follows the advice in the errors.
// Meanwhile, simulated clients write unique strings to the services and record which writes were acknowledged. After each apply, the test checks
// invariants, above all that no acknowledged write is lost.
//
// The same test runs in memory and on a real Incus, through two implementations of Server.
//
// To cover a new feature, add its arguments in home.go and configuration.go, an edit in edits.go or an event in events.go, and if needed an invariant in
// judge.go.
package life

import (
	"regexp"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Server is the system under test: an Incus server, together with its image registry, its backup repositories and the Terraform CLI.
type Server interface {
	// Release pushes an image to the registry.
	Release(Build)
	// Apply refreshes, plans and applies. It destroys resources that are in the state but no longer in the configuration.
	Apply(Command) Run
	// Serve registers a function that the server calls repeatedly during each apply, so that clients keep writing.
	Serve(round func())
	// Send delivers a write, and reports whether the application acknowledged it.
	Send(Write) bool
	// Instances returns all instances.
	Instances() []incus.Instance
	// Copies returns all volumes and all their snapshots.
	Copies() []Copy
	// Folder returns the content of a file in Settings.ServerFolder.
	Folder(file string) string
	// Wait advances the clock, as far as the server can do so quickly, and returns the new time.
	Wait(time.Duration) time.Time

	// BackUp runs `backup now`. If night is true, it runs the scheduled job instead, which also checks the repository.
	BackUp(to Destination, night bool) error
	// Backups lists the backups in a repository, newest first.
	Backups(Destination) []Backup
	// Saved returns the content of all files in a backup.
	Saved(in Destination, id string) string

	// Reboot shuts the server down and starts it again.
	Reboot()
	// FillPool uses up all free space in the storage pool, until free is called.
	FillPool() (free func())
	// LoseState deletes Terraform's state.
	LoseState()
	// Lose replaces the server with an empty one. The registry, the backup repositories and Terraform's state survive.
	Lose()
}

// Settings describe the Server and the size of the test.
type Settings struct {
	Folder       string   // directory of the Terraform configuration
	ServerFolder string   // directory on the server that services bind-mount
	Registry     string   // host of the image registry
	Repository   string   // prefix of the restic repository addresses; the destination's name is appended
	Deadline     string   // rollout.healthy_deadline
	Clustered    bool     // the server consists of Nodes and implements Cluster
	HasNAS       bool     // the server can mount a network share
	Upgrades     bool     // the server can dump and load a database for a major upgrade
	OfNodes      bool     // every second event concerns a node; the others are edits and nightly runs
	Events       int      // number of events to run
	Workloads    int      // number of random workloads in the initial configuration
	First        []string // if not nil, the names of the initial workloads instead
}

// The ports that the stacks publish. The test application listens on SoftwarePort.
const (
	ProxyPort    = 39300
	ShopPort     = 39301
	SoftwarePort = 8080
)

// Nodes are the names of the members of a cluster.
var Nodes = []string{"m1", "m2", "m3"}

// HealthCheck is the path of the health check script. To provoke leaks, the script prints the secret in the variable LOGIN, both as plain text and as
// the Base64 encoding of "user:" followed by the secret.
const HealthCheck = "/healthy"

// Library is the path at which a service mounts Settings.ServerFolder.
const Library = "/library"

// Album is the path at which a service mounts the server folder that it may adopt, that is, copy into a volume. The path on the server is
// Settings.ServerFolder followed by AlbumSuffix. The Server must put a file there before the test begins.
const (
	Album       = "/album"
	AlbumSuffix = "-album"
)

// StartsFile is the file in Library to which the test application appends a line with its Build.Mark whenever it starts.
const StartsFile = "starts"

// Build is an image of the test application, which appends the clients' writes to files in its mounts. Every build accepts writes as soon as it starts,
// even if it fails its health checks.
type Build struct {
	Repository, Tag, Version string
	Flaw                     Flaw
	Volume                   string // the path of its VOLUME, if it has one
}

// Mark returns a string that identifies the build. It is the last argument of the image's command, where BuildOf finds it.
func (b Build) Mark() string { return "build:" + b.Repository + ":" + b.Version + ":" + string(b.Flaw) }

var markPattern = regexp.MustCompile(`build:(life/\w+):([0-9.]+):([a-z-]+)`)

// BuildOf returns the build that an instance runs, with only Repository, Version and Flaw set. For other software, it returns the zero value.
func BuildOf(i incus.Instance) Build {
	for _, value := range i.Config {
		if found := buildsIn(value); len(found) > 0 {
			return found[0]
		}
	}
	return Build{}
}

// buildsIn parses every Build.Mark in text.
func buildsIn(text string) (all []Build) {
	for _, mark := range markPattern.FindAllStringSubmatch(text, -1) {
		all = append(all, Build{Repository: mark[1], Version: mark[2], Flaw: Flaw(mark[3])})
	}
	return all
}

// Flaw specifies when a build fails its health checks.
type Flaw string

// The flaws.
const (
	Sound    Flaw = "sound"     // never
	Broken   Flaw = "broken"    // always
	LiveOnly Flaw = "live-only" // always, except in the sandbox of a rehearsal
	Late     Flaw = "late"      // once a write has arrived through a published port
)

// Way is the network path by which a client reaches an instance.
type Way string

// The ways.
const (
	ByPort      Way = "port"      // through the published ShopPort
	ByProxy     Way = "proxy"     // through ProxyPort to the proxy, and from there over the shared network
	ByDependent Way = "dependent" // through the instance Write.Via, which has the target as its upstream
	ByAddress   Way = "address"   // directly to the instance's own address
)

// Write is a request to the test application in Instance to append Text to File. An empty Text erases the file. The application rejects a file that is
// outside its mounts.
type Write struct {
	Way                       Way
	Via, Instance, File, Text string
}

// Command describes one `terraform apply`. It refers to resources by their Resource.Name.
type Command struct {
	Resources []Resource // the whole configuration, dependencies first
	Target    string     // the resource for -target; empty to apply everything
	Replace   string     // the resource for -replace, if any
	Imports   []string   // the resources to import
	Drained   []string   // the provider's drain_nodes argument
	KillAt    int        // the step of the apply at which the provider is killed, counted from 1; 0 for no kill
}

// Resource is a resource block of the Terraform configuration.
type Resource struct {
	Type, Name string
	Arguments  map[string]any
	After      []string // the names of the resources that it depends on
}

// Run is the outcome of Server.Apply.
type Run struct {
	Planned, Applied []Message // the diagnostics of the plan and of the apply
	Killed           bool
	Log              string // all other output that the user can read

	// The following fields are optional.
	Short    map[string]string // what `homelabops plan` prints, by resource
	WentDown []string          // the Apps and services whose last serving instance was stopped by the apply
}

// Message is an error or a warning.
type Message struct {
	Resource, Title, Text string
	Error                 bool
}

// Copy is a volume or, if Snapshot is set, one of its snapshots.
type Copy struct {
	Volume   incus.StorageVolume
	Snapshot string
	Content  string // the contents of all files, concatenated
}

// Destination identifies a homelabops_backup by the name of its agent instance and the address of its repository.
type Destination struct{ Agent, Repository string }

// Backup is a backup in a repository. Owner is the name of the workload that was backed up.
type Backup struct {
	ID, Owner string
	Time      time.Time
}
