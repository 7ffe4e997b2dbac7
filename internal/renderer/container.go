package renderer

import (
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Container says how to start and stop the software of a container image. It has no effect on a system image, which has its
// own init system.
type Container struct {
	Command    []string // replaces the image's entrypoint and command; empty to keep them
	Args       []string // replace the image's command, and follow Command or the entrypoint; nil to keep it
	User       string   // "USER" or "USER:GROUP", by name or number; empty for the image's user
	WorkingDir string   // empty for the image's working directory
	StopSignal string   // such as "SIGQUIT"; empty for the image's, or else SIGTERM
	Hosts      []Host   // additional lines of /etc/hosts
	Init       bool     // a small init is process 1, instead of the software
	// PrefersInit is like Init, but set by an App type. It is not hashed.
	PrefersInit bool
	// HasNoEntrypoint is set if Command is a service's command, and not its entrypoint. It is not hashed.
	HasNoEntrypoint bool
	Options         launcher.Options
}

// Host is a line of /etc/hosts.
type Host struct {
	Name    string `json:"name"`
	Address string `json:"address"` // an IP address, or HostGateway
}

// HostGateway stands for the address of the server on the instance's bridge.
const HostGateway = "host-gateway"

// ChangesCommand reports whether c overrides any part of the image's command line.
func (c Container) ChangesCommand() bool { return len(c.Command) > 0 || c.Args != nil }

// NamesUser reports whether c.User contains the name of a user or a group.
func (c Container) NamesUser() bool { return strings.Trim(c.User, "0123456789:") != "" }

// UID returns the UID part of c.User, or 0 if c.User has none.
func (c Container) UID() int {
	uid, _, _ := strings.Cut(c.User, ":")
	n, _ := strconv.Atoi(uid) // fails for a name
	return n
}

// Or returns a copy of c with its empty fields filled in from other.
func (c Container) Or(other Container) Container {
	if len(c.Command) == 0 {
		c.Command = other.Command
	}
	if c.User == "" {
		c.User = other.User
	}
	if c.WorkingDir == "" {
		c.WorkingDir = other.WorkingDir
	}
	if c.StopSignal == "" {
		c.StopSignal = other.StopSignal
	}
	c.PrefersInit = c.PrefersInit || other.PrefersInit
	return c
}

const (
	// CommandKey is the Incus key for the command line. It is set only on instances created from container images.
	CommandKey = "oci.entrypoint"
	// RawLXCKey is the Incus key for the stop signal. Its value may also contain other LXC settings.
	RawLXCKey = "raw.lxc"
	// HomeKey is the Incus key for the home folder. Earlier releases set it if the user was given by name.
	HomeKey = "environment.HOME"
)

// IsContainerKey reports whether an Incus key sets a container's command, user or working directory.
func IsContainerKey(key string) bool {
	return key == CommandKey || key == "oci.uid" || key == "oci.gid" || key == "oci.cwd"
}

// Config returns Command, a numeric User, WorkingDir and StopSignal as Incus configuration keys.
func (c Container) Config() map[string]string {
	config := map[string]string{}
	if len(c.Command) > 0 {
		var quoted []string
		for _, part := range c.Command {
			quoted = append(quoted, quote(part))
		}
		config[CommandKey] = strings.Join(quoted, " ")
	}
	if c.User != "" && !c.NamesUser() {
		uid, gid, given := strings.Cut(c.User, ":")
		if !given {
			gid = "0" // Docker also uses group 0 for a user who is not in the image's /etc/passwd
		}
		config["oci.uid"], config["oci.gid"] = uid, gid
	}
	if c.WorkingDir != "" {
		config["oci.cwd"] = c.WorkingDir
	}
	if c.StopSignal != "" {
		config[RawLXCKey] = SignalConfig(c.StopSignal)
	}
	return config
}

// Keyless returns the settings that Config leaves out, by the name of their argument.
func (c Container) Keyless() map[string]any {
	all := map[string]any{}
	if c.Args != nil {
		all["args"] = c.Args
	}
	if c.NamesUser() {
		all["user"] = c.User
	}
	if len(c.Hosts) > 0 {
		all["extra_hosts"] = c.Hosts
	}
	if c.Init {
		all["init"] = true
	}
	options := c.Options
	if options.Stdin {
		all["stdin_open"], options.Stdin = true, false
	}
	if options.HasStaticAddress {
		all["addressing"], options.HasStaticAddress = true, false
	}
	if !reflect.ValueOf(options).IsZero() {
		all["options"] = options
	}
	return all
}

// SignalConfig returns the value of RawLXCKey for a stop signal.
func SignalConfig(signal string) string { return "lxc.signal.halt = " + signal }

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// quote quotes an argument for a POSIX shell, if necessary.
func quote(argument string) string {
	if plainWord.MatchString(argument) {
		return argument
	}
	return "'" + strings.ReplaceAll(argument, "'", `'\''`) + "'"
}
