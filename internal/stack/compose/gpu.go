package compose

import (
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// GPU is the kind of GPU driver that a service requests from Docker.
type GPU int

// The kinds of GPU.
const (
	NoGPU GPU = iota
	OtherGPU
	NVIDIA // Docker's default
)

var otherVendor = regexp.MustCompile(`amd|intel`)

// isCDI reports whether an entry of devices names a GPU in the format of the Container Device Interface, such as nvidia.com/gpu=all.
func isCDI(source string) bool {
	return !strings.HasPrefix(source, "/") && strings.Contains(source, "/gpu=")
}

// gpuOf returns the kind of GPU that a service requests, and the Compose key that contains the request.
func gpuOf(config types.ServiceConfig) (gpu GPU, key string) {
	requests := config.Gpus
	key = "gpus"
	if d := config.Deploy; d != nil && d.Resources.Reservations != nil && len(d.Resources.Reservations.Devices) > 0 {
		requests = d.Resources.Reservations.Devices
		key = "deploy"
	}

	var names []string
	for _, request := range requests {
		names = append(names, request.Driver+strings.Join(request.IDs, " "))
	}
	for _, d := range config.Devices {
		if isCDI(d.Source) {
			names = append(names, d.Source)
			key = "devices"
		}
	}

	switch {
	case len(names) == 0:
		return NoGPU, ""
	case slices.ContainsFunc(names, otherVendor.MatchString):
		return OtherGPU, key
	}
	return NVIDIA, key
}

// Config returns the Incus options that make the libraries of the GPU's driver available in a container.
func (g GPU) Config() map[string]string {
	if g != NVIDIA {
		return nil
	}
	return map[string]string{"nvidia.runtime": "true", "nvidia.driver.capabilities": "all"}
}

// checkGPU rejects a request for a GPU unless the overrides add a GPU device. The provider can't choose the device, because only the user knows which
// card and driver the server has.
func (c *converter) checkGPU() {
	gpu, key := gpuOf(c.config)
	if gpu == NoGPU || c.Overrides[c.config.Name].HasGPU {
		return
	}

	arguments := `devices = { gpu = { type = "gpu", mode = "0666" } }`
	if gpu == NVIDIA {
		arguments += `, config = { "nvidia.runtime" = "true", "nvidia.driver.capabilities" = "all" }`
	}
	c.reject(key, "it reserves a GPU with Docker's drivers. To run it without one, set ignore = [%q] in its overrides. To give it the server's GPU, set:\n"+
		"  overrides = { %q = { %s } }", key, c.config.Name, arguments)
}
