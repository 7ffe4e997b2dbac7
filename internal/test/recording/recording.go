// Package recording defines the files that acceptance tests record with earlier releases, and that the unit tests of the provider replay.
package recording

import (
	"encoding/json"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Releases are the commits that users may have deployed with, oldest first. Each has a folder in provider/testdata/releases.
var Releases = []string{"f085d6d", "abcba76", "4a513180", "b3915cf7", "22a7f2de", "27526c9d", "5d182c05", "bb7b1b59"}

var (
	// WithStacks are the releases with stacks, restore points, ports and followed tags.
	WithStacks = Releases[2:]
	// WithBackups lists the releases that also have backups, imports, and networks that stacks share.
	WithBackups = Releases[3:]
	// WithLogs lists the releases that also have logs, host_network, stopped stacks, and folders in backups.
	WithLogs = Releases[4:]
	// WithClusters lists the releases whose stacks also have links, and can leave a dead node.
	WithClusters = Releases[4:]
	// WithMonitors lists the releases that also have monitors, hubs, adopted folders, histories, shares and stopped services.
	WithMonitors = Releases[5:]
	// WithPages lists the releases that also have pages, min_age, renamed stacks and shared storage.
	WithPages = Releases[6:]
	// WithNetworks lists the releases that also have homelabops_network, Docker's socket, fixed addresses, and marks in shared storage.
	WithNetworks = Releases[7:]
)

// Stored holds the data that an earlier release has left in Terraform's state and on a real Incus.
type Stored struct {
	Resources []Resource
	Instances []Instance
	Volumes   []Volume
	Forwards  []incus.NetworkForward
	Networks  []Network `json:",omitempty"`
	Images    []Image   `json:",omitempty"`

	Certificates []incus.Certificate `json:",omitempty"` // of agents and monitors
	Backups      []Backup            `json:",omitempty"`

	Members []incus.ClusterMember `json:",omitempty"`
	Fences  []incus.Profile       `json:",omitempty"`

	Rosters   []incus.Profile `json:",omitempty"`
	Ledgers   []incus.Profile `json:",omitempty"` // the addresses of each homelabops_network
	Histories []incus.Profile `json:",omitempty"` // in the project of the locks
}

// Resource is a resource in Terraform's state.
type Resource struct {
	Type, Name    string
	SchemaVersion int64
	Attributes    json.RawMessage
	Private       map[string]json.RawMessage
}

// Instance is an Incus instance.
type Instance struct {
	Name, Description, Address string
	Running                    bool
	LastUsed                   time.Time
	Config                     map[string]string
	Devices                    map[string]map[string]string
	Node                       string   `json:",omitempty"`
	Profiles                   []string // nil for the default profile
}

// Volume is a custom storage volume.
type Volume struct {
	Name      string
	Config    map[string]string
	Snapshots []string
	// Descriptions has the description of each snapshot, such as the record of a restore point.
	Descriptions map[string]string `json:",omitempty"`
	Node         string            `json:",omitempty"`
	// Log has the contents of the files by their paths, if the volume is a log.
	Log map[string]string `json:",omitempty"`
}

// Network is a homelabops_network, the bridge of a stack, or a hub.
type Network struct {
	Name   string
	Config map[string]string
	ACL    incus.NetworkACL
}

// Backup is a backup in a repository in the release's folder.
type Backup struct {
	Snapshot json.RawMessage // as restic lists it
	Manifest json.RawMessage
}

// Image is a container image in a registry.
type Image struct {
	Server, Name   string
	Manifest, File json.RawMessage // byte for byte, so that they keep their digests
}
