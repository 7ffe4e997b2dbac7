package backup

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// The JSON names in this file are part of app.Format.

// ManifestFile lies beside the volumes in a backup.
const ManifestFile = "backup.json"

// Manifest says what a backup contains.
type Manifest struct {
	Format  int       `json:"format"`
	Owner   string    `json:"owner"` // the stack, the App or the instance
	Time    time.Time `json:"time"`
	Apps    []App     `json:"apps"`
	Volumes []Volume  `json:"volumes"`

	Folders       []Folder `json:"folders,omitempty"`
	Exclude       []string `json:"exclude,omitempty"` // see app.Scope
	ExcludeCaches bool     `json:"exclude_caches,omitempty"`
}

// Folder is a folder of the server in a backup.
type Folder struct {
	Path   string `json:"path"`   // on the server
	Folder string `json:"folder"` // beside the volumes
	Empty  bool   `json:"empty,omitempty"`
	// Shared is set for app.Scope.Shared. Volumes then has the keys of those that were in use.
	Shared  bool     `json:"shared,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
}

// Excluded lists what the user has left out.
func (m Manifest) Excluded() []string {
	if m.ExcludeCaches {
		return append(slices.Clone(m.Exclude), "folders with a CACHEDIR.TAG")
	}
	return m.Exclude
}

// VolumeKey names a volume in the same way in all its generations.
func VolumeKey(v volume.Identity) string {
	return path.Join(v.Holder(), v.Config[app.KeyReplica], v.Config[app.KeyVolume])
}

// App is an App at the time of a backup. Empty texts are unknown.
type App struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Image    string `json:"image,omitempty"`
	Digest   string `json:"digest,omitempty"`
	Version  string `json:"version,omitempty"`
	Upstream string `json:"upstream,omitempty"` // its key in the owner's upstreams; empty for the owner and its services
	Retried  bool   `json:"retried,omitempty"`  // see app.KeyRetried
	Pages    string `json:"pages,omitempty"`    // see app.KeyPages
}

// Volume is a volume in a backup.
type Volume struct {
	volume.Identity
	Folder string `json:"folder"`
	Bytes  uint64 `json:"bytes"`            // that its files took on the disk
	Unused bool   `json:"unused,omitempty"` // no instance had it
	Seed   bool   `json:"seed,omitempty"`   // it is from a member of a cluster, and belongs to no particular replica
}

// AsSeed returns the identity that the volume of any member of a cluster has in its backups.
func AsSeed(v volume.Identity) volume.Identity {
	name := app.VolumeName(v.Holder(), "", v.Config[app.KeyVolume], true)
	return volume.Identity{Name: name, Config: inventory.Patched(v.Config, map[string]string{app.KeyReplica: ""})}
}

// Describe returns the manifest for a backup of an owner's present data.
func Describe(owner string, l restore.Live, now time.Time) Manifest {
	m := Manifest{Format: app.Format, Owner: owner, Time: now.UTC()}
	keys := map[string]string{}
	vm := false
	for _, raw := range l.Instances {
		for key, name := range app.Uses(raw.Config) {
			if slices.Contains(app.Restores(raw.Config), name) {
				keys[name] = key
			}
		}
	}
	for _, raw := range l.Instances {
		tags, _, _ := app.ParseTags(raw.Config)
		if _, listed := m.App(tags.App); !listed && tags.Phase == app.Active {
			m.Apps = append(m.Apps, App{
				Name: tags.App, Type: tags.Type, Image: app.BackupOf(raw.Config).Image, Digest: tags.Digest, Version: tags.Version,
				Upstream: keys[tags.App], Retried: raw.Config[app.KeyRetried] != "", Pages: raw.Config[app.KeyPages],
			})
		}
		vm = vm || raw.Type == "virtual-machine"
	}
	for _, v := range l.Volumes {
		one := Volume{Identity: v.Identity(), Folder: v.Name, Unused: !l.Mounts(v)}
		if vm { // it would see the owners that the restoring container has on the server
			one.Config[incus.ShiftedKey] = "true"
		}
		m.Volumes = append(m.Volumes, one)
	}
	return m
}

// App returns what the backup has of an App.
func (m Manifest) App(name string) (App, bool) {
	if at := slices.IndexFunc(m.Apps, func(a App) bool { return a.Name == name }); at >= 0 {
		return m.Apps[at], true
	}
	return App{}, false
}

// For returns the manifest with the names of another owner and its upstreams, which are by their keys. It leaves out other upstreams.
func (m Manifest) For(owner string, upstreams map[string]string) Manifest {
	renamed := Manifest{Format: m.Format, Owner: owner, Time: m.Time, Folders: m.Folders, Exclude: m.Exclude, ExcludeCaches: m.ExcludeCaches}
	holders := map[string]string{m.Owner: owner}
	for _, a := range m.Apps {
		name := owner + strings.TrimPrefix(a.Name, m.Owner)
		if a.Upstream != "" {
			name = upstreams[a.Upstream]
		}
		holders[a.Name] = name
		a.Name = name
		if name != "" {
			renamed.Apps = append(renamed.Apps, a)
		}
	}
	for _, v := range m.Volumes {
		if holder := holders[v.Holder()]; holder != "" {
			v.Identity = v.For(holder)
			renamed.Volumes = append(renamed.Volumes, v)
		}
	}
	return renamed
}

// Snapshot is a backup as restic lists it.
type Snapshot struct {
	ID       string            `json:"id"` // restic's short form
	Owner    string            `json:"owner"`
	Origin   string            `json:"origin"` // see Settings.Origin; empty if the user has changed its host or removed its tags
	Time     time.Time         `json:"time"`
	Size     int64             `json:"size"`           // of its files
	Logs     int64             `json:"logs,omitempty"` // the part of Size in app.Source.Logs
	Added    int64             `json:"added"`          // to the repository
	Versions map[string]string `json:"versions"`
	Manual   bool              `json:"manual,omitempty"` // made by `backup now`
	Failed   bool              `json:"failed,omitempty"` // the agent has tagged it, because restic could not read all files

	// Complete is set if restic has read all files. If Unverified is set instead, the record of that is lost, as after `restic tag --set`.
	Complete   bool `json:"complete"`
	Unverified bool `json:"unverified,omitempty"`

	// Fuller is set if it has lost most of its data, and the user has not accepted that. It is the ID of the last backup before the loss.
	Fuller string `json:"fuller,omitempty"`
}

// FullerIn returns the backup that Fuller names.
func (s Snapshot) FullerIn(all []Snapshot) (fuller Snapshot, found bool) {
	if at := slices.IndexFunc(all, func(other Snapshot) bool { return other.ID == s.Fuller }); at >= 0 && s.Fuller != "" {
		return all[at], true
	}
	return Snapshot{}, false
}

// Outcome returns complete, unverified or incomplete.
func (s Snapshot) Outcome() string {
	switch {
	case s.Complete:
		return "complete"
	case s.Unverified:
		return "unverified"
	}
	return "incomplete"
}
