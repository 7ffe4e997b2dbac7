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

// This file converts an Incus instance into an entry, the description of a Docker container. Labels, names and networks come from the listing, a
// summary of the Compose service that the provider has stored in the instance's configuration.

// entry holds everything that a client can learn about a replica. Responses are built from entries and never from the Incus instance, so nothing else
// can leak.
type entry struct {
	// id stays the same when the replica gets a new instance. Traefik would drop a container whose ID disappears between listing and inspecting it.
	id       string
	name     string
	hostname string
	instance string // name of the Incus instance
	node     string
	app      string
	owner    string // the stack or App, whose lock an apply holds

	image, imageID, imageDigest, architecture string
	created, started                          time.Time
	// lastLockedAt is the last time at which the agent kept this entry from its previous list of containers, because an apply held the owner's lock.
	lastLockedAt time.Time

	state          container.ContainerState
	health         container.HealthStatus // empty if there is no health check
	labels         map[string]string
	ports          network.PortMap
	address        netip.Addr
	networks       map[string][]string // the container's aliases on each network
	networkOwnerID string              // ID of the container whose network namespace it shares, if any
}

// closedAddress is listed as the address of a closed service, which must keep its routes during an update but receive no requests (see
// listing.Listing.Closed). Linux refuses to connect to this address, so a proxy responds with 502 at once.
var closedAddress = netip.AddrFrom4([4]byte{255, 255, 255, 255})

// withClosedAddress returns a copy of the entry that keeps its labels, but has no address at which the instance can be reached.
func (e entry) withClosedAddress() entry {
	e.address = closedAddress
	if e.networkOwnerID != "" { // otherwise a proxy would use the address of the joined container
		e.networkOwnerID = ""
		e.networks = map[string][]string{"closed": nil} // a made-up network, on which closedAddress is listed
	}
	return e
}

func (e entry) hasClosedAddress() bool { return e.address == closedAddress }

func digestOf(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// firstReplica is the key of an App's first replica.
const firstReplica = "0"

// containerID returns the Docker container ID for a replica of the App name.
func containerID(project, name, replica string) string {
	return digestOf(project + "/" + name + "/" + replica)
}

// isWorkload reports whether an instance runs the user's software. That excludes the provider's helper containers (agents, and the links that connect
// nodes), and the temporary copies on which a restore or an update is tried out.
func isWorkload(raw incus.Instance) bool {
	isOurs := app.IsAgent(raw.Config) || raw.Config[app.KeyLinkOf] != ""
	return raw.Config[app.KeyApp] != "" && !isOurs && !temporary.IsInstance(raw.Name)
}

// isHidden reports whether a stack's service must not be listed, because some of its labels may be missing: it has no listing, or its listing omits
// labels that contain secrets. A proxy could otherwise create the service's route without the labels that require a login.
func isHidden(raw incus.Instance) bool {
	l, isKnown := listing.Of(raw.Config)
	return raw.Config[app.KeyService] != "" && (!isKnown || l.Hidden)
}

// newEntry returns the entry for an instance. The caller fills in the health and the address.
func newEntry(project string, raw incus.Instance, tags app.Tags) entry {
	listed, _ := listing.Of(raw.Config) // empty for an App outside a stack
	imageConfig := cmp.Or(app.UnpackImageConfig(raw.Config[app.KeyImageConfig]), &app.ImageConfig{})
	e := entry{
		id: containerID(project, tags.App, tags.Replica), instance: raw.Name, node: raw.Location,
		app: tags.App, owner: cmp.Or(app.StackOf(raw.Config), tags.App),
		name: containerName(raw, tags, listed), hostname: cmp.Or(listed.Hostname, raw.Name),
		image: cmp.Or(listed.Image, imageOfApp(raw, tags)), imageID: "sha256:" + tags.Image, imageDigest: tags.Digest, architecture: raw.Architecture,
		created: raw.CreatedAt, started: raw.LastUsedAt, state: stateOf(raw),
		labels: map[string]string{}, ports: portsOf(raw, listed, imageConfig), networks: listed.Networks,
	}

	maps.Copy(e.labels, imageConfig.Labels)
	maps.Copy(e.labels, listed.Labels)
	if service := raw.Config[app.KeyService]; service != "" {
		e.labels["com.docker.compose.project"] = e.owner
		e.labels["com.docker.compose.service"] = service
		e.labels["com.docker.compose.container-number"] = containerNumber(tags.Replica)
		e.labels["com.docker.compose.oneoff"] = "False"
	}

	nic := raw.ExpandedDevices["eth0"]
	switch bridge := cmp.Or(nic["network"], nic["parent"]); {
	case listed.Joins != "": // the service shares the network of the App listed.Joins
		e.networkOwnerID = containerID(project, listed.Joins, firstReplica)
		e.networks = nil
	case len(e.networks) == 0 && bridge != "":
		e.networks = map[string][]string{bridge: nil}
	}
	return e
}

// containerName returns the name that Docker Compose would give the container of a service. Outside a stack, the first replica is named after its
// App, and the others get a suffix.
func containerName(raw incus.Instance, tags app.Tags, l listing.Listing) string {
	switch service := raw.Config[app.KeyService]; {
	case service != "":
		return cmp.Or(l.Name, app.StackOf(raw.Config)+"-"+service+"-"+containerNumber(tags.Replica))
	case tags.Replica == firstReplica:
		return tags.App
	}
	return tags.App + "-" + tags.Replica
}

// containerNumber converts a replica's ordinal, which starts at 0, to Compose's container number, which starts at 1. The replicas of an App that runs
// on every node are keyed by node name, which is returned unchanged.
func containerNumber(replica string) string {
	if ordinal, err := strconv.Atoi(replica); err == nil {
		return strconv.Itoa(ordinal + 1)
	}
	return replica
}

// imageOfApp returns the image name for an instance whose listing has none. It uses the name that Incus has recorded, which lacks the tag.
func imageOfApp(raw incus.Instance, tags app.Tags) string {
	name, isOfRegistry := strings.CutSuffix(raw.Config["image.description"], " (OCI)")
	if isOfRegistry && tags.Digest != "" {
		return name + "@" + tags.Digest
	}
	return cmp.Or(name, "sha256:"+tags.Image)
}

// stateOf converts the status of an Incus instance into Docker's container state.
func stateOf(raw incus.Instance) container.ContainerState {
	switch {
	case raw.Running():
		return container.StateRunning
	case raw.Status == incus.StatusFrozen, raw.Status == incus.StatusFreezing:
		return container.StatePaused
	}
	return container.StateExited
}

// maxPortsPerRange limits how many ports of one range are listed. Proxies use the lowest port anyway.
const maxPortsPerRange = 100

// portsOf returns the ports that the image or the Compose key expose declares, and the published ports with their bindings.
func portsOf(raw incus.Instance, l listing.Listing, imageConfig *app.ImageConfig) network.PortMap {
	exposed := slices.Clone(l.Exposed)
	for _, port := range imageConfig.TCPPorts {
		exposed = append(exposed, strconv.Itoa(port))
	}

	all := network.PortMap{}
	for _, text := range exposed {
		ports, err := network.ParsePortRange(text) // an invalid range is skipped
		for port := range ports.All() {
			if err != nil || port.Num()-ports.Start() >= maxPortsPerRange {
				break
			}
			all[port] = nil
		}
	}

	for _, p := range app.PortsOf(raw.Config) {
		for n := range min(p.Count, maxPortsPerRange) {
			port, _ := network.PortFrom(uint16(p.Target+n), network.IPProtocol(p.Protocol))
			binding := network.PortBinding{HostIP: cmp.Or(p.Address, netip.IPv4Unspecified()), HostPort: strconv.Itoa(p.Listen + n)}
			all[port] = append(all[port], binding)
		}
	}
	return all
}

// isUp returns the value of Docker's field State.Running, which is also true for a paused or restarting container.
func (e entry) isUp() bool {
	return e.state == container.StateRunning || e.state == container.StatePaused || e.state == container.StateRestarting
}

// isServing reports whether a reverse proxy would send requests to the container.
func (e entry) isServing() bool {
	return e.state == container.StateRunning && (e.health == "" || e.health == container.Healthy)
}

// isSameRun reports whether the instance has been neither replaced nor restarted since the entry before.
func (e entry) isSameRun(before entry) bool {
	return e.created.Equal(before.created) && e.started.Equal(before.started)
}
