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

	// StopSignal is set if the launcher's main process has to recognize or send the signal that stops the program: with RestartOnFailure, for a job
	// or a one-off command, and for a service that joins another service's network and that Incus restarts.
	StopSignal string `json:"stop_signal,omitempty"`
	// StopSeconds is how long the program may take to exit after StopSignal. It is set if the launcher sends that signal.
	StopSeconds int `json:"stop_seconds,omitempty"`

	// BridgeAddress is the server's address on the bridge that eth0 is attached to. It is set if the service also has an interface on the LAN.
	BridgeAddress string `json:"bridge,omitempty"`
	// ServerAddrs lists the server's own addresses, which the instance can reach only through the bridge. It is set with BridgeAddress.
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

	// HasWatcher starts the watcher, which runs the checks in the instance's Watch and trims its log.
	HasWatcher bool `json:"watched,omitempty"`
	// Healthcheck is the watcher's command from the Compose file. It may contain a secret, so it is stored here and not in a tag.
	Healthcheck []string `json:"healthcheck,omitempty"`
	// HaltSignal is the signal with which the watcher stops an unhealthy program.
	HaltSignal string `json:"halt_signal,omitempty"`
	// HidesReady keeps the watcher from reporting the instance to Incus as ready. `incus cluster restore` would mistake a ready instance for a
	// stopped one, and fail to move it back.
	HidesReady bool `json:"hides_ready,omitempty"`

	Features
	Options
}

// Features records what a launcher supports, because an instance keeps its launcher when the provider is upgraded.
type Features struct {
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
