package plan

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file defines the history of a workload's data: which images (builds) last ran on it. The history is stored as JSON in a tag of the volumes, so
// it outlives the instances. A workload that is created on existing data uses it to find out which version wrote that data.

// Build records the exact image that ran on a workload's data, and how the data was mounted. Its JSON names are part of app.Format.
type Build struct {
	Service        string `json:"service,omitempty"` // empty outside a stack
	Image          string `json:"image,omitempty"`   // the image name as the user wrote it; empty if unknown
	Fingerprint    string `json:"fingerprint"`
	Digest         string `json:"digest,omitempty"`
	Version        string `json:"version,omitempty"`
	Downloaded     bool   `json:"downloaded,omitempty"` // the server downloaded the image for this workload
	Pages          string `json:"pages,omitempty"`      // the instance's last HTTP responses, which a new instance is compared with
	RejectedDigest string `json:"rejected,omitempty"`   // the digest of the image that the user left by going back to a restore point
	// Mounts maps the mount path of each writable volume to its source, such as "shop-db" or "shop-db/sub".
	Mounts map[string]string `json:"mounts,omitempty"`
	// Shared lists the volumes that are folders in shared storage.
	Shared []launcher.SharedVolume `json:"shared,omitempty"`
	// Removed is set once an apply has removed the service from the stack.
	Removed bool `json:"removed,omitempty"`
}

// BuildOf returns the build that an instance runs. image is the name of the instance's image.
func BuildOf(i *inventory.Instance, image string) Build {
	settings, _ := launcher.Parse(i.Config[launcher.Key])
	b := Build{
		Service: i.Config[app.KeyService], Image: image, Fingerprint: i.Tags.Image, Digest: i.Tags.Digest, Version: i.Tags.Version,
		Downloaded: i.Config[app.KeyDownloaded] != "", Pages: i.Config[app.KeyPages], Mounts: map[string]string{},
		Shared: settings.SharedVolumes, RejectedDigest: i.Config[app.KeyRejected],
	}
	for name := range i.Mounts {
		if device := app.DeviceAsWritten(i.OwnDevices[name]); device["path"] != "" && !app.IsTrue(device["readonly"]) {
			b.Mounts[device["path"]] = device["source"]
		}
	}
	return b
}

// Is reports whether the image with this fingerprint and digest is the same build. It prefers the digest, because different releases of Incus compute
// different fingerprints for the same image.
func (b Build) Is(fingerprint, digest string) bool {
	if b.Digest != "" && digest != "" {
		return b.Digest == digest
	}
	return b.Fingerprint == fingerprint
}

// History is the value of the tag app.KeyHistory. In a stack, each volume records the builds of all services, because any service can migrate the
// data of the others. Its JSON names are part of app.Format.
type History struct {
	Serial int     `json:"serial"` // higher is newer; a volume that is no longer mounted keeps an old number
	Builds []Build `json:"builds"` // sorted by service
	// Tried lists builds that ran on the data during the creation of a service but were never promoted, because the apply was killed or kept its
	// failed instances. Such a build may have served for days, or may be broken.
	Tried []Build `json:"tried,omitempty"`
	// Folders records every volume that the stack has had in shared storage, keyed by the base name of its folder.
	Folders map[string]SharedFolder `json:"folders,omitempty"`
}

// SharedFolder is the last known location of a volume in shared storage. Its JSON names are part of app.Format.
type SharedFolder struct {
	Path         string   `json:"path"`
	Mark         string   `json:"mark"`            // the mark that the stack has written into the folder, which identifies the data's owner
	DockerName   string   `json:"named,omitempty"` // the name of the volume in Docker
	EarlierPaths []string `json:"left,omitempty"`  // the volume's earlier folders, which may have no mark
}

// WithFolders returns a copy of the history that records the folders that an apply has used.
func (h History) WithFolders(used []SharedFolder) History {
	folders := map[string]SharedFolder{}
	maps.Copy(folders, h.Folders)
	for _, folder := range used {
		folders[path.Base(folder.Path)] = folder
	}

	h.Folders = folders
	return h
}

// SharedPaths returns the sorted paths of all folders in shared storage that the history mentions.
func (h History) SharedPaths() (all []string) {
	for _, folder := range h.Folders {
		all = append(all, folder.Path)
	}
	for _, b := range slices.Concat(h.Builds, h.Tried) {
		all = append(all, launcher.Options{SharedVolumes: b.Shared}.SharedFolders()...)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// ParseHistory reads the history from the config of a volume. It returns an empty history if the tag is missing or invalid.
func ParseHistory(config map[string]string) History {
	var h History
	if json.Unmarshal([]byte(config[app.KeyHistory]), &h) != nil {
		return History{}
	}
	return h
}

// String encodes the history as the value of app.KeyHistory.
func (h History) String() string {
	text, _ := json.Marshal(h) // can't fail for strings and numbers
	return string(text)
}

// OwnBuild returns the build that is recorded under the name of a service.
func (h History) OwnBuild(service string) (Build, bool) {
	return h.findBuild(func(b Build) bool { return b.Service == service })
}

// FollowedBuild returns the predecessor of a service with this image name. That is normally the service's own last build. Because a service may have
// been renamed, it uses the first of these that exists:
//  1. The own build, if it has the same image name and was not removed.
//  2. Another service's build that has the same image name and was not removed.
//  3. A removed build with the same image name, preferably the own one.
//  4. The own build with a different image name.
func (h History) FollowedBuild(service, image string) (Build, bool) {
	own, has := h.OwnBuild(service)
	if has && own.Image == image && !own.Removed {
		return own, true
	}
	if other, found := h.findBuild(func(b Build) bool { return b.Image == image && !b.Removed }); found {
		return other, true
	}
	if other, found := h.findBuild(func(b Build) bool { return b.Image == image }); found && own.Image != image {
		return other, true
	}
	return own, has
}

func (h History) findBuild(matches func(Build) bool) (Build, bool) {
	if at := slices.IndexFunc(h.Builds, matches); at >= 0 {
		return h.Builds[at], true
	}
	return Build{}, false
}

// With returns a copy of the history in which b is the latest build of its service. If b has no image name but the same fingerprint as the previous
// build, it keeps the previous name.
func (h History) With(b Build) History {
	if before, _ := h.OwnBuild(b.Service); before.Fingerprint == b.Fingerprint {
		b.Image = cmp.Or(b.Image, before.Image)
	}

	h.Builds = withBuildReplaced(h.Builds, b)
	h.Tried = withoutService(h.Tried, b.Service)
	return h
}

// WithTried returns a copy of the history that records a candidate which ran on the data without being promoted; see History.Tried.
func (h History) WithTried(candidate *inventory.Instance) History {
	h.Tried = withBuildReplaced(h.Tried, BuildOf(candidate, candidate.Config[app.KeyFirstImage]))
	return h
}

// LastBuildOnData returns the build that last ran on the data of a service that is about to start with image. tried reports whether the build comes
// from History.Tried, and known whether any build was found. The result of FollowedBuild wins if it has the same image name. Otherwise a tried build
// wins, but only if it has the same image name, because a different name means that the user is correcting the failed creation.
func (h History) LastBuildOnData(service, image string) (last Build, tried, known bool) {
	last, known = h.FollowedBuild(service, image)
	if last.Image == image {
		return last, false, known
	}

	if at := slices.IndexFunc(h.Tried, func(b Build) bool { return b.Image == image }); at >= 0 {
		return h.Tried[at], true, true
	}
	return last, false, known
}

func withoutService(all []Build, service string) []Build {
	return slices.DeleteFunc(slices.Clone(all), func(b Build) bool { return b.Service == service })
}

// withBuildReplaced returns a sorted copy of all in which b is the only build of its service.
func withBuildReplaced(all []Build, b Build) []Build {
	all = append(withoutService(all, b.Service), b)
	slices.SortFunc(all, func(x, y Build) int { return cmp.Compare(x.Service, y.Service) })
	return all
}

// AllRemoved returns a copy of the history in which every build is marked as Removed.
func (h History) AllRemoved() History {
	h.Builds = slices.Clone(h.Builds)
	for n := range h.Builds {
		h.Builds[n].Removed = true
	}
	return h
}

// OrNewer returns the newer of two histories of a workload. A history can be stored on a volume or, for data outside volumes, in a profile. Both kinds
// share one sequence of serial numbers, so they can be compared.
func (h History) OrNewer(other History) History {
	if other.Serial > h.Serial {
		return other
	}
	return h
}
