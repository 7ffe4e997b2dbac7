package renderer

import (
	"regexp"
	"slices"
	"strings"
)

// configMarker precedes the lines of raw.lxc that come from the `config` argument. The provider has added the lines before it.
const configMarker = "\n# From the argument config:\n"

// ReadOnlyRoot is the line of raw.lxc for read_only, as hashes have it. It takes effect after LXC has created the mount points, as in Docker.
// With Incus's `readonly`, it could create none.
const ReadOnlyRoot = `lxc.hook.mount = /bin/sh -c 'mount -n -o remount,bind,ro "$LXC_ROOTFS_MOUNT"'`

// ServerPath is a PATH for any server. The last folder is for NixOS.
const ServerPath = "/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin"

// readOnlyHook makes the root of a new instance read-only. LXC runs a hook on the server, but with the container's PATH.
const readOnlyHook = `lxc.hook.mount = /bin/sh -c 'PATH=` + ServerPath + `; ` +
	`mount -n -o remount,bind,ro "$LXC_ROOTFS_MOUNT"'`

// RawLXC returns the value of raw.lxc for a container image. In Incus, an instance's own value hides that of its profiles, so the result
// contains the stop signal, the provider's other lines, the value of the profiles, and the value in `config`. If lines conflict, LXC uses
// the last. A signal that the user has chosen overrides that of a profile, but a default signal doesn't.
func RawLXC(signal string, chosen bool, more []string, fromProfiles, fromConfig string) string {
	halt := SignalConfig(signal)
	lines, own := append([]string{halt}, more...), strings.Split(fromConfig, "\n")
	for line := range strings.SplitSeq(fromProfiles, "\n") {
		if line != "" && !slices.Contains(own, line) { // a repeated mount or ID mapping would apply twice
			lines = append(lines, line)
		}
	}
	if chosen && strings.Contains(fromProfiles, "lxc.signal.halt") {
		lines = append(lines, halt)
	}
	if fromConfig == "" {
		return strings.Join(lines, "\n")
	}
	return strings.Join(lines, "\n") + configMarker + strings.ReplaceAll(fromConfig, ReadOnlyRoot, readOnlyHook)
}

var emptyVariable = regexp.MustCompile(`(?m)^lxc\.environment = "([^=\n]+)="$`)

// emptyVariables returns the variables that releases without the launcher have set to an empty value; nil for none.
func emptyVariables(raw string) map[string]string {
	var all map[string]string
	for _, match := range emptyVariable.FindAllStringSubmatch(raw, -1) {
		if all == nil {
			all = map[string]string{}
		}
		all[match[1]] = ""
	}
	return all
}

// WithConfiguredLXC returns an instance's value of raw.lxc with the lines from `config` replaced. It keeps the lines that RawLXC has added.
func WithConfiguredLXC(value, fromConfig string) string {
	if added, _, found := strings.Cut(value, configMarker); found {
		if !strings.Contains(value, ReadOnlyRoot) { // an instance of an earlier release has started with that line
			fromConfig = strings.ReplaceAll(fromConfig, ReadOnlyRoot, readOnlyHook)
		}
		return added + configMarker + fromConfig
	}
	if fromConfig == "" && strings.HasPrefix(value, SignalConfig("")) {
		return value
	}
	return fromConfig
}
