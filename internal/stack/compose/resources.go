package compose

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts resource limits, kernel settings and devices into Incus options and devices.

var (
	cpuSet       = regexp.MustCompile(`^[0-9][0-9,-]*$`)
	settingKey   = regexp.MustCompile(`^[a-z][\w.-]*$`)
	settingValue = regexp.MustCompile(`^[\w \t.:,-]*$`)
)

// readResources converts the limits on CPU, memory and processes, and then the kernel settings. Limits under deploy.resources take precedence over the
// service-level keys.
func (c *converter) readResources() {
	config, limits := c.config, c.App.Limits
	resources := types.Resource{NanoCPUs: types.NanoCPUs(config.CPUS), MemoryBytes: config.MemLimit, Pids: config.PidsLimit}
	if d := config.Deploy; d != nil {
		// Tell the user about the keys that have no effect: all except restart_policy.condition and reservations.devices.
		deploy := asMap(c.rawKeys["deploy"])
		c.noteIgnoredExcept(config.Name, "deploy.restart_policy.", deploy["restart_policy"], "condition")
		c.noteIgnoredExcept(config.Name, "deploy.resources.reservations.", asMap(deploy["resources"])["reservations"], "devices")
		if l := d.Resources.Limits; l != nil {
			resources = types.Resource{
				NanoCPUs:    cmp.Or(l.NanoCPUs, resources.NanoCPUs),
				MemoryBytes: cmp.Or(l.MemoryBytes, resources.MemoryBytes),
				Pids:        cmp.Or(l.Pids, resources.Pids),
			}
		}
	}

	if resources.NanoCPUs > 0 {
		// Despite its name, NanoCPUs is a number of CPUs, so 1.5 becomes 150ms of CPU time per 100ms.
		limits["limits.cpu.allowance"] = fmt.Sprintf("%.0fms/100ms", max(math.Round(float64(resources.NanoCPUs)*100), 1))
	}
	if resources.MemoryBytes > 0 {
		limits["limits.memory"] = fmt.Sprintf("%dB", resources.MemoryBytes)
	}
	if resources.Pids > 0 {
		limits["limits.processes"] = fmt.Sprint(resources.Pids)
	}

	switch set := config.CPUSet; {
	case set != "" && !cpuSet.MatchString(set):
		c.reject("cpuset", `cpuset is %q. Write CPUs such as "0-3" or "0,1"`, set)
	case strings.ContainsAny(set, ",-"):
		limits["limits.cpu"] = set
	case set != "": // Incus would read a single number as a count of CPUs, so write it as a range
		limits["limits.cpu"] = set + "-" + set
	case config.CPUCount > 0:
		limits["limits.cpu"] = fmt.Sprint(config.CPUCount)
	}

	if c.App.Replicas > MaxReplicas {
		c.reject("deploy", "it exceeds the limit of %d replicas", MaxReplicas)
	}
	c.readKernel()
}

// readKernel converts read_only, sysctls and ulimits.
func (c *converter) readKernel() {
	if c.config.ReadOnly {
		c.rawLXCLines = append(c.rawLXCLines, renderer.ReadOnlyRoot)
	}
	for _, name := range slices.Sorted(maps.Keys(c.config.Sysctls)) {
		value := c.config.Sysctls[name]
		if !settingKey.MatchString(name) || !settingValue.MatchString(value) {
			c.reject("sysctls", "%q = %q is not a kernel setting", name, value)
		}
		c.App.Config["linux.sysctl."+name] = value
	}

	for _, name := range slices.Sorted(maps.Keys(c.config.Ulimits)) {
		if !settingKey.MatchString(name) {
			c.reject("ulimits", "%q is not a limit", name)
		}
		u := c.config.Ulimits[name]
		text := func(n int) string {
			if n = cmp.Or(u.Single, n); n < 0 { // a single number is both the soft and the hard limit
				return "unlimited"
			}
			return strconv.Itoa(n)
		}
		c.App.Limits["limits.kernel."+name] = text(u.Soft) + ":" + text(u.Hard)
	}
}

var blockDevice = regexp.MustCompile(`^/dev/(sd[a-z]|vd[a-z]|nvme\d+n|mmcblk|sr\d|loop\d|md\d|dm-|mapper/|disk/)`)

// deviceFolder matches the folders in /dev that contain device nodes. They are mounted as a whole.
var deviceFolder = regexp.MustCompile(`^/dev/(snd|accel|dma_heap|vfio|dvb(/adapter\d+)?|(input|serial|v4l)(/by-(id|path))?|bus/usb/\d+)$`)

// readDevices converts devices. The type of the Incus device is inferred from the path, and defaults to a character device.
func (c *converter) readDevices() {
	for _, d := range c.config.Devices {
		source := path.Clean(d.Source)
		device := map[string]string{"type": "unix-char", "source": source, "path": path.Clean(cmp.Or(d.Target, source)), "mode": "0666"}
		switch {
		case isCDI(d.Source): // a GPU such as nvidia.com/gpu=all, which the user must add in the overrides; see checkGPU
			continue
		case !strings.HasPrefix(source, "/dev/") || !strings.HasPrefix(device["path"], "/") || hasControlChar(source+d.Target):
			c.rejectIgnorable("devices", "devices", fmt.Sprintf("the device %q is not a path in /dev. Add an Incus device to devices in overrides", d.Source))
		case source == "/dev/net/tun", source == "/dev/fuse": // every Incus container already has these
			continue
		case source == "/dev/dri":
			device = map[string]string{"type": "gpu", "mode": "0666"}
		case source == "/dev/bus/usb":
			device = map[string]string{"type": "usb", "mode": "0666"}
		case deviceFolder.MatchString(source):
			device = map[string]string{"type": "disk", "source": source, "path": device["path"]}
		case blockDevice.MatchString(source):
			device["type"] = "unix-block"
		}
		if device["mode"] != "" && d.Permissions != "" && !strings.Contains(d.Permissions, "w") {
			device["mode"] = "0444"
		}

		name := "dev-" + shortSlug(strings.TrimPrefix(cmp.Or(device["path"], source), "/dev/"))
		c.App.Devices[name] = device
		if device["type"] == "disk" {
			c.App.HostPaths[name] = renderer.DeviceFolder
		}
	}
}

// hasControlChar reports whether text contains an ASCII control character.
func hasControlChar(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f })
}
