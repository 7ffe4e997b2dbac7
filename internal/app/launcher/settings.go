// Package launcher contains the definitions that the provider and the launcher share. The launcher is a small static program that the provider
// installs as the entry point of each instance of a container image. It sets up the environment that Docker would provide, and then executes the
// image's program.
//
// The launcher has further roles: a second process, the watcher, runs the instance's health checks (see Watch), and a copy runs on the server to look
// after published ports (see NATCleaner). Types that are "part of app.Format" are stored on the server, and must stay compatible.
package launcher

import (
	"encoding/json"
	"net/netip"
	"strings"
)

// Paths in an instance.
const (
	// Path is the launcher's executable.
	Path = "/.launcher"
	// Folder holds the launcher's runtime state. It is in memory, so it is empty after each start.
	Folder = "/dev/.launcher"
	// WaitingFile is a file that exists while the launcher delays the start of the program. Its content tells what the launcher is waiting for.
	WaitingFile = Folder + "/waiting"
	// NoNameServerFile holds the address Settings.NameServer if that hasn't answered since the start of the instance.
	NoNameServerFile = Folder + "/no-name-server"
	// Staging is the folder below which the provider writes the files of Options.StagedFiles.
	Staging = "/.launcher-files"
)

const (
	// Variable is the environment variable that holds the Settings, as JSON. Unlike a file, it is written together with the instance's configuration,
	// and the software in the instance can't change it.
	Variable = "HOMELABOPS_LAUNCH"
	// Key is the Incus configuration key that sets Variable.
	Key = "environment." + Variable
	// FenceVariable is set on an instance on an offline node when its stack has started a replacement elsewhere. If the node returns, the launcher
	// then doesn't start the program, and waits until the instance is stopped.
	FenceVariable = "HOMELABOPS_GIVEN_UP"
	// MaxText is the maximum size in bytes that Linux allows for one argument, or for one environment variable including its name.
	MaxText = 128<<10 - 1
)

// Settings tell the launcher how to run the main process of an instance. The JSON names in this file are part of app.Format.
type Settings struct {
	Command []string `json:"command"`
	User    string   `json:"user,omitempty"` // "USER" or "USER:GROUP", by name or ID; empty to keep the user that LXC has chosen
	Dir     string   `json:"dir,omitempty"`
	// EntrypointWords is how many words of Command stay if the user gives another command.
	EntrypointWords int `json:"entrypoint_words,omitempty"`
	// UserGroups are the supplementary groups of the image's own user. Unlike Groups, they don't apply to another user.
	UserGroups []string `json:"user_groups,omitempty"`
	// IsOneOff makes the launcher wait for one command of the subcommand Attach, and stop the container when that has ended.
	IsOneOff bool `json:"one_off,omitempty"`
	// Variables holds the environment variables that Incus can't pass: empty ones, those with a line break, and the image's HOME.
	Variables map[string]string `json:"variables,omitempty"`
	// DerivedVars lists which of HOME, HOSTNAME and TERM the launcher has to set, because neither the image nor the user sets them.
	DerivedVars []string `json:"derived,omitempty"`
	Hosts       []string `json:"hosts,omitempty"`     // additional lines for /etc/hosts
	ReadOnly    []string `json:"read_only,omitempty"` // paths of the files to make read-only
	Init        bool     `json:"init,omitempty"`      // the launcher stays process 1, forwards signals, and reaps orphans
	Daemon      bool     `json:"daemon,omitempty"`    // with Init: the program may move itself to the background

	// StopSignal is the signal that stops the program. It is set if the launcher has to recognize or send that signal: with
	// RestartOnFailure, for a job or a one-off command, and for a service that joins another service's network and that Incus restarts.
	StopSignal string `json:"stop_signal,omitempty"`
	// StopSeconds is how long the program may take to exit after StopSignal. It is set if the launcher sends that signal.
	StopSeconds int `json:"stop_seconds,omitempty"`

	// BridgeAddress is the server's address on the bridge that eth0 is attached to. It is set if the service also has an interface on the LAN.
	BridgeAddress string `json:"bridge,omitempty"`
	// ServerAddrs lists the server's own addresses, which the instance can reach only through the bridge. It is set in the same case.
	ServerAddrs []string `json:"server,omitempty"`
	// DockerDNS puts Docker's name server address 127.0.0.11 into /etc/resolv.conf.
	DockerDNS bool `json:"docker_dns,omitempty"`
	// AwaitsAddress makes the launcher wait for an IP address. It is set if Incus starts the instance before DHCP has responded.
	AwaitsAddress bool `json:"awaits_address,omitempty"`
	// NameServer is the server's address on the bridge if eth0 has a static address. The launcher checks that it answers.
	NameServer netip.Addr `json:"name_server,omitzero"`
	// AwaitsDevices makes the launcher wait for the devices that have the tag AwaitedKey.
	AwaitsDevices bool `json:"awaits_devices,omitempty"`
	// JoinCheck is the health check command that must pass before other services may join this service's network namespace. It is set if
	// Network.Lends is LendsWhenHealthy.
	JoinCheck []string `json:"check,omitempty"`

	// HasWatcher starts the watcher, which runs the checks in the instance's Watch and trims its log. The next three fields configure the watcher.
	HasWatcher bool `json:"watched,omitempty"`
	// Healthcheck is the health check command from the Compose file. It may contain a secret, so it is stored here and not in a tag.
	Healthcheck []string `json:"healthcheck,omitempty"`
	// HaltSignal is the signal with which Incus stops the program. The watcher sends it to restart an unhealthy program, whereas StopSignal is for the
	// launcher's main process.
	HaltSignal string `json:"halt_signal,omitempty"`
	// HidesReady keeps the watcher from reporting the instance to Incus as ready. `incus cluster restore` would mistake a ready instance for a
	// stopped one, and fail to move it back.
	HidesReady bool `json:"hides_ready,omitempty"`

	// An instance keeps its launcher when the provider is upgraded, so the next five fields record which features that launcher supports.
	//
	// TakesTurns is set if the launcher has the subcommand Check, with which the health gate and the watcher take turns at the health check.
	TakesTurns bool `json:"takes_turns,omitempty"`
	// HeedsFence is set if the launcher obeys FenceVariable.
	HeedsFence bool `json:"heeds_fence,omitempty"`
	// HoldsRelays is set if the launcher's copy on the server can make clients wait (WaitKey) also on ports that an Incus proxy relays without NAT.
	HoldsRelays bool `json:"holds_relays,omitempty"`
	// HeedsHold is set if the watcher obeys HoldKey.
	HeedsHold bool `json:"heeds_hold,omitempty"`
	// RunsOneOffs is set if the launcher obeys IsOneOff.
	RunsOneOffs bool `json:"runs_one_offs,omitempty"`
	Options
}

// Options are the user's settings that Incus can't provide, so that the launcher has to implement them.
type Options struct {
	Groups          []string `json:"groups,omitempty"`  // additional groups, by name or ID
	DroppedCaps     uint64   `json:"dropped,omitempty"` // bit mask of the capabilities that no process may have
	NoNewPrivileges bool     `json:"no_new_privileges,omitempty"`
	Umask           *int     `json:"umask,omitempty"`
	Stdin           bool     `json:"stdin,omitempty"` // connect standard input to the console instead of leaving it empty
	Unset           []string `json:"unset,omitempty"` // environment variables to remove, in case the image sets them
	// RestartOnFailure restarts the instance unless the program exits with status 0. Incus alone can't distinguish success from failure.
	RestartOnFailure bool   `json:"on_failure,omitempty"`
	PostStart        []Hook `json:"post_start,omitempty"`
	PreStop          []Hook `json:"pre_stop,omitempty"`
	// Shares lists the NFS and SMB mounts, sorted by path.
	Shares []Share `json:"shares,omitempty"`
	// SharedVolumes lists the volumes that are in shared storage.
	SharedVolumes []SharedVolume `json:"shared,omitempty"`
	// StagedFiles lists the files whose destination is on a tmpfs, a share or a folder of the server. The provider writes them below Staging, and the
	// launcher puts them in place.
	StagedFiles []string `json:"staged,omitempty"`
	// ReadOnlyTmpfs lists the tmpfs mounts that the launcher makes read-only, because Incus 7.0 can't mount a read-only tmpfs.
	ReadOnlyTmpfs []string `json:"locked,omitempty"`
	// Templates makes the provider expand Docker Swarm's placeholders in the environment variables and in Hostname.
	Templates bool   `json:"templates,omitempty"`
	Hostname  string `json:"hostname,omitempty"`
	// HasStaticAddress is set if a service gets its address on the stack's bridge without DHCP, provided that the server supports that.
	HasStaticAddress bool `json:"static,omitempty"`
	// Network is set if the service's network is anything other than a single device on the stack's bridge.
	Network Network `json:"network,omitzero"`
	// Docker is set if the service mounts Docker's socket.
	Docker Docker `json:"docker,omitzero"`
	// Resolver is set if a service with dns or dns_search also resolves the names of other services.
	Resolver Resolver `json:"resolver,omitzero"`
	// Job is set if the program runs only at scheduled times or on request.
	Job *Job `json:"job,omitempty"`
}

// Hook is a command that runs next to the main process, after its start or before its stop. Empty fields default to the values in Settings.
type Hook struct {
	Command   []string          `json:"command"`
	User      string            `json:"user,omitempty"`
	Dir       string            `json:"dir,omitempty"`
	Variables map[string]string `json:"variables,omitempty"`
}

// Subcommands of the launcher. Without a subcommand, the launcher starts the main process. PostStart and PreStop run the hook with the given index.
const (
	Exec      = "exec" // runs its arguments in the same way as the main process
	PostStart = "post_start"
	PreStop   = "pre_stop"
	Connect   = "connect" // tries a TCP connection to ADDRESS:PORT
	// Drain waits up to the given number of seconds for the instance's open requests to finish, and prints how many are left. Meanwhile,
	// it makes clients close their keep-alive connections. It is for instances with Settings.HasWatcher.
	Drain = "drain"
	// Attach runs its arguments, or else the program, as a run of a job or of a one-off container. Unlike with Exec, the container's process 1 knows
	// about the command, and ends all of its processes when the client is gone.
	Attach = "attach"
)

// NotRun is the exit status of Attach if the command could not begin. `docker run` has the same.
const NotRun = 125

// NoAnswer is the exit status of Connect if the connection fails.
const NoAnswer = 3

// Hooks returns the hooks for the command PostStart or PreStop.
func (o Options) Hooks(command string) []Hook {
	if command == PostStart {
		return o.PostStart
	}
	return o.PreStop
}

// Text returns the value of Variable.
func (s Settings) Text() string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(s) // can't fail for strings and numbers
	return strings.TrimSpace(text.String())
}

// Parse parses the value of Variable. It returns false for an instance without a launcher.
func Parse(text string) (Settings, bool) {
	var s Settings
	err := json.Unmarshal([]byte(text), &s)
	return s, err == nil && len(s.Command) > 0
}
