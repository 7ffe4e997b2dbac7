package compose

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts the keys that the launcher applies, such as capabilities, groups and hooks. The launcher is the provider's program that starts the
// service inside the container.

// optionKeys are the keys that become launcher.Options.
var optionKeys = []string{"cap_add", "cap_drop", "group_add", "post_start", "pre_stop", "security_opt", "stdin_open", "tty", "umask"}

// capabilities lists the Linux capabilities. The index of each is its number, and so its bit in a capability mask.
var capabilities = strings.Fields(`CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE
	NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE
	SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF
	CHECKPOINT_RESTORE`)

const (
	dockerCapabilities = 0xa80425fb // mask of the capabilities that Docker grants by default
	allCapabilities    = math.MaxUint64
)

// readOptions converts optionKeys into the options for the launcher.
func (c *converter) readOptions() {
	config, options := c.config, &c.App.Container.Options
	options.Stdin, options.Groups = config.StdinOpen || config.Tty, append(options.Groups, config.GroupAdd...)
	options.PostStart, options.PreStop = c.convertHooks("post_start", config.PostStart), c.convertHooks("pre_stop", config.PreStop)

	// A variable that is listed without a value, and that gets none from elsewhere, is removed in case the image sets it.
	for _, name := range slices.Sorted(maps.Keys(config.Environment)) {
		switch _, set := c.App.Environment[name]; {
		case set:
		case slices.Contains([]string{"PATH", "HOME", "HOSTNAME"}, name): // these three are never removed
			c.noteIgnored("the variable "+name, "it has no value, and Terraform's environment is not read")
		default:
			options.Unset = append(options.Unset, name)
		}
	}

	if config.Umask != nil {
		options.Umask = new(int(*config.Umask))
	}
	for _, option := range config.SecurityOpt { // each is NAME, NAME:VALUE or NAME=VALUE
		name, value, _ := strings.Cut(strings.Replace(option, "=", ":", 1), ":")
		if on, err := strconv.ParseBool(cmp.Or(value, "true")); name == "no-new-privileges" && err == nil {
			options.NoNewPrivileges = on
		} else {
			c.noteIgnored("security_opt "+name, "Incus has its own profiles")
		}
	}

	// Without cap_drop, the container keeps all capabilities. With it, the container keeps Docker's defaults, minus cap_drop, plus cap_add.
	switch add, drop := c.capabilityMask("cap_add", config.CapAdd), c.capabilityMask("cap_drop", config.CapDrop); {
	case drop == 0 || config.Privileged || (add == allCapabilities && drop == allCapabilities): // nothing is dropped
	case add == allCapabilities:
		options.DroppedCaps = drop
	default:
		options.DroppedCaps = ^(dockerCapabilities&^drop | add)
	}
}

// capabilityMask converts the names under cap_add or cap_drop into a bit mask.
func (c *converter) capabilityMask(key string, names []string) (bits uint64) {
	for _, name := range names {
		switch n := slices.Index(capabilities, strings.TrimPrefix(strings.ToUpper(name), "CAP_")); {
		case strings.EqualFold(name, "ALL"):
			return allCapabilities
		case n < 0:
			c.noteIgnored(key+" "+name, "Linux has no such capability")
		default:
			bits |= 1 << n
		}
	}
	return bits
}

// convertHooks converts the hooks under key, which is post_start or pre_stop.
func (c *converter) convertHooks(key string, written []types.ServiceHook) (all []launcher.Hook) {
	for _, h := range written {
		if len(h.Command) == 0 {
			c.reject(key, "a hook in %s has no command", key)
		}
		if renderer.HasPlaceholder(h.User + h.WorkingDir) {
			c.reject(key, "%s has a secret in user or working_dir. %s", key, secretAdvice)
		}
		if h.Privileged && len(c.config.CapDrop) > 0 {
			c.noteIgnored(key+".privileged", "cap_drop also applies to hooks")
		}
		variables := h.Environment.Resolve(c.lookUp).RemoveEmpty().ToMapping()
		all = append(all, launcher.Hook{Command: h.Command, User: h.User, Dir: h.WorkingDir, Variables: variables})
	}
	return all
}
