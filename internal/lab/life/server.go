// Package life is the property test of a home server: a random story of releases, edits, kills, backups and disasters, during which clients
// write. The clients' own record is the judge. The same story runs in memory and on a real Incus, which both implement Server.
//
// A new feature joins it with an argument in home.go, a card in events.go, and if needed a rule in judge.go.
package life

import "time"

// Server is a home server, with its registry, its repository of backups and the Terraform CLI.
type Server interface {
	// Release pushes an image.
	Release(Build)
	// Apply refreshes, plans and applies one of the resources, or all if target is empty. Unless killAt is 0, it kills the provider at that
	// step of the apply, counted from 1.
	Apply(resources []Resource, target string, killAt int) Run
	// Serve makes the server call round often during each apply.
	Serve(round func())
	// Send reports whether the software has acknowledged a write.
	Send(Write) bool
	// Version returns the version that an instance has; empty if there is no such instance.
	Version(instance string) string
	// Copies returns all volumes and all their snapshots.
	Copies() []Copy
	// Folder returns the content of a file in Settings.ServerFolder.
	Folder(file string) string
	// Wait lets time pass, as far as the server can do that quickly. It returns the time.
	Wait(time.Duration) time.Time
	// BackUp runs `backup now` in an agent.
	BackUp(agent string) error
	// Backups returns what the repository has, newest first.
	Backups() []Backup
	// Saved returns the content of all files in a backup.
	Saved(id string) string
	// Lose replaces the server with an empty one. The registry, the repository and Terraform's state stay.
	Lose()
}

// Settings are what differs between the servers.
type Settings struct {
	Folder       string // of the Terraform configuration
	ServerFolder string
	Registry     string // its host
	Repository   string // of restic
	Deadline     string // rollout.healthy_deadline
	Clustered    bool   // the server has the Nodes
}

// The ports that the stacks publish. The software listens on SoftwarePort.
const (
	ProxyPort    = 39300
	ShopPort     = 39301
	SoftwarePort = 8080
)

// Nodes are the names of the members of a cluster.
var Nodes = []string{"m1", "m2", "m3"}

// The Apps that pass writes on.
const (
	Proxy     = "door-proxy"
	Dependent = "notes"
)

// SecondRepository follows Settings.Repository in the address of the second destination.
const SecondRepository = "second/"

// HealthCheck is the script that the health checks run.
const HealthCheck = "/healthy"

// FormatFile is where each start of the software in the folder of the server appends its major version, as a line.
const FormatFile = "format"

// Build is an image of the software, which appends what clients send to files. All builds do that from their start.
type Build struct {
	Repository, Tag, Version string
	Flaw                     Flaw
}

// Flaw says when a build fails its health checks.
type Flaw string

// The flaws.
const (
	Sound    Flaw = "sound"
	Broken   Flaw = "broken"    // always
	LiveOnly Flaw = "live-only" // always, except in a sandbox
	Late     Flaw = "late"      // once a write has come by a published port
)

// Way is how a client gets to an instance.
type Way string

// The ways.
const (
	ByPort      Way = "port"      // ShopPort
	ByProxy     Way = "proxy"     // ProxyPort, and then the shared network
	ByDependent Way = "dependent" // the address of Dependent, whose upstream the instance is
	ByAddress   Way = "address"   // the instance's own
)

// Write asks the software to append a text to a file. An empty text erases the file.
type Write struct {
	Way                  Way
	Instance, File, Text string
}

// Resource is a resource of the configuration.
type Resource struct {
	Type, Name string
	Arguments  map[string]any
	After      []string // the names of the resources that it depends on
}

// Run is the outcome of Server.Apply.
type Run struct {
	Planned, Applied []Message
	Killed           bool
}

// Message is an error or a warning.
type Message struct {
	Title, Text string
	Error       bool
}

// Copy is a volume, or a snapshot of it.
type Copy struct {
	Volume, Snapshot string
	Config           map[string]string // of the volume
	Content          string            // of all files
}

// Backup is a backup in the repository.
type Backup struct {
	ID, Owner string
	Time      time.Time
}
