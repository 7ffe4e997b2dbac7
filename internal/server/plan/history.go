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

// Build records an image that has run on some data, with its mounts. Its JSON names are part of app.Format.
type Build struct {
	Service     string `json:"service,omitempty"` // empty outside a stack
	Image       string `json:"image,omitempty"`   // as the user wrote it; empty if unknown
	Fingerprint string `json:"fingerprint"`
	Digest      string `json:"digest,omitempty"`
	Version     string `json:"version,omitempty"`
	Downloaded  bool   `json:"downloaded,omitempty"`
	Pages       string `json:"pages,omitempty"`    // see app.KeyPages
	Rejected    string `json:"rejected,omitempty"` // see app.KeyRejected
	// Mounts has the source of each writable volume, such as "shop-db" or "shop-db/sub", by its path.
	Mounts map[string]string `json:"mounts,omitempty"`
	// Shared has its volumes in shared storage.
	Shared []launcher.SharedVolume `json:"shared,omitempty"`
	// Removed is set once an apply has left the stack without the service.
	Removed bool `json:"removed,omitempty"`
}

// BuildOf returns the build of an instance. image is the name of its image.
func BuildOf(i *inventory.Instance, image string) Build {
	settings, _ := launcher.Parse(i.Config[launcher.Key])
	b := Build{
		Service: i.Config[app.KeyService], Image: image, Fingerprint: i.Tags.Image, Digest: i.Tags.Digest, Version: i.Tags.Version,
		Downloaded: i.Config[app.KeyDownloaded] != "", Pages: i.Config[app.KeyPages], Mounts: map[string]string{},
		Shared: settings.Shared, Rejected: i.Config[app.KeyRejected],
	}
	for name := range i.Mounts {
		if device := app.AsWritten(i.OwnDevices[name]); device["path"] != "" && !app.IsTrue(device["readonly"]) {
			b.Mounts[device["path"]] = device["source"]
		}
	}
	return b
}

// Is reports whether an image is this build. Releases of Incus compute different fingerprints, so the digest comes first.
func (b Build) Is(fingerprint, digest string) bool {
	if b.Digest != "" && digest != "" {
		return b.Digest == digest
	}
	return b.Fingerprint == fingerprint
}

// History is the value of app.KeyHistory. A volume of a stack has the builds of all services, because each can convert the data of the others.
// Its JSON names are part of app.Format.
type History struct {
	Serial int     `json:"serial"` // a volume that is no longer mounted falls behind
	Builds []Build `json:"builds"` // sorted by service
	// Tried has the builds that the creation of a service has left on the data without promoting them, because it was killed or kept its failed instances.
	// They may have served for days, or may be broken.
	Tried []Build `json:"tried,omitempty"`
	// Folders has each volume that a stack has had in shared storage, by the name of its folder.
	Folders map[string]SharedFolder `json:"folders,omitempty"`
}

// SharedFolder is where a volume in shared storage has last been. Its JSON names are part of app.Format.
type SharedFolder struct {
	Path  string   `json:"path"`
	Mark  string   `json:"mark"`            // see dataloss.Mark
	Named string   `json:"named,omitempty"` // the name of the volume in Docker
	Left  []string `json:"left,omitempty"`  // its earlier folders, which may have no mark
}

// WithFolders returns the history after an apply has used some folders.
func (h History) WithFolders(used []SharedFolder) History {
	folders := map[string]SharedFolder{}
	maps.Copy(folders, h.Folders)
	for _, folder := range used {
		folders[path.Base(folder.Path)] = folder
	}

	h.Folders = folders
	return h
}

// SharedPaths returns the folders in shared storage that the history knows of, sorted.
func (h History) SharedPaths() (all []string) {
	for _, folder := range h.Folders {
		all = append(all, folder.Path)
	}
	for _, b := range slices.Concat(h.Builds, h.Tried) {
		all = append(all, launcher.Options{Shared: b.Shared}.SharedFolders()...)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// ParseHistory reads the tags of a volume. A volume without a valid history has an empty one.
func ParseHistory(config map[string]string) History {
	var h History
	if json.Unmarshal([]byte(config[app.KeyHistory]), &h) != nil {
		return History{}
	}
	return h
}

// String returns the value of the tag.
func (h History) String() string {
	text, _ := json.Marshal(h) // can't fail for strings and numbers
	return string(text)
}

// OwnBuild returns the build of a service.
func (h History) OwnBuild(service string) (Build, bool) {
	return h.first(func(b Build) bool { return b.Service == service })
}

// FollowedBuild returns the build that a service with an image follows. A renamed service follows another one with that image.
func (h History) FollowedBuild(service, image string) (Build, bool) {
	own, has := h.OwnBuild(service)
	if has && own.Image == image && !own.Removed {
		return own, true
	}
	if other, found := h.first(func(b Build) bool { return b.Image == image && !b.Removed }); found {
		return other, true
	}
	if other, found := h.first(func(b Build) bool { return b.Image == image }); found && own.Image != image {
		return other, true
	}
	return own, has
}

func (h History) first(matches func(Build) bool) (Build, bool) {
	if at := slices.IndexFunc(h.Builds, matches); at >= 0 {
		return h.Builds[at], true
	}
	return Build{}, false
}

// With returns the history after a build has run. A build whose image has no name keeps the name that it had.
func (h History) With(b Build) History {
	if before, _ := h.OwnBuild(b.Service); before.Fingerprint == b.Fingerprint {
		b.Image = cmp.Or(b.Image, before.Image)
	}

	h.Builds = replacing(h.Builds, b)
	h.Tried = without(h.Tried, b.Service)
	return h
}

// WithTried returns the history after a creation has left a candidate on the data.
func (h History) WithTried(candidate *inventory.Instance) History {
	h.Tried = replacing(h.Tried, BuildOf(candidate, candidate.Config[app.KeyFirstImage]))
	return h
}

// LastBuildOnData returns the build that has last run on the data of a service that starts with an image. A tried build counts only under the same
// name of the image: with another name, the user corrects the creation.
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

func without(all []Build, service string) []Build {
	return slices.DeleteFunc(slices.Clone(all), func(b Build) bool { return b.Service == service })
}

func replacing(all []Build, b Build) []Build {
	all = append(without(all, b.Service), b)
	slices.SortFunc(all, func(x, y Build) int { return cmp.Compare(x.Service, y.Service) })
	return all
}

// AllRemoved returns the history with Removed set for each service.
func (h History) AllRemoved() History {
	h.Builds = slices.Clone(h.Builds)
	for n := range h.Builds {
		h.Builds[n].Removed = true
	}
	return h
}

// OrNewer returns the later one of two histories of a workload. Its volumes and its other data count together.
func (h History) OrNewer(other History) History {
	if other.Serial > h.Serial {
		return other
	}
	return h
}
