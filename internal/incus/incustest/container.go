package incustest

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file simulates what is specific to containers from OCI images: their API extensions, the behaviour of older releases, and their mount table.

// containerExtensions are the API extensions that Incus 7.0.2 has in addition to instance_oci. A test server with instance_oci reports them too, unless
// WithOldContainers removes them.
var containerExtensions = []string{
	"instance_oci_entrypoint", "disk_attached", "container_disk_tmpfs", "oci_network_config", "network_allocations_network", "network_allocations_project",
	incus.RecommendedExtension,
}

// WithOldContainers makes the server run container images as Incus did before 7.0.2: it copies an image's variables to the instance, and rejects
// ipv6.address = none on a bridge without IPv6. The server reports the given version, and lacks the API extensions in missing.
func WithOldContainers(version string, missing ...string) Option {
	return func(s *Server) {
		s.version = version
		s.oldContainers = true
		s.missing = append(missing, "network_allocations_project", incus.RecommendedExtension)
		s.extensions = append(s.extensions, "instance_oci")
	}
}

// allExtensions returns the API extensions that the server reports.
func (s *Server) allExtensions() []string {
	all := slices.Clone(s.extensions)
	if slices.Contains(all, "instance_oci") {
		all = append(all, containerExtensions...)
	}
	return slices.DeleteFunc(all, func(name string) bool { return slices.Contains(s.missing, name) })
}

// createOldContainer applies the behaviour of WithOldContainers to a new instance. The caller holds the lock.
func (s *Server) createOldContainer(i *instance) error {
	if !s.oldContainers || i.Config["image.type"] != "oci" {
		return nil
	}
	config, devices := s.expand(i)
	for name, device := range devices {
		if device["ipv6.address"] == "none" && device["security.ipv6_filtering"] != "true" {
			return fail(http.StatusInternalServerError, fmt.Sprintf(`Invalid devices: Device validation failed for %q: Cannot specify "ipv6.address" `+
				`when DHCP or "ipv6.dhcp.stateful" are disabled (unless using security.ipv6_filtering) on network %q`, name, device["network"]))
		}
	}

	for name, value := range map[string]string{"PATH": "/usr/bin:/bin", "TERM": "xterm", "HOME": "/root"} {
		if _, set := config["environment."+name]; !set {
			i.Config["environment."+name] = value
		}
	}
	return nil
}

// Tmpfs is a tmpfs that is mounted in an instance after its disks, because of its image or by its software.
type Tmpfs struct {
	Path   string
	Source string // "none" for the VOLUME of an image
}

// mountTable is the file in which an instance lists its mounts.
const mountTable = "/proc/1/mountinfo"

// buildMountTable returns the content of mountTable, and the mount points other than the root. It mounts the disk devices in the given order, and then
// tmpfsMounts. As in Linux, a mount hides earlier mounts at or below its path.
func buildMountTable(devices []map[string]string, tmpfsMounts []Tmpfs) (table string, points []string) {
	var b strings.Builder
	b.WriteString("1 0 0:1 /rootfs / rw - btrfs /dev/loop0 rw\n")
	ids := []int{} // IDs of the mounts that are not hidden; the root has ID 1, and points[n] has ID n+2
	add := func(point, root, kind, source string) {
		parent, longest := 1, 0
		for _, id := range ids {
			if above := points[id-2]; isWithin(point, above) && len(above) >= longest {
				parent, longest = id, len(above)
			}
		}
		ids = slices.DeleteFunc(ids, func(id int) bool { return isWithin(points[id-2], point) })
		points = append(points, point)
		ids = append(ids, len(points)+1)
		fmt.Fprintf(&b, "%d %d 0:2 %s %s rw - %s %s rw\n", len(points)+1, parent, root, strings.ReplaceAll(point, " ", `\040`), kind, source)
	}

	for _, device := range devices {
		switch at := path.Join("/", device["path"]); {
		case device["type"] != "disk" || at == "/":
		case device["source"] == "tmpfs:":
			add(at, "/", "tmpfs", "none")
		default:
			add(at, "/disk", "btrfs", "/dev/loop0")
		}
	}
	for _, t := range tmpfsMounts {
		if t.Source != "none" || !slices.Contains(points, t.Path) { // Incus skips a VOLUME that has a disk
			add(t.Path, "/", "tmpfs", t.Source)
		}
	}
	return b.String(), points
}

// devicesInMountOrder returns the devices of an instance in the order in which they are mounted: ordinary disks, then disks with ID mapping, and then
// those that the launcher (the provider's program inside the instance) moves to their final path. The caller holds the lock.
func (s *Server) devicesInMountOrder(i *instance) []map[string]string {
	config, devices := s.expand(i)
	var plain, mapped, nested []map[string]string
	byPath := func(a, b map[string]string) int { return strings.Compare(a["path"], b["path"]) }
	for _, device := range slices.SortedFunc(maps.Values(devices), byPath) {
		if s.mapsOwners(i, device) && config["security.privileged"] != "true" {
			mapped = append(mapped, device)
		} else {
			plain = append(plain, device)
		}

		if at := launcher.FinalPath(device["path"]); at != device["path"] && i.Config[launcher.Key] != "" {
			moved := maps.Clone(device)
			moved["path"] = at
			nested = append(nested, moved)
		}
	}
	return slices.Concat(plain, mapped, nested)
}

// mapsOwners reports whether a disk device is mounted with ID mapping.
func (s *Server) mapsOwners(i *instance, device map[string]string) bool {
	if !isVolumeDevice(device) {
		return device["shift"] == "true"
	}
	v := s.volumeFor(i, device)
	return v != nil && v.Config[incus.ShiftedKey] == "true"
}

// isWithin reports whether name is folder itself or a path below it.
func isWithin(name, folder string) bool { return name == folder || strings.HasPrefix(name, folder+"/") }

// mountsOf returns the mount table and the mount points of an instance. A stopped instance has no mounts.
func (s *Server) mountsOf(i *instance) (table string, points []string) {
	s.mu.Lock()
	shown := s.show(i, false)
	devices := s.devicesInMountOrder(i)
	s.mu.Unlock()
	if shown.Status == incus.StatusStopped {
		return "", nil
	}
	if s.OnMount == nil {
		return buildMountTable(devices, nil)
	}
	return buildMountTable(devices, s.OnMount(shown))
}

// AddRemoteTag adds an image named second to a registry, with the same layers as the existing image alias. As in Incus 7.5.1, both images get the hash of
// these layers as their fingerprint.
func (s *Server) AddRemoteTag(server, alias, second string, config app.ImageConfig) {
	s.mu.Lock()
	defer s.mu.Unlock()
	image := s.remotes[remoteKey{server, "oci", alias}]
	config.Layers = image.config.Layers
	image.fingerprint = fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(config.Layers, ""))))
	repository, _, _ := strings.Cut(second, ":")
	digest := s.registry.Add(server, second, config)
	s.remotes[remoteKey{server, "oci", second}], s.remotes[remoteKey{server, "oci", repository + "@" + digest}] = image, image
}
