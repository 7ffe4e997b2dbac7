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

// optionKeys are the keys that become launcher.Options.
var optionKeys = []string{"cap_add", "cap_drop", "group_add", "post_start", "pre_stop", "security_opt", "stdin_open", "tty", "umask"}

// capabilities lists the capabilities of Linux, in the order of their numbers.
var capabilities = strings.Fields(`CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE
	NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE
	SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF
	CHECKPOINT_RESTORE`)

const (
	dockerCapabilities = 0xa80425fb // what Docker gives to a container by default
	allCapabilities    = math.MaxUint64
)

func (c *converter) readOptions() {
	config, o := c.config, &c.App.Container.Options
	o.Stdin, o.Groups = config.StdinOpen || config.Tty, append(o.Groups, config.GroupAdd...)
	o.PostStart, o.PreStop = c.hooks("post_start", config.PostStart), c.hooks("pre_stop", config.PreStop)
	for _, name := range slices.Sorted(maps.Keys(config.Environment)) {
		switch _, set := c.App.Environment[name]; {
		case set:
		case slices.Contains([]string{"PATH", "HOME", "HOSTNAME"}, name):
			c.ignore("the variable "+name, "it has no value, and Terraform's environment is not read")
		default:
			o.Unset = append(o.Unset, name)
		}
	}
	if config.Umask != nil {
		o.Umask = new(int(*config.Umask))
	}
	for _, option := range config.SecurityOpt {
		name, value, _ := strings.Cut(strings.Replace(option, "=", ":", 1), ":")
		if on, err := strconv.ParseBool(cmp.Or(value, "true")); name == "no-new-privileges" && err == nil {
			o.NoNewPrivileges = on
		} else {
			c.ignore("security_opt "+name, "Incus has its own profiles")
		}
	}
	switch add, drop := c.capabilities("cap_add", config.CapAdd), c.capabilities("cap_drop", config.CapDrop); {
	case drop == 0 || config.Privileged || (add == allCapabilities && drop == allCapabilities):
	case add == allCapabilities:
		o.Dropped = drop
	default:
		o.Dropped = ^(dockerCapabilities&^drop | add)
	}
}

func (c *converter) capabilities(key string, names []string) (bits uint64) {
	for _, name := range names {
		switch n := slices.Index(capabilities, strings.TrimPrefix(strings.ToUpper(name), "CAP_")); {
		case strings.EqualFold(name, "ALL"):
			return allCapabilities
		case n < 0:
			c.ignore(key+" "+name, "Linux has no such capability")
		default:
			bits |= 1 << n
		}
	}
	return bits
}

func (c *converter) hooks(key string, written []types.ServiceHook) (all []launcher.Hook) {
	for _, h := range written {
		if len(h.Command) == 0 {
			c.reject(key, "a hook in %s has no command", key)
		}
		if renderer.HasPlaceholder(h.User + h.WorkingDir) {
			c.reject(key, "%s has a secret in user or working_dir. %s", key, secretAdvice)
		}
		if h.Privileged && len(c.config.CapDrop) > 0 {
			c.ignore(key+".privileged", "cap_drop also applies to hooks")
		}
		variables := h.Environment.Resolve(c.lookUp).RemoveEmpty().ToMapping()
		all = append(all, launcher.Hook{Command: h.Command, User: h.User, Dir: h.WorkingDir, Variables: variables})
	}
	return all
}

// WithoutOptions returns the project as releases without the launcher have read it, and what they have left out, such as "cap_drop of web".
func (p *Project) WithoutOptions() (former *Project, waiting []string) {
	former = new(*p)
	former.Services = nil
	for _, s := range p.Services {
		s.Keys = maps.Clone(s.Keys)
		for _, key := range optionKeys {
			if s.Keys[key] != "" && !slices.Contains([]string{"cap_add", "stdin_open", "tty"}, key) { // these made no difference
				waiting = append(waiting, key+" of "+s.Name)
			}
			delete(s.Keys, key)
		}
		if s.App.Container.Options.OnFailure {
			waiting = append(waiting, "restart of "+s.Name)
		}
		if s.withoutSegment() {
			waiting = append(waiting, "networks of "+s.Name)
		}
		s.App.Container.Options = launcher.Options{Docker: s.App.Container.Options.Docker} // no earlier release has accepted that mount
		former.Services = append(former.Services, s)
	}
	former.Digest = digestOf(former.Services)
	return former, waiting
}
