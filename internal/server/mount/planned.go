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

// ownedByIncus lists the files that Incus mounts, on top of all devices, in every container that runs a container image. Each value is the advice for
// a user who has configured a file or disk at that path.
var ownedByIncus = map[string]string{
	"/etc/hosts":       "Remove it, and set extra_hosts",
	"/etc/hostname":    "Remove it: the host name is the name of the instance",
	"/etc/resolv.conf": `Remove it, and set "oci.dns.nameservers" and "oci.dns.search" in config`,
}

// Predict returns, at plan time, the files and disks of a spec that are certain to be hidden by another mount. The mounts that the image or its init
// process adds are only known after the start, and are reported by Find.
func Predict(spec renderer.Spec, profiles []incus.Profile, containerImage bool) []Hidden {
	var all []Hidden
	checkOwned := func(what, at string) {
		if advice, owned := ownedByIncus[at]; owned && containerImage {
			all = append(all, Hidden{Problem: "in a container image, Incus mounts its own file over " + what, Advice: advice})
		}
	}
	for _, d := range requiredDisks(spec.Devices) {
		checkOwned(d.String(), d.path)
	}

	devices := map[string]map[string]string{}
	for _, profile := range profiles { // later profiles override earlier ones
		maps.Copy(devices, profile.Devices)
	}
	maps.Copy(devices, spec.Devices)
	// An overlay hides nothing, because the files below it stay visible.
	maps.DeleteFunc(devices, func(_ string, d map[string]string) bool { return d["source"] == "tmpfs-overlay:" })
	mounts := append(requiredDisks(devices), deviceFiles(devices)...)

	for _, f := range spec.AllFiles() {
		checkOwned("the file "+f.Path, f.Path)
		own := path.Join("/", spec.Devices[f.Volume]["path"]) // where the file's own disk is mounted; "/" for the root disk
		// A mount hides the file if it covers the file's path, unless it is the file's own disk or lies above that disk.
		hidesFile := func(d disk) bool { return app.PathIsWithin(f.Path, d.path) && !app.PathIsWithin(own, d.path) }
		if n := slices.IndexFunc(mounts, hidesFile); n >= 0 {
			what := mounts[n].String()
			if spec.Devices[mounts[n].name] == nil {
				what += ", from a profile,"
			}
			all = append(all, Hidden{Problem: fmt.Sprintf("%s would hide the file %s", what, f.Path), Advice: "Change one of the two paths"})
		}
	}
	return all
}

// deviceFiles returns the required character and block devices. They can hide files too, because Incus mounts each device on its path.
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
