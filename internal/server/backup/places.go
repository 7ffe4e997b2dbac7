package backup

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A backup has the volumes that the provider manages without being asked. This file finds the other places to which a service can write. Only the
// user knows whether such a place holds photos or terabytes of films, so each must be in backup.folders or in backup.exclude. The file does no I/O.

// PlaceKind is the kind of storage of a Place.
type PlaceKind int

// The kinds of a Place. Only folders and shares can be part of a backup.
const (
	FolderPlace PlaceKind = iota // a folder or a file of the server
	SharePlace                   // an NFS or SMB share
	DiskPlace                    // an external or existing volume, or a whole disk
)

// Place is storage outside the managed volumes to which a service can write.
type Place struct {
	Kind PlaceKind
	// Name is the entry for backup.folders or backup.exclude: a path, the name of a share, or the name of a volume or a disk in the configuration.
	Name string
}

var (
	// systemPath matches the paths of the server that hold no data of an application, although Compose files often mount them without :ro.
	systemPath = regexp.MustCompile(`^/(tmp|usr|lib|var/log)$|\.sock(et)?$` +
		`|^/(dev|proc|sys|boot|(var/)?run|(usr/)?lib/(modules|firmware)|usr/(s?bin|src|share/(zoneinfo|fonts))|tmp/\.X11-unix|var/lib/dbus)(/|$)` +
		`|^/etc/(localtime|timezone|machine-id|hosts|hostname|resolv\.conf|passwd|group|os-release)$`)
	// removableDisk matches the paths at which udisks mounts disks. They are below /run, but hold the user's files.
	removableDisk = regexp.MustCompile(`^/run/media(/|$)`)
	blockDevice   = regexp.MustCompile(`^/dev/((sd|x?vd)[a-z]|(nvme|md|mmcblk|dm-)\d|(mapper|zvol|disk/by-[a-z]+)/.)`)
)

// WritablePlaces returns the places among some devices and shares. The devices must not include managed volumes.
func WritablePlaces(devices map[string]map[string]string, shares []launcher.Share) (all []Place) {
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := app.DeviceAsWritten(devices[name])
		isAddedByProvider := device[app.KeyPartOf] != "" || name == app.LogDevice
		if isAddedByProvider || !app.HasDataDisk(map[string]map[string]string{name: device}) {
			continue
		}

		source := path.Clean(device["source"])
		switch {
		case !app.IsHostPath(device), blockDevice.MatchString(source):
			all = append(all, Place{DiskPlace, name})
		case !systemPath.MatchString(source), removableDisk.MatchString(source):
			all = append(all, Place{FolderPlace, source})
		}
	}

	for _, share := range shares {
		if !share.ReadOnly {
			all = append(all, Place{SharePlace, share.String()})
		}
	}
	return all
}

// ExistingVolumes returns the places among the volumes of an App: those that it can write to, but that the provider doesn't manage.
func ExistingVolumes(volumes []renderer.Volume) (all []Place) {
	for _, v := range volumes {
		if v.Existing != "" && !v.ReadOnly {
			all = append(all, Place{DiskPlace, v.Name})
		}
	}
	return all
}

// PlacesOf returns the places to which some instances can write. isManaged recognizes the managed volumes by their names.
func PlacesOf(instances []incus.Instance, isManaged func(volume string) bool) (all []Place) {
	for _, raw := range instances {
		devices := maps.Clone(raw.ExpandedDevices)
		maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
			volume, _, _ := strings.Cut(device["source"], "/")
			return device["pool"] != "" && isManaged(volume)
		})
		settings, _ := launcher.Parse(raw.Config[launcher.Key]) // an instance without a launcher has no shares
		all = append(all, WritablePlaces(devices, settings.Shares)...)
	}
	return all
}

// Undecided returns the places that are neither in the backup nor excluded from it, sorted and without duplicates.
func Undecided(scope app.Scope, places []Place) []Place {
	places = slices.DeleteFunc(slices.Clone(places), func(p Place) bool { return scope.FolderOf(p.Name) != "" || scope.ExcludesPlace(p.Name) })
	slices.SortFunc(places, func(a, b Place) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(places)
}

// NamesOf returns the names of some places.
func NamesOf(places []Place) (names []string) {
	for _, p := range places {
		names = append(names, p.Name)
	}
	return names
}

// Lacking returns what the backups of an owner lack although the user hasn't excluded it: the undecided places of its instances, and the places
// that its last backup lacks.
//
// It takes a volume for a managed one if its name begins with that of the owner, because reading all volumes would be slow. The agent does read
// them, so an external volume with such a name is found through the last backup.
func (all Agents) Lacking(owner string, instances []incus.Instance) (names []string) {
	isManaged := func(volume string) bool { return strings.HasPrefix(volume, owner+"-") }
	for _, raw := range instances {
		tag := app.BackupOf(raw.Config)
		if tag.To == "" {
			continue
		}
		names = append(names, NamesOf(Undecided(tag.Scope, PlacesOf([]incus.Instance{raw}, isManaged)))...)
		names = append(names, slices.DeleteFunc(all.Statuses()[owner].Lacks, tag.ExcludesPlace)...)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Lacking returns the folders and shares to which some instances can write, and that are neither in this backup nor excluded now. Unlike Snapshot.Lacks,
// it works for a backup of any release, and includes the folders that were mounted later.
func (m Manifest) Lacking(instances []incus.Instance) (names []string) {
	for _, raw := range instances {
		scope := app.Scope{Exclude: app.BackupOf(raw.Config).Exclude}
		for _, f := range m.Folders {
			scope.Folders = append(scope.Folders, f.Path)
		}
		const isManaged = true // no backup has any other volume
		names = append(names, NamesOf(Undecided(scope, PlacesOf([]incus.Instance{raw}, func(string) bool { return isManaged })))...)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// LackProblems returns a problem for the commands to print if the backups of an owner are Lacking something.
func (all Agents) LackProblems(owner string, instances []incus.Instance) []string {
	lacking := all.Lacking(owner, instances)
	if len(lacking) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the backups of %s lack %s. `terraform plan` prints the lines that add or exclude each place. "+
		"After you have applied them, run `homelabops backup %[1]s`", owner, strings.Join(lacking, ", "))}
}
