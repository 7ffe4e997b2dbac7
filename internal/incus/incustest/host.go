package incustest

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// host simulates the machine that the server runs on. The server's lock guards all fields.
type host struct {
	hardware *incus.Resources // nil if the server doesn't describe its hardware
	removed  []string         // paths that don't exist; all others do
	ports    []app.Published  // the ports on which processes of the host listen
	proxies  int              // number of proxy devices that have started
}

// SetHardware sets the hardware that the server reports.
func (s *Server) SetHardware(hardware incus.Resources) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.host.hardware = &hardware
}

// RemoveHostPaths sets the device files and folders that don't exist on the host. It replaces the paths of any earlier call.
func (s *Server) RemoveHostPaths(paths ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.host.removed = paths
}

func (s *Server) getResources(*http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.host.hardware == nil {
		return nil, fail(http.StatusNotFound, "not found")
	}
	return object(*s.host.hardware), nil
}

// lacks reports whether a device requires a path that doesn't exist.
func (h host) lacks(device map[string]string) bool {
	source := orDefault(device["source"], device["path"])
	return device["required"] != "false" && (slices.Contains(h.removed, source) || strings.HasPrefix(source, "/dev/null/"))
}

// checkDisks returns an error if the source path of a new or changed disk device doesn't exist. It checks the disks in the order of their mount paths.
func (h host) checkDisks(devices, before map[string]map[string]string) error {
	byPath := func(a, b string) int { return strings.Compare(devices[a]["path"], devices[b]["path"]) }
	for _, name := range slices.SortedFunc(maps.Keys(devices), byPath) {
		if device := devices[name]; device["type"] == "disk" && device["pool"] == "" && !maps.Equal(device, before[name]) && h.lacks(device) {
			return refuse("Failed add validation for device %q: Missing source path %q for disk %[1]q", name, device["source"])
		}
	}
	return nil
}

// checkStart returns an error if a device can't start because its host path doesn't exist.
func (h host) checkStart(name string, device map[string]string) error {
	kind := device["type"]
	usesHostPath := strings.HasPrefix(kind, "unix-") || (kind == "disk" && device["pool"] == "")
	if usesHostPath && h.lacks(device) {
		return fail(http.StatusInternalServerError, fmt.Sprintf("Failed to start device %q: The required device path doesn't exist", name))
	}
	return nil
}
