package project

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Demand holds the resources that a rollout adds to a project at its peak. Its keys are those of incus.ProjectState.Resources, such as "memory".
type Demand map[string]int64

// AddInstance adds the resources of an instance. Incus counts them even while the instance is stopped.
func (d Demand) AddInstance(i Instance) {
	d["instances"]++
	if i.VM {
		d["virtual-machines"]++
	} else {
		d["containers"]++
		d["processes"] += parseAmount(i.Config["limits.processes"])
	}
	d["cpu"] += parseAmount(i.Config["limits.cpu"])
	d["memory"] += parseAmount(i.Config["limits.memory"])
	for _, device := range i.Devices {
		if device["type"] == "disk" && device["path"] == "/" {
			d.AddDisk(device["pool"], device["size"])
		}
	}
}

// AddDisk adds a volume or a root disk.
func (d Demand) AddDisk(pool, size string) {
	d["disk"] += parseAmount(size)
	d["disk."+pool] += parseAmount(size)
}

// parseAmount parses a number or a size. It returns 0 for other values, which are left for Incus to report.
func parseAmount(text string) int64 {
	n, _ := humanize.ParseBytes(text)
	return int64(n)
}

// CheckLimits returns an error for each limit that the demand would exceed.
func (r Rules) CheckLimits(state incus.ProjectState, demand Demand) []error {
	var all []error
	for _, name := range slices.Sorted(maps.Keys(demand)) {
		// The resource "disk.POOL" is limited by the key limits.disk.pool.POOL. A negative limit means that there is none.
		resource, key := state.Resources[name], "limits."+strings.Replace(name, "disk.", "disk.pool.", 1)
		fits := resource.Limit < 0 || resource.Usage+demand[name] <= resource.Limit
		if r.Config[key] == "" || demand[name] == 0 || fits {
			continue
		}

		format := func(n int64) string { return strconv.FormatInt(n, 10) }
		if name == "memory" || strings.HasPrefix(name, "disk") {
			format = func(n int64) string { return humanize.IBytes(uint64(n)) }
		}
		all = append(all, fmt.Errorf("project %q has %s = %s and uses %s, but the rollout needs %s more. "+
			"An old instance counts until it is deleted, even while it is stopped. Increase the limit",
			r.Name, key, r.Config[key], format(resource.Usage), format(demand[name])))
	}
	return all
}

// CheckRequiredLimits returns an error for each CPU, memory or process limit of the project that the instance does not set for itself. Incus requires the
// instance to set them.
func (r Rules) CheckRequiredLimits(i Instance) []error {
	var all []error
	for _, key := range []string{"limits.cpu", "limits.memory", "limits.processes"} {
		applies := !i.VM || key != "limits.processes"
		if r.Config[key] != "" && i.Config[key] == "" && applies {
			all = append(all, fmt.Errorf("project %q has %s, so each instance needs that limit too. Set it in `limits` or in a profile", r.Name, key))
		}
	}
	return all
}
