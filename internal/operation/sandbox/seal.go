package sandbox

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file isolates ("seals") the instances of a sandbox. It removes every device through which they could affect the server, the network or live data,
// or makes the device read-only. A trial is one run of a sandbox.

var (
	// hostSocketPaths matches the paths on the server that may contain device files or sockets. A program can use those even through a read-only mount.
	hostSocketPaths = regexp.MustCompile(`^/(tmp|var|var/lib)?$|^/(dev|run|var/run|var/lib/incus)(/|$)|\.sock(et)?$`)
	// containerSocketPaths matches the paths at which a container expects sockets.
	containerSocketPaths = regexp.MustCompile(`^(/var)?/run(/|$)|\.sock(et)?$`)
	// unsafeLXCSettings matches the lines of raw.lxc that can give a container access to the server's network, namespaces or files.
	unsafeLXCSettings = regexp.MustCompile(`(?m)^\s*lxc\.(net\.|namespace\.|mount\.entry\s*=\s*/|mount\.fstab|include)`)
)

// seal returns the devices that override an App's devices in the sandbox. config and devices must include the entries from the App's profiles. seal also
// records the features that the sandbox lacks as a result, and whether the App can't be isolated at all.
func (t *trial) seal(appName string, config map[string]string, devices map[string]map[string]string) map[string]map[string]string {
	rawLXC := strings.ReplaceAll(config[renderer.RawLXCKey], launcher.ServerResolvConfLine, "") // the copy of an upstream has the provider's own lines
	if unsafeLXCSettings.MatchString(rawLXC) || config["raw.qemu"]+config["raw.qemu.conf"] != "" {
		t.unsealableApps = append(t.unsealableApps, appName)
	}

	sealed := map[string]map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		written := app.DataDisks(map[string]map[string]string{name: device}) // describes the device if it is a writable disk that outlives the instance
		switch kind := device["type"]; {
		case kind == "none", kind == "tpm": // harmless, so no override is needed
		// A server path for which the caller has a replacement, such as the folder that a drill has restored from a backup.
		case t.ReplaceHostPath != nil && app.IsHostPath(device) && !mayHaveSockets(device) && t.ReplaceHostPath(device) != nil:
			sealed[name] = t.ReplaceHostPath(device)
		// Any other disk without sockets stays, but read-only.
		case kind == "disk" && !mayHaveSockets(device):
			if app.IsHostPath(device) { // not recursive, because mounts below the path would be writable
				sealed[name] = inventory.Patched(device, map[string]string{"readonly": "true", "recursive": "", "propagation": "private"})
			} else if len(written) > 0 {
				sealed[name] = inventory.Patched(device, map[string]string{"readonly": "true"})
			}
			for _, disk := range written {
				t.recordMissing("write access to " + disk)
			}
		case kind == "nic" && device["ipv4.address"] != "":
			sealed[name] = map[string]string{"type": "none"}
			address, _, _ := strings.Cut(device["ipv4.address"], "/")
			t.recordMissing("the address " + address)
		default: // remove the device
			sealed[name] = map[string]string{"type": "none"}
			if kind == "nic" && device["parent"] != "" {
				t.recordMissing("the network of " + device["parent"])
			}
			if kind != "nic" && kind != "proxy" {
				t.recordMissing(fmt.Sprintf("device %q of %s", name, appName))
			}
		}
	}

	// The only network interface is on the sandbox's own network.
	sealed["eth0"] = map[string]string{"type": "nic", "name": "eth0", "network": t.network.Name()}
	return sealed
}

// sealShares makes the App's network shares read-only.
func (t *trial) sealShares(o *launcher.Options) {
	for _, share := range o.WrittenShares() {
		t.recordMissing("write access to " + share)
	}
	o.Shares = slices.Clone(o.Shares)
	for n := range o.Shares {
		o.Shares[n].ReadOnly = true
	}
}

// mayHaveSockets reports whether a disk device may expose sockets or device files of the server or of other instances.
func mayHaveSockets(disk map[string]string) bool {
	shared := app.IsHostPath(disk) || (disk["pool"] != "" && disk["source"] != "") // a server path or a volume, which others may mount too
	return (app.IsHostPath(disk) && hostSocketPaths.MatchString(path.Clean(disk["source"]))) ||
		(shared && containerSocketPaths.MatchString(disk["path"]) && !strings.HasPrefix(disk["path"], "/run/secrets"))
}

// keepHostName gives a container the host name of the live container, because some software, such as RabbitMQ, ignores data that was written under
// another host name. It does so through raw.lxc, and only if the project allows that key, no raw.lxc from a profile would be overridden, and the user
// has not set a host name there. expanded is the configuration including profiles.
func (t *trial) keepHostName(config, expanded map[string]string, liveName string) {
	const key = "lxc.uts.name"
	const rawLXC = renderer.RawLXCKey
	if lines := config[rawLXC]; t.allowsRawLXC && lines == expanded[rawLXC] && !strings.Contains(lines, key) {
		config[rawLXC] = strings.TrimSpace(lines + "\n" + key + " = " + liveName)
	}
}

// recordMissing records a feature that the live instances have and the sandbox doesn't, for use in warnings and errors.
func (t *trial) recordMissing(what string) {
	if !slices.Contains(t.missingFeatures, what) {
		t.missingFeatures = append(t.missingFeatures, what)
	}
}
