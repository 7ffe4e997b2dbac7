package incus

import (
	"context"
	"io"
	"time"
)

// Instance is a container or virtual machine.
//
// If its cluster member is unreachable, the server returns Status "Error" and only Name, Location and Project: Config,
// Devices, Profiles and State are nil.
type Instance struct {
	Name            string                       `json:"name"`
	Project         string                       `json:"project"`
	Location        string                       `json:"location"`
	Type            string                       `json:"type"`
	Status          string                       `json:"status"`
	StatusCode      int                          `json:"status_code"`
	Description     string                       `json:"description"`
	Architecture    string                       `json:"architecture"`
	Ephemeral       bool                         `json:"ephemeral"`
	Profiles        []string                     `json:"profiles"`
	Config          map[string]string            `json:"config"`
	Devices         map[string]map[string]string `json:"devices"`
	ExpandedConfig  map[string]string            `json:"expanded_config"`
	ExpandedDevices map[string]map[string]string `json:"expanded_devices"`
	CreatedAt       time.Time                    `json:"created_at"`
	// LastUsedAt is the time of the most recent start.
	LastUsedAt time.Time `json:"last_used_at"`
	// State is set by GetInstanceFull, and by GetInstances unless InstancesFilter.NoState is true.
	State *InstanceState `json:"state"`
}

// InstancePut contains the changeable fields of an instance.
type InstancePut struct {
	Architecture string                       `json:"architecture,omitempty"`
	Config       map[string]string            `json:"config"`
	Devices      map[string]map[string]string `json:"devices"`
	Ephemeral    bool                         `json:"ephemeral"`
	Profiles     []string                     `json:"profiles"`
	Description  string                       `json:"description"`
}

// Put returns the changeable fields of the instance, to be modified and passed to UpdateInstance.
func (i *Instance) Put() InstancePut {
	return InstancePut{Architecture: i.Architecture, Config: i.Config, Devices: i.Devices, Ephemeral: i.Ephemeral, Profiles: i.Profiles, Description: i.Description}
}

// InstancesPost describes a new instance.
type InstancesPost struct {
	Name   string         `json:"name"`
	Type   string         `json:"type,omitempty"` // "container" (default) or "virtual-machine"
	Source InstanceSource `json:"source"`
	// Start starts the instance after creating it. If that fails, so does the operation, and the instance is left stopped. Servers
	// without the API extension instance_create_start ignore this field.
	Start bool `json:"start,omitempty"`
	InstancePut
}

// InstancePatch contains the fields that PatchInstance changes. Nil fields are not changed.
type InstancePatch struct {
	Config      map[string]string            `json:"config,omitempty"`
	Devices     map[string]map[string]string `json:"devices,omitempty"`
	Description *string                      `json:"description,omitempty"`
}

// InstancesFilter selects the fields that GetInstances returns.
type InstancesFilter struct {
	// NoState omits State. This is faster, since the server otherwise inspects every running instance.
	NoState bool
}

// InstanceSource is the image of a new instance. The image must already be on the server, see EnsureImage.
type InstanceSource struct {
	Type        string `json:"type"`                  // "image", "copy" or "none"
	Fingerprint string `json:"fingerprint,omitempty"` // fingerprint of a local image
	Alias       string `json:"alias,omitempty"`       // alias of a local image

	Source            string `json:"source,omitempty"`        // the instance to copy
	InstanceOnly      bool   `json:"instance_only,omitempty"` // without its snapshots
	AllowInconsistent bool   `json:"allow_inconsistent,omitempty"`
}

// InstanceState is the current state of an instance.
type InstanceState struct {
	Status     string                          `json:"status"`
	StatusCode int                             `json:"status_code"`
	Pid        int64                           `json:"pid"`
	Processes  int64                           `json:"processes"`
	StartedAt  time.Time                       `json:"started_at"`
	Network    map[string]InstanceStateNetwork `json:"network"`
	Memory     struct {
		Usage int64 `json:"usage"`
		Total int64 `json:"total"` // its limit, or else the memory of the server
	} `json:"memory"`
	CPU struct {
		Usage int64 `json:"usage"` // in nanoseconds since its start
	} `json:"cpu"`
}

// InstanceStateNetwork is a network interface of a running instance. Its key in InstanceState.Network is its name
// inside the instance, such as eth0.
type InstanceStateNetwork struct {
	Addresses []InstanceStateAddress `json:"addresses"`
	Counters  map[string]int64       `json:"counters,omitempty"` // such as "bytes_sent"
	HostName  string                 `json:"host_name"`
	Hwaddr    string                 `json:"hwaddr"`
	State     string                 `json:"state"` // "up", "down"
	Type      string                 `json:"type"`  // "broadcast", "loopback"
}

// InstanceStateAddress is an address of a network interface.
type InstanceStateAddress struct {
	Family  string `json:"family"` // "inet", "inet6"
	Address string `json:"address"`
	Netmask string `json:"netmask"` // prefix length
	Scope   string `json:"scope"`   // "global", "link", "local"
}

// InstanceStatePut is a request to change an instance's state, for example to stop it.
type InstanceStatePut struct {
	Action  string `json:"action"`  // "start", "stop", "restart", "freeze", "unfreeze"
	Timeout int    `json:"timeout"` // seconds for a clean stop; -1 for no limit
	Force   bool   `json:"force"`
}

// Status of an instance. Ready means that it is running and has reported that it is ready. Error means that its cluster
// member is unreachable.
const (
	StatusRunning  = "Running"
	StatusReady    = "Ready"
	StatusStopped  = "Stopped"
	StatusFrozen   = "Frozen"
	StatusFreezing = "Freezing"
	StatusError    = "Error"
)

// Running reports whether the instance runs. Ready counts as running.
func (i *Instance) Running() bool { return i.Status == StatusRunning || i.Status == StatusReady }

// Unreachable reports whether the instance's cluster member is unreachable. If it is, only the instance's name, project and
// location are known.
func (i *Instance) Unreachable() bool { return i.Status == StatusError && i.Config == nil }

// File is a file to write into an instance.
type File struct {
	Content io.Reader
	Mode    int // permission bits, such as 0o644
	UID     int
	GID     int
}

// ExecPost is a command to run in an instance.
type ExecPost struct {
	Command     []string
	Environment map[string]string
	User        uint32
	Group       uint32
	Cwd         string
	Stdin       io.Reader

	// Stream takes the place of Stdin for input of any size. Its reads must not block. If one fails, the input ends there.
	Stream io.Reader
	// Output gets the standard output while the command runs, in place of the result.
	Output io.Writer

	terminal Window // zero for none
}

// ExecResult is the result of a command. Stdout and Stderr are each truncated to 1 MiB.
type ExecResult struct {
	ExitCode int
	Stdout   []byte
	Stderr   []byte
}

// Operation is a background operation of the server.
type Operation interface {
	// ID returns the operation's UUID.
	ID() string
	// Wait waits until the operation ends or ctx is cancelled. Cancelling ctx doesn't cancel the operation.
	//
	// If the operation fails, Wait returns an *Error that wraps ErrOperation. If the client recognizes the server's
	// message, the *Error also wraps a more specific error, such as ErrNotFound.
	Wait(ctx context.Context) error
}
