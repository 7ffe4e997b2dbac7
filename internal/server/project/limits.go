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

// Demand holds the resources that a rollout adds to a project at its peak. It has the keys of incus.ProjectState.Resources, such as "memory".
type Demand map[string]int64

// AddInstance adds an instance. It counts even while it is stopped.
func (d Demand) AddInstance(i Instance) {
	d["instances"]++
	if i.VM {
		d["virtual-machines"]++
	} else {
		d["containers"]++
		d["processes"] += amount(i.Config["limits.processes"])
	}
	d["cpu"] += amount(i.Config["limits.cpu"])
	d["memory"] += amount(i.Config["limits.memory"])
	for _, device := range i.Devices {
		if device["type"] == "disk" && device["path"] == "/" {
			d.AddDisk(device["pool"], device["size"])
		}
	}
}

// AddDisk adds a volume or a root disk.
func (d Demand) AddDisk(pool, size string) {
	d["disk"] += amount(size)
	d["disk."+pool] += amount(size)
}

// amount parses a number or a size. It returns 0 for other values, which Incus reports itself.
func amount(text string) int64 {
	n, _ := humanize.ParseBytes(text)
	return int64(n)
}

// CheckLimits returns an error for each limit that the demand would exceed.
func (r Rules) CheckLimits(state incus.ProjectState, demand Demand) []error {
	var all []error
	for _, name := range slices.Sorted(maps.Keys(demand)) {
		have, key := state.Resources[name], "limits."+strings.Replace(name, "disk.", "disk.pool.", 1)
		if r.Config[key] == "" || demand[name] == 0 || have.Limit < 0 || have.Usage+demand[name] <= have.Limit {
			continue
		}
		text := func(n int64) string { return strconv.FormatInt(n, 10) }
		if name == "memory" || strings.HasPrefix(name, "disk") {
			text = func(n int64) string { return humanize.IBytes(uint64(n)) }
		}
		all = append(all, fmt.Errorf("project %q has %s = %s and uses %s, but the rollout needs %s more. "+
			"An old instance counts until it is deleted, even while it is stopped. Increase the limit",
			r.Name, key, r.Config[key], text(have.Usage), text(demand[name])))
	}
	return all
}

// CheckDeclared returns an error for each limit of the project for which an instance declares no amount.
func (r Rules) CheckDeclared(i Instance) []error {
	var all []error
	for _, key := range []string{"limits.cpu", "limits.memory", "limits.processes"} {
		if r.Config[key] != "" && i.Config[key] == "" && (!i.VM || key != "limits.processes") {
			all = append(all, fmt.Errorf("project %q has %s, so each instance needs that limit too. Set it in `limits` or in a profile", r.Name, key))
		}
	}
	return all
}
