package compose

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Treatment says how the provider handles a key of a service.
type Treatment string

// The treatments.
const (
	Honoured Treatment = "honoured"
	Warned   Treatment = "ignored"
	Refused  Treatment = "refused"
)

var honoured = []string{
	"command", "configs", "container_name", "cpu_count", "cpus", "cpuset", "depends_on", "deploy", "devices", "dns", "dns_search", "domainname", "entrypoint",
	"env_file", "environment", "expose", "extends", "extra_hosts", "healthcheck", "hostname", "image", "init", "links", "mem_limit", "network_mode", "networks",
	"pids_limit", "ports", "profiles", "read_only", "restart", "scale", "secrets", "shm_size", "stop_grace_period", "stop_signal", "sysctls", "tmpfs",
	"ulimits", "user", "volumes", "volumes_from", "working_dir", "labels", "mac_address", "use_api_socket", "gpus",
}

// withoutDigest has the honoured keys that change an instance only through what they give it, or not at all.
var withoutDigest = []string{"env_file", "labels", "use_api_socket", "gpus"}

// refusals has the reason for each key without which an application can't work.
var refusals = map[string]string{
	"credential_spec": "is for Windows containers. Use an image for Linux",
	"models":          "needs Docker's model runner. Add a model server such as Ollama as a service, and set its URL in environment",
	"pid":             "shares processes with the host or another service, which Incus can't do. Install a monitor of processes on the server itself",
	"pre_start":       "is a hook, which the provider doesn't run. Put the command into a service that ends",
	"provider":        "needs a plugin of Docker. Create that resource with Terraform, and pass its address in `variables`",
}

// hints say what to do about a key that has no effect.
var hints = map[string]string{
	"build":       "the image is pulled",
	"label_file":  "move its lines to labels",
	"privileged":  `if the service needs it, set config = { "security.privileged" = "true" } in overrides, which makes it root on the server`,
	"pull_policy": "see follow_tags",
	"runtime":     `for NVIDIA's, add a GPU to devices in overrides, and set config = { "nvidia.runtime" = "true" } there`,
}

// HonouredKeys returns the keys of a service that take effect.
func HonouredKeys() []string { return slices.Concat(honoured, optionKeys) }

// TreatmentOf returns what the provider does with a key of a service. Some values of an honoured key are ignored or refused.
func TreatmentOf(key string) Treatment {
	switch {
	case slices.Contains(HonouredKeys(), key):
		return Honoured
	case refusals[key] != "":
		return Refused
	}
	return Warned
}

// checkKeys refuses or notes the keys of a service that the provider doesn't honour.
func (c *converter) checkKeys() {
	for _, key := range slices.Sorted(maps.Keys(c.written)) {
		switch v := reflect.ValueOf(c.written[key]); {
		case strings.HasPrefix(key, "x-"), !v.IsValid(), v.IsZero():
		case key == "use_api_socket":
			c.addSocket(key, key, "/var/run/docker.sock")
		case TreatmentOf(key) == Refused:
			c.rejectKey(key, key, key+" "+refusals[key])
		case TreatmentOf(key) == Warned:
			c.ignore(key, hints[key])
		}
	}
}

// ignoreOthers notes the keys of an object that are not among the honoured ones.
func (r *reader) ignoreOthers(owner, prefix string, v any, honoured ...string) {
	for _, key := range slices.Sorted(maps.Keys(object(v))) {
		if value := reflect.ValueOf(object(v)[key]); !slices.Contains(honoured, key) && !strings.HasPrefix(key, "x-") && value.IsValid() && !value.IsZero() {
			r.ignoreIn(owner, prefix+key, "")
		}
	}
}

func (r *reader) ignoreIn(owner, key, hint string) {
	if hint != "" {
		key += "\x00" + hint
	}
	if !slices.Contains(r.ignored[key], owner) {
		r.ignored[key] = append(r.ignored[key], owner)
	}
}

// checkProjectKeys refuses or notes the top-level keys that the provider doesn't honour.
func (r *reader) checkProjectKeys() error {
	if len(object(r.model["jobs"])) > 0 {
		r.ignoreIn("the project", "jobs", "they never run. See "+app.Manual+"guides/stack-commands.md#run-a-scheduled-job")
	}
	used := map[string]bool{}
	for _, config := range r.project.Services {
		for name := range config.Networks {
			used[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(used)) {
		network := object(r.model["networks"])[name]
		switch driver := r.project.Networks[name].Driver; driver {
		case "", "bridge", "overlay":
			r.ignoreOthers("network "+name, "", network, "name", "driver", "driver_opts", "external", "internal", "ipam", "attachable")
			r.ignoreOthers("network "+name, "driver_opts.", object(network)["driver_opts"], "encrypted")
		case "macvlan":
			r.ignoreOthers("network "+name, "", network, "name", "driver", "driver_opts", "ipam", "attachable")
			r.ignoreOthers("network "+name, "driver_opts.", object(network)["driver_opts"], "parent")
		default:
			return &Error{r.where("networks." + name + ".driver"), fmt.Sprintf("network %q has the driver %s. In a further Compose file, "+
				"set its driver to macvlan for an address on your home network, or else to bridge", name, driver)}
		}
	}
	return nil
}

func (r *reader) ignoredNotes() app.Warnings {
	var all app.Warnings
	for _, entry := range slices.Sorted(maps.Keys(r.ignored)) {
		key, hint, hinted := strings.Cut(entry, "\x00")
		text := fmt.Sprintf("%s of %s", key, strings.Join(slices.Sorted(slices.Values(r.ignored[entry])), ", "))
		if hinted {
			text += ": " + hint
		}
		all = append(all, noEffect(Ignored, "%s.", text))
	}
	return all
}
