package dockerapi

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
)

// This file builds the Docker API responses about the server (/version and /info), networks and images. Networks and images are derived from the
// container list, so only those that a container uses exist.

const platform = "Incus with homelabops"

func (*containerList) version(*http.Request) (system.VersionResponse, error) {
	return system.VersionResponse{
		Platform: system.PlatformInfo{Name: platform}, Version: dockerVersion, APIVersion: apiVersion, MinAPIVersion: "1.24",
		Os: "linux", Arch: runtime.GOARCH, KernelVersion: kernelVersion(),
	}, nil
}

func kernelVersion() string {
	text, _ := os.ReadFile("/proc/sys/kernel/osrelease") // the version is only informational, so it may be empty
	return strings.TrimSpace(string(text))
}

// memoryTotal returns the total memory of the agent's node in bytes, or 0 if it is unknown.
func memoryTotal() (size int64) {
	text, _ := os.ReadFile("/proc/meminfo")
	_, _ = fmt.Sscanf(string(text), "MemTotal: %d kB", &size)
	return size * 1024
}

// info builds the response to GET /info. The server's ID is a hash of its certificate's fingerprint and the project.
func (a *Agent) info(list *containerList, _ *http.Request) (system.Info, error) {
	counts := map[container.ContainerState]int{}
	images := map[string]bool{}
	for _, e := range list.entries {
		counts[e.state]++
		images[e.imageID] = true
	}

	return system.Info{
		ID: digestOf(a.settings.Server + "/" + a.settings.Project), Name: a.settings.Name, ServerVersion: dockerVersion,
		Containers: len(list.entries), ContainersRunning: counts[container.StateRunning], ContainersPaused: counts[container.StatePaused],
		ContainersStopped: counts[container.StateExited] + counts[container.StateCreated], Images: len(images),
		OperatingSystem: platform, OSType: "linux", KernelVersion: kernelVersion(), Architecture: runtime.GOARCH,
		NCPU: runtime.NumCPU(), MemTotal: memoryTotal(), SystemTime: timeText(time.Now()),
		Swarm: swarm.Info{LocalNodeState: swarm.LocalNodeStateInactive},
	}, nil
}

// matchesNetwork reports whether text refers to the network name, either by that name or by a prefix of its ID. A network's ID is the
// SHA-256 digest of its name.
func matchesNetwork(name, text string) bool {
	const shortID = 12
	return name == text || (len(text) >= shortID && strings.HasPrefix(digestOf(name), text))
}

// networkFilters implements the filters that the network list supports.
var networkFilters = filterSet[network.Network]{
	"name":   func(n network.Network, value string) bool { return matchesPattern(n.Name, value) },
	"id":     func(n network.Network, value string) bool { return strings.HasPrefix(n.ID, value) },
	"driver": func(n network.Network, value string) bool { return n.Driver == value },
	"scope":  func(n network.Network, value string) bool { return n.Scope == value },
	"label":  func(network.Network, string) bool { return false }, // the networks have no labels
	"type":   func(_ network.Network, value string) bool { return value == "custom" },
}

// networks returns the networks that the containers are attached to, sorted by name.
func (list *containerList) networks() []network.Network {
	names := map[string][]string{}
	for _, e := range list.entries {
		maps.Copy(names, e.networks)
	}

	all := []network.Network{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		all = append(all, network.Network{
			Name: name, ID: digestOf(name), Scope: "local", Driver: "bridge", EnableIPv4: true, Options: map[string]string{}, Labels: map[string]string{},
			IPAM: network.IPAM{Driver: "default", Config: []network.IPAMConfig{}},
		})
	}
	return all
}

func (list *containerList) listNetworks(r *http.Request) ([]network.Network, error) {
	wanted, err := networkFilters.parse(r)
	return slices.DeleteFunc(list.networks(), func(n network.Network) bool { return !networkFilters.matchAll(n, wanted) }), err
}

func (list *containerList) inspectNetwork(r *http.Request) (network.Inspect, error) {
	all := list.networks()
	at := slices.IndexFunc(all, func(n network.Network) bool { return matchesNetwork(n.Name, r.PathValue("id")) })
	if at < 0 {
		return network.Inspect{}, httpError{http.StatusNotFound, fmt.Sprintf("network %.100s not found", r.PathValue("id"))}
	}

	found := network.Inspect{Network: all[at], Containers: map[string]network.EndpointResource{}}
	for _, e := range list.entries {
		if _, isOn := e.networks[found.Name]; isOn && e.isUp() {
			found.Containers[e.id] = network.EndpointResource{Name: e.name}
		}
	}
	return found, nil
}

// repositoryOf returns the name of an image without its tag and its digest.
func repositoryOf(name string) string {
	name, _, _ = strings.Cut(name, "@")
	if colon := strings.LastIndex(name, ":"); colon > strings.LastIndex(name, "/") {
		return name[:colon]
	}
	return name
}

// taggedName returns an image name with its tag and without its digest. Like Docker, it assumes "latest" if there is neither. It returns "" if the
// name has a digest but no tag.
func taggedName(name string) string {
	tagged, _, hasDigest := strings.Cut(name, "@")
	switch {
	case tagged != repositoryOf(name):
		return tagged
	case hasDigest:
		return ""
	}
	return tagged + ":latest"
}

// hasImage reports whether text is the name or the ID of the container's image.
func (e entry) hasImage(text string) bool {
	isSameTag := taggedName(text) != "" && taggedName(text) == taggedName(e.image)
	return text == e.image || isSameTag || text == e.imageID || "sha256:"+text == e.imageID
}

// inspectImage handles GET /images/{name}/json. An image name can contain slashes, so the route matches every path below /images, and all other paths
// are rejected here.
func (list *containerList) inspectImage(r *http.Request) (image.InspectResponse, error) {
	name, isInspection := strings.CutSuffix(r.PathValue("path"), "/json")
	if !isInspection {
		return image.InspectResponse{}, errForbidden
	}
	all := list.sorted()
	at := slices.IndexFunc(all, func(e entry) bool { return e.hasImage(name) })
	if at < 0 {
		return image.InspectResponse{}, httpError{http.StatusNotFound, fmt.Sprintf("No such image: %.200s", name)}
	}

	e := all[at]
	architectures := map[string]string{"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}
	found := image.InspectResponse{
		ID: e.imageID, RepoTags: []string{}, RepoDigests: []string{}, Os: "linux", Architecture: cmp.Or(architectures[e.architecture], e.architecture),
	}
	if tagged := taggedName(e.image); tagged != "" {
		found.RepoTags = []string{tagged}
	}
	if e.imageDigest != "" {
		found.RepoDigests = []string{repositoryOf(e.image) + "@" + e.imageDigest}
	}
	return found, nil
}
