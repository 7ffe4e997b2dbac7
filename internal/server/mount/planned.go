package mount

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// ownedByIncus has the files that Incus mounts in each container of a container image, after all devices. The values are advice.
var ownedByIncus = map[string]string{
	"/etc/hosts":       "Remove it, and set extra_hosts",
	"/etc/hostname":    "Remove it: the host name is the name of the instance",
	"/etc/resolv.conf": `Remove it, and set "oci.dns.nameservers" and "oci.dns.search" in config`,
}

// Predict returns the files and disks of a spec that are certain to be hidden. Mounts of the image or of its init are not known before
// the start: Find reports them.
func Predict(spec renderer.Spec, profiles []incus.Profile, containerImage bool) []Hidden {
	var all []Hidden
	checkOwned := func(what, at string) {
		if advice, owned := ownedByIncus[at]; owned && containerImage {
			all = append(all, Hidden{Problem: "in a container image, Incus mounts its own file over " + what, Advice: advice})
		}
	}
	for _, d := range disks(spec.Devices) {
		checkOwned(d.String(), d.path)
	}
	devices := map[string]map[string]string{}
	for _, profile := range profiles { // later profiles override earlier ones
		maps.Copy(devices, profile.Devices)
	}
	maps.Copy(devices, spec.Devices)
	maps.DeleteFunc(devices, func(_ string, d map[string]string) bool { return d["source"] == "tmpfs-overlay:" }) // shows the files below it
	covers := append(disks(devices), deviceFiles(devices)...)
	for _, f := range spec.NeededFiles() {
		checkOwned("the file "+f.Path, f.Path)
		own := path.Join("/", spec.Devices[f.Volume]["path"]) // where the file's own disk is mounted
		if n := slices.IndexFunc(covers, func(d disk) bool { return app.Within(f.Path, d.path) && !app.Within(own, d.path) }); n >= 0 {
			what := covers[n].String()
			if spec.Devices[covers[n].name] == nil {
				what += ", from a profile,"
			}
			all = append(all, Hidden{Problem: fmt.Sprintf("%s would hide the file %s", what, f.Path), Advice: "Change one of the two paths"})
		}
	}
	return all
}

// deviceFiles returns the character and block devices that must exist. Incus mounts each on its path.
func deviceFiles(devices map[string]map[string]string) []disk {
	var all []disk
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		at := path.Join("/", cmp.Or(device["path"], device["source"]))
		if (device["type"] == "unix-char" || device["type"] == "unix-block") && at != "/" && !isFalse(device["required"]) {
			all = append(all, disk{name: name, path: at})
		}
	}
	return all
}
