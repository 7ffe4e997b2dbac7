package renderer

import (
	"slices"
	"strings"
)

// This file builds the value of raw.lxc, the Incus key that passes lines of configuration directly to LXC. The provider, the profiles and the user's
// argument `config` all contribute lines to that one value.

// configMarker separates the lines that the provider has added to raw.lxc from the lines of the argument `config`, which follow it.
const configMarker = "\n# From the argument config:\n"

// ReadOnlyRoot is the raw.lxc line for Compose's read_only, in the form that is hashed. New instances get readOnlyHook in its place.
//
// The hook makes the root file system read-only after LXC has created the mount points, as in Docker. With Incus's own `readonly` setting, LXC couldn't
// create them.
const ReadOnlyRoot = `lxc.hook.mount = /bin/sh -c 'mount -n -o remount,bind,ro "$LXC_ROOTFS_MOUNT"'`

// ServerPath is a PATH for hooks that works on any server. The last folder is for NixOS.
const ServerPath = "/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin"

// readOnlyHook is ReadOnlyRoot with an explicit PATH. LXC runs a hook on the server, but with the container's PATH.
const readOnlyHook = `lxc.hook.mount = /bin/sh -c 'PATH=` + ServerPath + `; ` +
	`mount -n -o remount,bind,ro "$LXC_ROOTFS_MOUNT"'`

// RawLXC returns the value of raw.lxc for an instance of a container image. In Incus, an instance's own value hides the value from its profiles, so the
// result combines all sources, in this order: the stop signal, the provider's other lines, the profiles' lines, and the lines from `config`.
//
// If lines conflict, LXC uses the last one. A stop signal that the user has chosen is therefore repeated after the profiles' lines, so that it overrides
// them. A default signal is not repeated.
func RawLXC(signal string, signalChosen bool, providerLines []string, fromProfiles, fromConfig string) string {
	halt := SignalConfig(signal)
	lines, configLines := append([]string{halt}, providerLines...), strings.Split(fromConfig, "\n")
	for line := range strings.SplitSeq(fromProfiles, "\n") {
		if line != "" && !slices.Contains(configLines, line) { // a repeated mount or ID mapping would apply twice
			lines = append(lines, line)
		}
	}

	if signalChosen && strings.Contains(fromProfiles, "lxc.signal.halt") {
		lines = append(lines, halt)
	}

	if fromConfig == "" {
		return strings.Join(lines, "\n")
	}
	return strings.Join(lines, "\n") + configMarker + strings.ReplaceAll(fromConfig, ReadOnlyRoot, readOnlyHook)
}

// WithConfiguredLXC returns an existing instance's raw.lxc value with the lines from `config` replaced by fromConfig. It keeps the lines that RawLXC has
// added, and those for the control ports.
func WithConfiguredLXC(value, fromConfig string) string {
	value, filter := CutPortFilter(value)
	return WithPortFilter(withConfiguredLines(value, fromConfig), filter)
}

func withConfiguredLines(value, fromConfig string) string {
	if added, _, found := strings.Cut(value, configMarker); found {
		if !strings.Contains(value, ReadOnlyRoot) { // an instance from an earlier release keeps the line that it was started with
			fromConfig = strings.ReplaceAll(fromConfig, ReadOnlyRoot, readOnlyHook)
		}
		return added + configMarker + fromConfig
	}
	// Without the marker, the value is either entirely the provider's, and then begins with the stop signal, or entirely the user's.
	if fromConfig == "" && strings.HasPrefix(value, SignalConfig("")) {
		return value
	}
	return fromConfig
}
