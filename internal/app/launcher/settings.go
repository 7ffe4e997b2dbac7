// Package launcher has what the provider and the launcher share. The launcher is a small static program that the provider puts into each
// instance of a container image. It prepares what Docker would, and then becomes the image's program.
package launcher

import (
	"encoding/json"
	"net/netip"
	"strings"
)

// Paths in an instance.
const (
	Path = "/.launcher"
	// Folder is in memory, so each start finds it empty.
	Folder = "/dev/.launcher"
	// Waiting exists while the launcher delays a restart.
	Waiting = Folder + "/waiting"
	// Staging is the folder below which the provider writes Options.Staged.
	Staging = "/.launcher-files"
)

const (
	// Variable has the Settings as JSON. Unlike a file, it is written with the instance, and the software can't change it.
	Variable = "HOMELABOPS_LAUNCH"
	// Key is the Incus key of Variable.
	Key = "environment." + Variable
	// FenceVariable is set for an instance that its stack has given up. The launcher then starts nothing, and waits for its stop.
	FenceVariable = "HOMELABOPS_GIVEN_UP"
	// MaxText is the size in bytes that Linux allows for one variable with its name, or for one argument.
	MaxText = 128<<10 - 1
)

// Settings say how the main process of an instance runs. The JSON names in this file are part of app.Format.
type Settings struct {
	Command []string `json:"command"`
	User    string   `json:"user,omitempty"` // "USER" or "USER:GROUP", by name or number; empty to stay who LXC has chosen
	Dir     string   `json:"dir,omitempty"`
	// Variables holds the variables that Incus can't pass: empty ones, those with a line break, and the image's HOME.
	Variables map[string]string `json:"variables,omitempty"`
	// Derived names the variables that neither the image nor the user sets, of HOME, HOSTNAME and TERM.
	Derived  []string `json:"derived,omitempty"`
	Hosts    []string `json:"hosts,omitempty"`     // further lines of /etc/hosts
	ReadOnly []string `json:"read_only,omitempty"` // paths of files
	Init     bool     `json:"init,omitempty"`      // the launcher stays process 1, passes signals on, and reaps orphans
	Daemon   bool     `json:"daemon,omitempty"`    // with Init: the program may move itself to the background
	// StopSignal is set with OnFailure, which restarts nothing after it, and with Joins if Incus restarts the instance.
	StopSignal string `json:"stop_signal,omitempty"`
	// StopSeconds is how long the program may take to end after StopSignal. It is set with Joins.
	StopSeconds int `json:"stop_seconds,omitempty"`
	// Bridge is the address of the server on eth0. It is set with Network.LAN.
	Bridge string `json:"bridge,omitempty"`
	// Server has the server's own addresses, which it reaches only over the bridge. It is set with Network.LAN.
	Server []string `json:"server,omitempty"`
	// DockerDNS gives the service Docker's name server 127.0.0.11 in /etc/resolv.conf. Releases up to bb7b1b59 gave it the address of its bridge.
	DockerDNS bool `json:"docker_dns,omitempty"`
	// FormerDNS has the addresses of such bridges. The service may have stored one, so they go on answering.
	FormerDNS []netip.Addr `json:"former_dns,omitempty"`
	// AwaitsAddress is set if Incus starts the instance before DHCP has answered.
	AwaitsAddress bool `json:"awaits_address,omitempty"`
	// AwaitsDevices is set if the instance has devices with AwaitedKey.
	AwaitsDevices bool `json:"awaits_devices,omitempty"`
	// Check is the command of the health check. It is set with LendsWhenHealthy.
	Check []string `json:"check,omitempty"`
	// Watched gives the instance a second process, which follows its Watch and keeps its log short. The next two are for that.
	Watched bool `json:"watched,omitempty"`
	// Healthcheck is the command in a service's file. It may have a secret, so it is in no tag.
	Healthcheck []string `json:"healthcheck,omitempty"`
	// HaltSignal is the signal with which Incus stops the program.
	HaltSignal string `json:"halt_signal,omitempty"`
	// HidesReady keeps the watcher from telling Incus that the instance is ready. `incus cluster restore` would take it for stopped, and fail
	// to move it back.
	HidesReady bool `json:"hides_ready,omitempty"`
	// TakesTurns tells that the launcher of the instance has the command Check.
	TakesTurns bool `json:"takes_turns,omitempty"`
	// HeedsFence tells that the launcher of the instance knows FenceVariable.
	HeedsFence bool `json:"heeds_fence,omitempty"`
	// HoldsRelays tells that the NATCleaner of the instance also makes the clients of a relay wait, and knows ClosedKey.
	HoldsRelays bool `json:"holds_relays,omitempty"`
	Options
}

// Options are the settings of the user that only the launcher can honour.
type Options struct {
	Groups          []string `json:"groups,omitempty"`  // further groups, by name or number
	Dropped         uint64   `json:"dropped,omitempty"` // a bit for each capability that no process gets
	NoNewPrivileges bool     `json:"no_new_privileges,omitempty"`
	Umask           *int     `json:"umask,omitempty"`
	Stdin           bool     `json:"stdin,omitempty"` // the input is the console instead of empty
	Unset           []string `json:"unset,omitempty"` // names of variables that the image may have
	// OnFailure restarts the instance unless the program ends with status 0. Incus can't tell the two apart.
	OnFailure bool   `json:"on_failure,omitempty"`
	PostStart []Hook `json:"post_start,omitempty"`
	PreStop   []Hook `json:"pre_stop,omitempty"`
	// Shares are in the order of their paths.
	Shares []Share `json:"shares,omitempty"`
	// Shared has the volumes that are in shared storage.
	Shared []SharedVolume `json:"shared,omitempty"`
	// Staged has the paths of the files that belong into a tmpfs, a share or a folder of the server.
	Staged []string `json:"staged,omitempty"`
	// Locked has the paths of the tmpfs that are read-only, which Incus 7.0 can't mount.
	Locked []string `json:"locked,omitempty"`
	// Templates makes the provider fill in the templates of Docker Swarm, in the variables and in Hostname.
	Templates bool   `json:"templates,omitempty"`
	Hostname  string `json:"hostname,omitempty"`
	// Network is set if the service has more than its device on the stack's bridge, or less.
	Network Network `json:"network,omitzero"`
	// Docker is set if the service mounts Docker's socket.
	Docker Docker `json:"docker,omitzero"`
}

// Hook is a command that runs beside the main process. Its empty fields default to the Settings.
type Hook struct {
	Command   []string          `json:"command"`
	User      string            `json:"user,omitempty"`
	Dir       string            `json:"dir,omitempty"`
	Variables map[string]string `json:"variables,omitempty"`
}

// The commands of the launcher. Without one, it starts the main process.
const (
	Exec      = "exec" // runs its arguments like the main process
	PostStart = "post_start"
	PreStop   = "pre_stop"
	Connect   = "connect" // tries a TCP connection to ADDRESS:PORT
	// Drain waits up to some seconds for the open requests of a Watched instance, and prints how many are left. Meanwhile, it makes clients give up
	// the connections that they keep alive.
	Drain = "drain"
)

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

// Parse reads the value of Variable. It reports false for an instance without a launcher.
func Parse(text string) (Settings, bool) {
	var s Settings
	err := json.Unmarshal([]byte(text), &s)
	return s, err == nil && len(s.Command) > 0
}
