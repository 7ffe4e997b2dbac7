// Package life is the property test of a home server: a random story of edits, releases, kills, backups and disasters, during which clients
// write. The clients' own record is the judge. The same story runs in memory and on a real Incus, which both implement Server.
//
// A new feature joins it with an argument in home.go and configuration.go, an edit in edits.go or an event in events.go, and if needed a rule
// in judge.go.
package life

import (
	"regexp"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Server is a home server, with its registry, its repositories of backups and the Terraform CLI.
type Server interface {
	// Release pushes an image.
	Release(Build)
	// Apply refreshes, plans and applies. It destroys the resources that only the state has.
	Apply(Command) Run
	// Serve makes the server call round often during each apply.
	Serve(round func())
	// Send reports whether the software has acknowledged a write.
	Send(Write) bool
	// Instances returns all instances.
	Instances() []incus.Instance
	// Copies returns all volumes and all their snapshots.
	Copies() []Copy
	// Folder returns the content of a file in Settings.ServerFolder.
	Folder(file string) string
	// Wait lets time pass, as far as the server can do that quickly. It returns the time.
	Wait(time.Duration) time.Time

	// BackUp runs `backup now`. For a night, it does what the schedule does, which includes the check of the repository.
	BackUp(to Destination, night bool) error
	// Backups returns what a repository has, newest first.
	Backups(Destination) []Backup
	// Saved returns the content of all files in a backup.
	Saved(in Destination, id string) string

	// Reboot shuts the server down, and starts it.
	Reboot()
	// FillPool takes all free space of the pool, until the function is called.
	FillPool() (free func())
	// LoseState deletes Terraform's state.
	LoseState()
	// Lose replaces the server with an empty one. The registry, the repositories and Terraform's state stay.
	Lose()
}

// Settings describe the differences between the servers.
type Settings struct {
	Folder       string // of the Terraform configuration
	ServerFolder string
	Registry     string // its host
	Repository   string // of restic. The name of a destination follows it.
	Deadline     string // rollout.healthy_deadline
	Clustered    bool   // the server has the Nodes, and is a Cluster
	HasNAS       bool   // the server can mount a share
	Upgrades     bool   // the server can dump and load the software's data
	OfNodes      bool   // the events of nodes take turns with edits and nights
	Events       int
	Workloads    int      // how many the home begins with
	First        []string // their names; nil to draw them
}

// The ports that the stacks publish. The software listens on SoftwarePort.
const (
	ProxyPort    = 39300
	ShopPort     = 39301
	SoftwarePort = 8080
)

// Nodes are the names of the members of a cluster.
var Nodes = []string{"m1", "m2", "m3"}

// HealthCheck is the script that the health checks run. It prints the variable LOGIN, also as Base64 of "user:" and its value.
const HealthCheck = "/healthy"

// Library is where a service mounts the folder of the server.
const Library = "/library"

// Album is where a service mounts the folder that it may adopt. On the server, that is Settings.ServerFolder with AlbumSuffix, and has a file.
const (
	Album       = "/album"
	AlbumSuffix = "-album"
)

// StartsFile is the file in Library to which each start of the software appends its Build.Mark, as a line.
const StartsFile = "starts"

// Build is an image of the software, which appends what clients send to files in its mounts. All builds do that from their start.
type Build struct {
	Repository, Tag, Version string
	Flaw                     Flaw
	Volume                   string // the path of its VOLUME, if it has one
}

// Mark is the last word of the build's command.
func (b Build) Mark() string { return "build:" + b.Repository + ":" + b.Version + ":" + string(b.Flaw) }

var anyMark = regexp.MustCompile(`build:(life/\w+):([0-9.]+):([a-z-]+)`)

// BuildOf returns the build that an instance runs, without its tag. It is empty for other software.
func BuildOf(i incus.Instance) Build {
	for _, value := range i.Config {
		if found := buildsIn(value); len(found) > 0 {
			return found[0]
		}
	}
	return Build{}
}

func buildsIn(text string) (all []Build) {
	for _, mark := range anyMark.FindAllStringSubmatch(text, -1) {
		all = append(all, Build{Repository: mark[1], Version: mark[2], Flaw: Flaw(mark[3])})
	}
	return all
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
	ByDependent Way = "dependent" // the address of Write.Via, whose upstream the instance is
	ByAddress   Way = "address"   // the instance's own
)

// Write asks the software to append a text to a file. An empty text erases the file. The software refuses a file that is in no mount.
type Write struct {
	Way                       Way
	Via, Instance, File, Text string
}

// Command is a run of the Terraform CLI. It refers to resources by their Resource.Name.
type Command struct {
	Resources []Resource // each after those that it depends on
	Target    string     // empty for all
	Replace   string
	Imports   []string
	Drained   []string // drain_nodes
	KillAt    int      // the step of the apply at which the provider is killed, from 1; 0 for none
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
	Log              string // all else that the user can read

	// A server may leave these out.
	Short    map[string]string // what `homelabops plan` prints, by resource
	WentDown []string          // the Apps and services whose last serving instance the apply has stopped
}

// Message is an error or a warning.
type Message struct {
	Resource, Title, Text string
	Error                 bool
}

// Copy is a volume, or a snapshot of it.
type Copy struct {
	Volume   incus.StorageVolume
	Snapshot string
	Content  string // of all files
}

// Destination is a homelabops_backup.
type Destination struct{ Agent, Repository string }

// Backup is a backup in a repository.
type Backup struct {
	ID, Owner string
	Time      time.Time
}
