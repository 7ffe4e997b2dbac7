package compose

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file classifies the keys of a Compose file. A key either takes effect (it is honoured), is ignored with a note in the plan, or is rejected.

// Treatment says how the provider handles a key of a service.
type Treatment string

// The treatments.
const (
	Honoured Treatment = "honoured"
	Warned   Treatment = "ignored" // ignored, with a note in the plan
	Refused  Treatment = "refused" // rejected with an error
)

// honoured lists the service keys that take effect, in addition to optionKeys, which the launcher applies inside the container.
var honoured = []string{
	"command", "configs", "container_name", "cpu_count", "cpus", "cpuset", "depends_on", "deploy", "devices", "dns", "dns_search", "domainname", "entrypoint",
	"env_file", "environment", "expose", "extends", "extra_hosts", "healthcheck", "hostname", "image", "init", "links", "mem_limit", "network_mode", "networks",
	"pids_limit", "ports", "profiles", "read_only", "restart", "scale", "secrets", "shm_size", "stop_grace_period", "stop_signal", "sysctls", "tmpfs",
	"ulimits", "user", "volumes", "volumes_from", "working_dir", "labels", "mac_address", "use_api_socket", "gpus", "pre_start",
}

// keysWithoutDigest lists the honoured keys that get no digest in Service.Keys, by which a plan detects changes. They affect an instance either not at
// all, or only through something else, such as the variables from an env_file.
var keysWithoutDigest = []string{"env_file", "labels", "use_api_socket", "gpus"}

// refusals maps each rejected key to the rest of its error message. These keys can't just be ignored, because the application would not work.
var refusals = map[string]string{
	"credential_spec": "is for Windows containers. Use an image for Linux",
	"models":          "needs Docker's model runner. Add a model server such as Ollama as a service, and set its URL in environment",
	"pid":             "shares processes with the host or another service, which Incus can't do. Install a monitor of processes on the server itself",
	"provider":        "needs a plugin of Docker. Create that resource with Terraform, and pass its address in `variables`",
}

// hints maps some of the ignored keys to advice that is added to their note.
var hints = map[string]string{
	"build":       "the image is pulled",
	"label_file":  "move its lines to labels",
	"privileged":  `if the service needs it, set config = { "security.privileged" = "true" } in overrides, which makes it root on the server`,
	"pull_policy": "see follow_tags",
	"runtime":     `for NVIDIA's, add a GPU to devices in overrides, and set config = { "nvidia.runtime" = "true" } there`,
}

// HonouredKeys returns the keys of a service that take effect.
func HonouredKeys() []string { return slices.Concat(honoured, optionKeys) }

// TreatmentOf returns how the provider handles a service key. Individual values of an honoured key may still be ignored or rejected.
func TreatmentOf(key string) Treatment {
	switch {
	case slices.Contains(HonouredKeys(), key):
		return Honoured
	case refusals[key] != "":
		return Refused
	}
	return Warned
}

// checkKeys rejects or notes the service's keys that the provider doesn't honour, unless they are empty or extensions (x-). It also handles
// use_api_socket.
func (c *converter) checkKeys() {
	for _, key := range slices.Sorted(maps.Keys(c.rawKeys)) {
		switch v := reflect.ValueOf(c.rawKeys[key]); {
		case strings.HasPrefix(key, "x-"), !v.IsValid(), v.IsZero():
		case key == "use_api_socket":
			c.addSocket(key, key, "/var/run/docker.sock")
		case TreatmentOf(key) == Refused:
			c.rejectIgnorable(key, key, key+" "+refusals[key]) // the error also tells how to drop the key in the overrides
		case TreatmentOf(key) == Warned:
			c.noteIgnored(key, hints[key])
		}
	}
}

// noteIgnoredExcept records all keys of the map v as ignored, except for those in supported, extensions (x-) and keys with a zero value. owner names what
// v belongs to, such as a network, and prefix is put before each key in the note.
func (r *reader) noteIgnoredExcept(owner, prefix string, v any, supported ...string) {
	for _, key := range slices.Sorted(maps.Keys(asMap(v))) {
		value := reflect.ValueOf(asMap(v)[key])
		isSet := value.IsValid() && !value.IsZero()
		if !slices.Contains(supported, key) && !strings.HasPrefix(key, "x-") && isSet {
			r.noteIgnoredFor(owner, prefix+key, "")
		}
	}
}

// noteIgnoredFor records that key has no effect. owner names the service, network or volume that uses the key. The optional hint is stored as part of the
// map key, after a NUL character, so that only owners with the same key and the same hint share a note.
func (r *reader) noteIgnoredFor(owner, key, hint string) {
	if hint != "" {
		key += "\x00" + hint
	}
	if !slices.Contains(r.ignoredKeys[key], owner) {
		r.ignoredKeys[key] = append(r.ignoredKeys[key], owner)
	}
}

// checkProjectKeys rejects or notes the top-level keys that the provider doesn't honour. It only checks the networks that a service uses.
func (r *reader) checkProjectKeys() error {
	used := map[string]bool{}
	for _, config := range r.project.Services {
		for name := range config.Networks {
			used[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(used)) {
		network := asMap(r.rawProject["networks"])[name]
		switch driver := r.project.Networks[name].Driver; driver {
		case "", "bridge", "overlay":
			r.noteIgnoredExcept("network "+name, "", network, "name", "driver", "driver_opts", "external", "internal", "ipam", "attachable")
			r.noteIgnoredExcept("network "+name, "driver_opts.", asMap(network)["driver_opts"], "encrypted")
		case "macvlan":
			r.noteIgnoredExcept("network "+name, "", network, "name", "driver", "driver_opts", "ipam", "attachable")
			r.noteIgnoredExcept("network "+name, "driver_opts.", asMap(network)["driver_opts"], "parent")
		default:
			return &Error{r.locate("networks." + name + ".driver"), fmt.Sprintf("network %q has the driver %s. In a further Compose file, "+
				"set its driver to macvlan for an address on your home network, or else to bridge", name, driver)}
		}
	}
	return nil
}

// ignoredNotes returns one note for each ignored key, which lists everything that uses the key.
func (r *reader) ignoredNotes() app.Warnings {
	var all app.Warnings
	for _, entry := range slices.Sorted(maps.Keys(r.ignoredKeys)) {
		key, hint, hinted := strings.Cut(entry, "\x00")
		text := fmt.Sprintf("%s of %s", key, strings.Join(slices.Sorted(slices.Values(r.ignoredKeys[entry])), ", "))
		if hinted {
			text += ": " + hint
		}
		all = append(all, noEffectNote(Ignored, "%s.", text))
	}
	return all
}
