// Package recording defines the file format for testing provider upgrades. An acceptance test deploys workloads with an earlier release on a real Incus,
// and records the resulting Terraform state and Incus objects as JSON. The provider's unit tests load these recordings into an in-memory server, to
// check that the current code still works with them.
package recording

import (
	"encoding/json"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Releases lists the commits that users may have deployed with, oldest first. The recordings of each are in a folder in provider/testdata/releases.
var Releases = []string{"f085d6d", "abcba76", "4a513180", "b3915cf7", "22a7f2de", "27526c9d", "5d182c05", "bb7b1b59", "025ea623"}

// Latest is the last release. An upgrade from it changes an instance only where users gain. Of older releases, only the data has to open.
var Latest = Releases[len(Releases)-1]

// OnIncus lists the releases that the tests also run on a real Incus: the first of each format, and the latest.
var OnIncus = []string{"f085d6d", "abcba76", Latest}

// Subsets of Releases, by the features that they support. A test uses them to skip the releases that lack a feature.
var (
	// WithStacks lists the releases that support stacks, restore points, ports and followed tags.
	WithStacks = Releases[2:]
	// WithBackups lists the releases that also support backups, imports, and networks shared between stacks.
	WithBackups = Releases[3:]
	// WithLogs lists the releases that also support logs, host_network, stopped stacks, and backups of server folders.
	WithLogs = Releases[4:]
	// WithClusters lists the releases in which a stack's network can span several nodes, and a stack can fail over from a dead node.
	WithClusters = Releases[4:]
	// WithMonitors lists the releases that also support monitors, hubs (which connect the bridges of stacks), adopted folders, version histories,
	// network shares and stopped services.
	WithMonitors = Releases[5:]
	// WithPages lists the releases that also support page checks, min_age, renamed stacks and shared storage.
	WithPages = Releases[6:]
	// WithNetworks lists the releases that also support homelabops_network, the Docker socket, fixed addresses, and the markers that identify the data
	// in a folder in shared storage.
	WithNetworks = Releases[7:]
	// WithClusterBackups lists the releases that also support backups and restore points of replicated databases, and store the layout of an App.
	WithClusterBackups = Releases[8:]
)

// Stored is one recording: everything that an earlier release has left in Terraform's state and on a real Incus.
type Stored struct {
	Resources []Resource
	Instances []Instance
	Volumes   []Volume
	Forwards  []incus.NetworkForward
	Networks  []Network `json:",omitempty"`
	Images    []Image   `json:",omitempty"`

	Certificates []incus.Certificate `json:",omitempty"` // the client certificates of backup agents and monitors
	Backups      []Backup            `json:",omitempty"`

	Members []incus.ClusterMember `json:",omitempty"`
	Fences  []incus.Profile       `json:",omitempty"` // profiles that can mark a stack's instances on an offline node as abandoned

	Rosters   []incus.Profile `json:",omitempty"` // profiles that list the bridges of a project
	Ledgers   []incus.Profile `json:",omitempty"` // the IP allocation table of each homelabops_network
	Histories []incus.Profile `json:",omitempty"` // which versions have run on data outside volumes; stored in the lock project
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
	// Descriptions maps a snapshot's name to its description, in which the provider stores the metadata of a restore point.
	Descriptions map[string]string `json:",omitempty"`
	Node         string            `json:",omitempty"`
	// Log maps file paths to contents. It is only set for a volume that holds a replica's log.
	Log map[string]string `json:",omitempty"`
}

// Network is a homelabops_network, the bridge of a stack, or a hub (a bridge that connects the bridges of several stacks).
type Network struct {
	Name   string
	Config map[string]string
	ACL    incus.NetworkACL
}

// Backup describes one backup in the restic repository that is stored in the release's folder.
type Backup struct {
	Snapshot json.RawMessage // the entry in `restic snapshots --json`
	Manifest json.RawMessage // a backup.Manifest
}

// Image is a container image in a registry.
type Image struct {
	Server, Name   string
	Manifest, File json.RawMessage // byte for byte, so that their digests stay valid
}
