package compose

import (
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// GPU says which of Docker's drivers a service asks for.
type GPU int

// The kinds of GPU.
const (
	NoGPU GPU = iota
	OtherGPU
	NVIDIA // Docker's default
)

var otherVendor = regexp.MustCompile(`amd|intel`)

// isCDI reports whether an entry of devices is a name such as nvidia.com/gpu=all.
func isCDI(source string) bool {
	return !strings.HasPrefix(source, "/") && strings.Contains(source, "/gpu=")
}

// gpuOf returns the GPU that a service reserves, and the key with which it does so.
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

// Config returns the keys of Incus that give a container the libraries of the GPU's driver.
func (g GPU) Config() map[string]string {
	if g != NVIDIA {
		return nil
	}
	return map[string]string{"nvidia.runtime": "true", "nvidia.driver.capabilities": "all"}
}

// checkGPU refuses a reserved GPU unless overrides has one. Only the user knows which card and which driver the server has.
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
