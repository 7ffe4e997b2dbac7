package stack

import (
	"net/netip"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file defines the JSON form in which a service's configuration is saved on its instances. The types mirror plan.DesiredState and the types in
// it, where the fields are documented, and stored_convert.go converts between the two. The JSON names in this file are part of app.Format, the
// versioned format of stored data, so they must not change.

// storedConfig is the configuration of a service as saved in its record, the description of the service that is stored on its instances. It contains
// neither secrets nor the contents of files.
type storedConfig struct {
	App          storedApp       `json:"App"`
	Replicas     storedReplicas  `json:"Replicas"`
	Endpoint     *storedEndpoint `json:"Endpoint,omitzero"`
	Rollout      storedPolicy    `json:"Rollout"`
	Health       storedChecks    `json:"Health"`
	Watch        storedWatch     `json:"Watch,omitzero"`
	OnFailure    string          `json:"OnFailure"`
	Node         string          `json:"Node,omitzero"`
	Nodes        []string        `json:"Nodes,omitzero"`
	SharesSafely bool            `json:"SharesSafely,omitzero"` // the user allows several instances to write to the same folders
	OfflineNodes string          `json:"OfflineNodes"`
	FollowTag    bool            `json:"FollowTag,omitzero"`
}

type storedApp struct {
	Name              string                       `json:"Name"`
	Type              string                       `json:"Type"`
	Image             string                       `json:"Image"`
	Version           string                       `json:"Version,omitzero"`
	Replicas          int                          `json:"Replicas"`
	Environment       map[string]string            `json:"Environment,omitzero"`
	Files             []storedFile                 `json:"Files,omitzero"`
	Limits            map[string]string            `json:"Limits,omitzero"`
	Config            map[string]string            `json:"Config,omitzero"`
	Profiles          []string                     `json:"Profiles,omitzero"`
	Devices           map[string]map[string]string `json:"Devices,omitzero"`
	Volumes           []storedVolume               `json:"Volumes,omitzero"`
	Network           string                       `json:"Network"`
	StoragePool       string                       `json:"StoragePool,omitzero"`
	Container         storedContainer              `json:"Container,omitzero"`
	Tmpfs             []storedTmpfs                `json:"Tmpfs,omitzero"`
	Lifecycle         storedLifecycle              `json:"Lifecycle,omitzero"`
	Health            *storedHealth                `json:"Health,omitzero"`
	Ports             []storedPublished            `json:"Ports,omitzero"`
	Upstreams         map[string]storedUpstream    `json:"Upstreams,omitzero"`
	Stack             string                       `json:"Stack"`
	SecretsVersion    string                       `json:"SecretsVersion,omitzero"`
	IgnoresImageCheck bool                         `json:"IgnoresImageCheck,omitzero"`
	HealthTimeoutSet  bool                         `json:"HealthTimeoutSet,omitzero"`
	HealthGuessed     bool                         `json:"HealthGuessed,omitzero"` // the port that Health checks is a guess
	Backup            storedBackup                 `json:"Backup,omitzero"`
}

type storedBackup struct {
	To       string        `json:"to"`
	MaxPause time.Duration `json:"max_pause,omitzero"`
	Scope    storedScope   `json:"scope,omitzero"`
}

type storedScope struct {
	AlsoTo        []string `json:"also_to,omitempty"`
	Folders       []string `json:"folders,omitempty"`
	Exclude       []string `json:"exclude,omitempty"`
	ExcludeCaches bool     `json:"exclude_caches,omitempty"`
	SharedFolder  string   `json:"shared,omitempty"`
}

type storedReplicas struct {
	Count   int  `json:"Count"`
	PerNode bool `json:"PerNode,omitzero"`
}

type storedEndpoint struct {
	ListenAddress string       `json:"ListenAddress"`
	Ports         []storedPort `json:"Ports"`
}

type storedPort struct {
	Protocol string `json:"Protocol"`
	Listen   int    `json:"Listen"`
	Target   int    `json:"Target"`
}

// storedPolicy mirrors plan.Policy. The fields that are not stored are only here so that Go can convert between the two types.
type storedPolicy struct {
	MinHealthyTime  time.Duration `json:"MinHealthyTime"`
	HealthyDeadline time.Duration `json:"HealthyDeadline"`
	SettleTime      time.Duration `json:"SettleTime"`
	DrainTimeout    time.Duration `json:"DrainTimeout"`
	MaxParallel     int           `json:"MaxParallel,omitzero"`
	AllowDowntime   bool          `json:"AllowDowntime"`
	KeepSnapshots   int           `json:"KeepSnapshots"`
	KeepOldFor      time.Duration `json:"KeepOldFor,omitzero"`
	Rehearse        bool          `json:"Rehearse,omitzero"`

	ClientWait time.Duration `json:"-"`

	FollowsWork        bool `json:"-"`
	DiscardsFailedData bool `json:"DiscardsFailedData,omitzero"`

	HasSettleTime bool          `json:"-"`
	Accepted      plan.Accepted `json:"-"`
}

type storedChecks struct {
	Interval time.Duration `json:"Interval"`
	Timeout  time.Duration `json:"Timeout"`
}

// storedWatch mirrors plan.Watch: the timing of the health checks after a rollout, and whether an unhealthy service is restarted.
type storedWatch struct {
	app.Timing
	Restarts bool `json:"Restarts,omitzero"`
}

type storedFile struct {
	Path    string `json:"Path"`
	Mode    int    `json:"Mode,omitzero"`
	UID     int    `json:"UID,omitzero"`
	GID     int    `json:"GID,omitzero"`
	Secret  bool   `json:"Secret,omitzero"`
	ForUser bool   `json:"ForUser,omitzero"` // owned by the container's user, unless UID is set
}

type storedVolume struct {
	Name      string             `json:"Name"`
	Path      string             `json:"Path"`
	Shared    bool               `json:"Shared,omitzero"`
	ShareSafe string             `json:"ShareSafe,omitzero"`
	Existing  string             `json:"Existing,omitzero"` // the name of a volume that the provider doesn't manage
	Mode      string             `json:"Mode,omitzero"`
	ReadOnly  bool               `json:"ReadOnly,omitzero"`
	Subpath   string             `json:"Subpath,omitzero"`
	Size      string             `json:"Size,omitzero"`
	Stack     *storedStackVolume `json:"Stack,omitzero"`
}

// storedStackVolume mirrors renderer.CommonVolume, a volume that belongs to the whole stack.
type storedStackVolume struct {
	Stack string `json:"Stack"`
	Key   string `json:"Key"`
	Empty bool   `json:"Empty,omitzero"` // not initialized with the image's files
	Named string `json:"Named,omitzero"` // the volume's name in Docker
	File  bool   `json:"File,omitzero"`  // a single file is mounted

	Folder string `json:"Folder,omitzero"` // the server folder whose data the volume has taken over
}

type storedContainer struct {
	Command    []string         `json:"Command,omitzero"`
	Args       []string         `json:"Args,omitzero"` // an empty list clears the image's command
	User       string           `json:"User,omitzero"`
	WorkingDir string           `json:"WorkingDir,omitzero"`
	StopSignal string           `json:"StopSignal,omitzero"`
	Hosts      []storedHost     `json:"Hosts,omitzero"`
	Init       bool             `json:"Init,omitzero"`
	Options    launcher.Options `json:"Options,omitzero"`
}

type storedHost struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

type storedTmpfs struct {
	Path    string            `json:"Path"`
	Size    int64             `json:"Size,omitzero"`
	Options map[string]string `json:"Options,omitzero"`
}

type storedLifecycle struct {
	Restart     *bool         `json:"Restart,omitzero"`
	StopTimeout time.Duration `json:"StopTimeout,omitzero"`
}

type storedHealth struct {
	HTTP *storedHTTP `json:"HTTP,omitzero"`
	TCP  *storedTCP  `json:"TCP,omitzero"`
	Exec *storedExec `json:"Exec,omitzero"`
}

type storedHTTP struct {
	Port     int    `json:"Port"`
	Path     string `json:"Path,omitzero"`
	Host     string `json:"Host,omitzero"`
	Status   []int  `json:"Status,omitzero"`
	Loopback bool   `json:"Loopback,omitzero"`
}

type storedTCP struct {
	Port int `json:"Port"`
}

type storedExec struct {
	Command []string `json:"Command"`
	Listens int      `json:"Listens,omitzero"` // a TCP port that must also be open
}

type storedPublished struct {
	Address  netip.Addr `json:"Address,omitzero"`
	Protocol string     `json:"Protocol"`
	Listen   int        `json:"Listen"`
	Target   int        `json:"Target"`
	Count    int        `json:"Count"`
}

type storedUpstream struct {
	App string `json:"app"`
}
