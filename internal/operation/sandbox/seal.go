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

var (
	// talksBack matches the paths of the server that have devices or sockets. A read-only mount doesn't keep a program from using these.
	talksBack = regexp.MustCompile(`^/(tmp|var|var/lib)?$|^/(dev|run|var/run|var/lib/incus)(/|$)|\.sock(et)?$`)
	// forSockets matches the paths at which a container expects sockets.
	forSockets = regexp.MustCompile(`^(/var)?/run(/|$)|\.sock(et)?$`)
	// opensUp matches the lines of raw.lxc that give a container something of the server.
	opensUp = regexp.MustCompile(`(?m)^\s*lxc\.(net\.|namespace\.|mount\.entry\s*=\s*/|mount\.fstab|include)`)
)

// seal returns the devices that take the place of an App's, including those of its profiles.
func (t *trial) seal(of string, config map[string]string, devices map[string]map[string]string) map[string]map[string]string {
	if opensUp.MatchString(config[renderer.SignalKey]) || config["raw.qemu"]+config["raw.qemu.conf"] != "" {
		t.leaks = append(t.leaks, of)
	}
	sealed := map[string]map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		written := app.DataDisks(map[string]map[string]string{name: device})
		switch kind := device["type"]; {
		case kind == "none", kind == "tpm":
		case t.StandIn != nil && app.IsHostPath(device) && !mayHaveSockets(device) && t.StandIn(device) != nil:
			sealed[name] = t.StandIn(device)
		case kind == "disk" && !mayHaveSockets(device):
			if app.IsHostPath(device) { // what is mounted below a path would be writable
				sealed[name] = inventory.Patched(device, map[string]string{"readonly": "true", "recursive": "", "propagation": "private"})
			} else if len(written) > 0 {
				sealed[name] = inventory.Patched(device, map[string]string{"readonly": "true"})
			}
			for _, disk := range written {
				t.lack("write access to " + disk)
			}
		case kind == "nic" && device["ipv4.address"] != "":
			sealed[name] = map[string]string{"type": "none"}
			t.lack("the address " + device["ipv4.address"])
		default:
			sealed[name] = map[string]string{"type": "none"}
			if kind == "nic" && device["parent"] != "" {
				t.lack("the network of " + device["parent"])
			}
			if kind != "nic" && kind != "proxy" {
				t.lack(fmt.Sprintf("device %q of %s", name, of))
			}
		}
	}
	sealed["eth0"] = map[string]string{"type": "nic", "name": "eth0", "network": t.network.Name()}
	return sealed
}

// sealShares makes the shares read-only.
func (t *trial) sealShares(o *launcher.Options) {
	for _, share := range o.WrittenShares() {
		t.lack("write access to " + share)
	}
	o.Shares = slices.Clone(o.Shares)
	for n := range o.Shares {
		o.Shares[n].ReadOnly = true
	}
}

func mayHaveSockets(disk map[string]string) bool {
	shared := app.IsHostPath(disk) || (disk["pool"] != "" && disk["source"] != "")
	return (app.IsHostPath(disk) && talksBack.MatchString(path.Clean(disk["source"]))) ||
		(shared && forSockets.MatchString(disk["path"]) && !strings.HasPrefix(disk["path"], "/run/secrets"))
}

// keepHostName gives a container the host name of the live one. RabbitMQ, for one, would ignore its data under another.
func (t *trial) keepHostName(config, expanded map[string]string, name string) {
	const key = "lxc.uts.name"
	if lines := config[renderer.SignalKey]; t.lowLevel && lines == expanded[renderer.SignalKey] && !strings.Contains(lines, key) {
		config[renderer.SignalKey] = strings.TrimSpace(lines + "\n" + key + " = " + name)
	}
}

func (t *trial) lack(what string) {
	if !slices.Contains(t.lacks, what) {
		t.lacks = append(t.lacks, what)
	}
}
