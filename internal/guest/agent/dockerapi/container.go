package dockerapi

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// entry is all that a client can learn about a replica. No answer reads an instance.
type entry struct {
	// id stays when the replica gets a new instance. Traefik would drop a container whose ID ends between its list and its inspection.
	id       string
	name     string
	hostname string
	instance string
	node     string
	app      string
	owner    string // under whose name an apply has its lock

	image, imageID, digest, architecture string
	created, started                     time.Time
	// locked is the last time at which the entry was kept during an apply.
	locked time.Time

	state    container.ContainerState
	health   container.HealthStatus // empty without a check
	labels   map[string]string
	ports    network.PortMap
	address  netip.Addr
	networks map[string][]string // its names on each
	joins    string              // the ID of the container whose network it shares
}

// closedAddress stands in for the address of a closed service; see listing.Update. Linux refuses to connect to it, so a proxy answers 502 at once.
var closedAddress = netip.AddrFrom4([4]byte{255, 255, 255, 255})

// closed returns the entry with its labels, but without a way to its instance.
func (e entry) closed() entry {
	e.address = closedAddress
	if e.joins != "" { // a proxy would take the address of that container
		e.joins = ""
		e.networks = map[string][]string{"closed": nil}
	}
	return e
}

func (e entry) isClosed() bool { return e.address == closedAddress }

func digestOf(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

func idOf(project, name, replica string) string {
	return digestOf(project + "/" + name + "/" + replica)
}

// isWorkload reports whether an instance runs software of the user, and is no copy for a drill or a rehearsal.
func isWorkload(raw incus.Instance) bool {
	isOurs := app.IsAgent(raw.Config) || raw.Config[app.KeyLinkOf] != ""
	return raw.Config[app.KeyApp] != "" && !isOurs && !temporary.IsInstance(raw.Name)
}

// isHidden reports whether a service may lack some of its labels. A proxy could give it a route without its login.
func isHidden(raw incus.Instance) bool {
	l, isKnown := listing.Of(raw.Config)
	return raw.Config[app.KeyService] != "" && (!isKnown || l.Hidden)
}

// describe returns the entry of an instance, without its health and its address.
func describe(project string, raw incus.Instance, tags app.Tags) entry {
	l, _ := listing.Of(raw.Config)
	ofImage := cmp.Or(app.UnpackImageConfig(raw.Config[app.KeyImageConfig]), &app.ImageConfig{})
	e := entry{
		id: idOf(project, tags.App, tags.Replica), instance: raw.Name, node: raw.Location,
		app: tags.App, owner: cmp.Or(app.OwnerOf(raw.Config), tags.App),
		name: nameOf(raw, tags, l), hostname: cmp.Or(l.Hostname, raw.Name),
		image: cmp.Or(l.Image, imageOfApp(raw, tags)), imageID: "sha256:" + tags.Image, digest: tags.Digest, architecture: raw.Architecture,
		created: raw.CreatedAt, started: raw.LastUsedAt, state: stateOf(raw),
		labels: map[string]string{}, ports: portsOf(raw, l, ofImage), networks: l.Networks,
	}

	maps.Copy(e.labels, ofImage.Labels)
	maps.Copy(e.labels, l.Labels)
	if service := raw.Config[app.KeyService]; service != "" {
		e.labels["com.docker.compose.project"] = e.owner
		e.labels["com.docker.compose.service"] = service
		e.labels["com.docker.compose.container-number"] = numberOf(tags.Replica)
		e.labels["com.docker.compose.oneoff"] = "False"
	}

	nic := raw.ExpandedDevices["eth0"]
	switch bridge := cmp.Or(nic["network"], nic["parent"]); {
	case l.Joins != "":
		e.joins = idOf(project, l.Joins, "0")
		e.networks = nil
	case len(e.networks) == 0 && bridge != "":
		e.networks = map[string][]string{bridge: nil}
	}
	return e
}

// nameOf returns the name that Compose gives a container. The first replica of an App has the name of the App.
func nameOf(raw incus.Instance, tags app.Tags, l listing.Listing) string {
	switch service := raw.Config[app.KeyService]; {
	case service != "":
		return cmp.Or(l.Name, app.OwnerOf(raw.Config)+"-"+service+"-"+numberOf(tags.Replica))
	case tags.Replica == "0":
		return tags.App
	}
	return tags.App + "-" + tags.Replica
}

// numberOf counts from 1, as Compose does. A replica for each node keeps the name of its node.
func numberOf(replica string) string {
	if ordinal, err := strconv.Atoi(replica); err == nil {
		return strconv.Itoa(ordinal + 1)
	}
	return replica
}

// imageOfApp returns what Incus knows of the image's name. That has no tag.
func imageOfApp(raw incus.Instance, tags app.Tags) string {
	name, isOfRegistry := strings.CutSuffix(raw.Config["image.description"], " (OCI)")
	if isOfRegistry && tags.Digest != "" {
		return name + "@" + tags.Digest
	}
	return cmp.Or(name, "sha256:"+tags.Image)
}

func stateOf(raw incus.Instance) container.ContainerState {
	switch {
	case raw.Running():
		return container.StateRunning
	case raw.Status == incus.StatusFrozen, raw.Status == incus.StatusFreezing:
		return container.StatePaused
	}
	return container.StateExited
}

// maxRange limits the ports of one range in an answer. Proxies take the lowest.
const maxRange = 100

// portsOf returns the ports of the image, of expose, and those that are published.
func portsOf(raw incus.Instance, l listing.Listing, ofImage *app.ImageConfig) network.PortMap {
	exposed := slices.Clone(l.Exposed)
	for _, port := range ofImage.TCPPorts {
		exposed = append(exposed, strconv.Itoa(port))
	}

	all := network.PortMap{}
	for _, text := range exposed {
		ports, err := network.ParsePortRange(text)
		for port := range ports.All() {
			if err != nil || port.Num()-ports.Start() >= maxRange {
				break
			}
			all[port] = nil
		}
	}

	for _, p := range app.PortsOf(raw.Config) {
		for n := range min(p.Count, maxRange) {
			port, _ := network.PortFrom(uint16(p.Target+n), network.IPProtocol(p.Protocol))
			binding := network.PortBinding{HostIP: cmp.Or(p.Address, netip.IPv4Unspecified()), HostPort: strconv.Itoa(p.Listen + n)}
			all[port] = append(all[port], binding)
		}
	}
	return all
}

// isUp reports what Docker calls Running.
func (e entry) isUp() bool {
	return e.state == container.StateRunning || e.state == container.StatePaused || e.state == container.StateRestarting
}

// serves reports whether a proxy sends it requests.
func (e entry) serves() bool {
	return e.state == container.StateRunning && (e.health == "" || e.health == container.Healthy)
}

// isSameRun reports whether the program has not started again since an earlier entry.
func (e entry) isSameRun(before entry) bool {
	return e.created.Equal(before.created) && e.started.Equal(before.started)
}
