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

// This file describes the contents of a backup. Its JSON names are part of app.Format, the versioned format of everything that the provider stores.

// ManifestFile is the name of the file in a backup that holds its Manifest. It is stored next to the folders of the volumes.
const ManifestFile = "backup.json"

// Manifest describes the contents of a backup.
type Manifest struct {
	Format  int       `json:"format"`
	Owner   string    `json:"owner"` // name of the stack, App or instance that was backed up
	Time    time.Time `json:"time"`  // the moment of the data
	Apps    []App     `json:"apps"`
	Volumes []Volume  `json:"volumes"`

	Folders       []Folder `json:"folders,omitempty"`
	Exclude       []string `json:"exclude,omitempty"` // the user's backup.exclude: volume keys, and patterns within volumes or folders
	ExcludeCaches bool     `json:"exclude_caches,omitempty"`
	Layouts       []Layout `json:"layouts,omitempty"` // of the owner's own instances; see KnownLayouts
}

// Folder describes a server folder in a backup.
type Folder struct {
	Path   string `json:"path"`   // path on the server
	Folder string `json:"folder"` // name of the folder in the backup
	Empty  bool   `json:"empty,omitempty"`
	// Shared is set for the folder in shared storage in which a stack keeps its volumes as subfolders. Volumes then lists the keys of the volumes
	// that were in use.
	Shared  bool     `json:"shared,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
}

// Excluded lists everything that the user has excluded from the backup.
func (m Manifest) Excluded() []string {
	if m.ExcludeCaches {
		return append(slices.Clone(m.Exclude), "folders with a CACHEDIR.TAG")
	}
	return m.Exclude
}

// Items returns the contents of the backup in the form of Status.SavedItems.
func (m Manifest) Items() []string {
	all := []string{}
	for _, v := range m.Volumes {
		all = append(all, VolumeKey(v.Identity))
	}
	for _, f := range m.Folders {
		all = append(all, f.Path)
	}
	return all
}

// VolumeKey returns "<App or stack>/<replica>/<configured name>" for a volume. Unlike the volume's name in Incus, this stays the same when a new
// instance gets a new volume.
func VolumeKey(v volume.Identity) string {
	return path.Join(v.Owner(), v.Config[app.KeyReplica], v.Config[app.KeyVolume])
}

// App describes an App at the time of a backup. An empty string means that the value is unknown.
type App struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Image    string `json:"image,omitempty"`
	Digest   string `json:"digest,omitempty"`
	Version  string `json:"version,omitempty"`
	Upstream string `json:"upstream,omitempty"` // the key under which the owner depends on this App; empty for the owner and its services

	// These two fields record how the App's instance behaved in its health checks.
	Retried bool   `json:"retried,omitempty"` // it exited before it became healthy, and had to be started again
	Pages   string `json:"pages,omitempty"`   // the last responses of its ports, as stored in the tag app.KeyPages
}

// Volume describes a volume in a backup.
type Volume struct {
	volume.Identity
	Folder string `json:"folder"`
	Bytes  uint64 `json:"bytes"`            // disk space used by its files
	Unused bool   `json:"unused,omitempty"` // no instance had it mounted
	Seed   bool   `json:"seed,omitempty"`   // it was taken from one member of a database cluster, and belongs to no particular replica
}

// AsSeed returns the identity under which the volume of a cluster member is backed up. The identity omits the replica, so that it is the same
// whichever member provides the data.
func AsSeed(v volume.Identity) volume.Identity {
	name := seedName(v.Owner(), v.Config[app.KeyVolume])
	return volume.Identity{Name: name, Config: inventory.Patched(v.Config, map[string]string{app.KeyReplica: ""})}
}

func seedName(appName, key string) string {
	const noReplica, isShared = "", true // name it like a volume that all replicas share: "<App>-<volume>"
	return app.VolumeName(appName, noReplica, key, isShared)
}

// Describe returns the manifest for a backup of an owner's current instances and volumes.
func Describe(owner string, l restore.Live, now time.Time) Manifest {
	m := Manifest{Format: app.Format, Owner: owner, Time: now.UTC()}
	upstreamKeys := map[string]string{} // by App name, for the upstreams whose data is backed up with the owner
	hasVM := false
	for _, raw := range l.Instances {
		for key, name := range app.Uses(raw.Config) {
			if slices.Contains(app.RestoreUpstreams(raw.Config), name) { // the upstream has restore = true
				upstreamKeys[name] = key
			}
		}
	}

	for _, raw := range l.Instances {
		tags, _, _ := app.ParseTags(raw.Config) // only an instance whose tags say that it is active is listed
		if _, listed := m.App(tags.App); !listed && tags.Phase == app.Active {
			m.Apps = append(m.Apps, App{
				Name: tags.App, Type: tags.Type, Image: app.BackupOf(raw.Config).Image, Digest: tags.Digest, Version: tags.Version,
				Upstream: upstreamKeys[tags.App], Retried: raw.Config[app.KeyRetried] != "", Pages: raw.Config[app.KeyPages],
			})
		}
		if tags.Phase == app.Active && upstreamKeys[tags.App] == "" {
			m.Layouts = append(m.Layouts, LayoutOf(raw))
		}
		hasVM = hasVM || raw.Type == "virtual-machine"
	}

	for _, v := range l.Volumes {
		entry := Volume{Identity: v.Identity(), Folder: v.Name, Unused: !l.Mounts(v)}
		// A restore creates the volume with entry.Config, and writes the files through the agent's container, whose user IDs map to other IDs on the
		// server. A virtual machine would see those other IDs as the owners. ShiftedKey prevents that: it makes the volume map IDs at mount time.
		if hasVM {
			entry.Config[incus.ShiftedKey] = "true"
		}
		m.Volumes = append(m.Volumes, entry)
	}
	return m
}

// OwnVolumes returns the volumes that the owner itself had mounted, without those of its upstreams.
func (m Manifest) OwnVolumes() []Volume {
	return slices.DeleteFunc(slices.Clone(m.Volumes), func(v Volume) bool {
		saved, _ := m.App(v.Owner())
		return saved.Upstream != "" || v.Unused
	})
}

// App returns the App with the given name, and whether the backup contains it.
func (m Manifest) App(name string) (App, bool) {
	if at := slices.IndexFunc(m.Apps, func(a App) bool { return a.Name == name }); at >= 0 {
		return m.Apps[at], true
	}
	return App{}, false
}

// For returns a copy of the manifest in which Apps and volumes are renamed for a restore into another owner. upstreams maps the keys of the new
// owner's upstreams (the Apps that it depends on) to their App names. Upstreams that are not in this map are omitted, with their volumes.
func (m Manifest) For(owner string, upstreams map[string]string) Manifest {
	renamed := Manifest{Format: m.Format, Owner: owner, Time: m.Time, Folders: m.Folders, Exclude: m.Exclude, ExcludeCaches: m.ExcludeCaches}
	newNames := map[string]string{m.Owner: owner} // maps old names to new names
	for _, a := range m.Apps {
		name := owner + strings.TrimPrefix(a.Name, m.Owner) // the names of a stack's services begin with the stack's name
		if a.Upstream != "" {
			name = upstreams[a.Upstream]
		}
		newNames[a.Name] = name
		a.Name = name
		if name != "" {
			renamed.Apps = append(renamed.Apps, a)
		}
	}
	for _, v := range m.Volumes {
		if holder := newNames[v.Owner()]; holder != "" {
			v.Identity = v.WithOwner(holder)
			renamed.Volumes = append(renamed.Volumes, v)
		}
	}
	return renamed
}

// Snapshot is a backup as restic lists it.
type Snapshot struct {
	ID       string            `json:"id"` // restic's short ID
	Owner    string            `json:"owner"`
	Origin   string            `json:"origin"`         // a hash of the server and the project; empty if the user has changed its host or removed its tags
	Time     time.Time         `json:"time"`           // the moment of its data; for a backup of release 025ea623 or earlier, the start of its upload
	Size     int64             `json:"size"`           // total size of its files, in bytes
	Logs     int64             `json:"logs,omitempty"` // the part of Size that is a database's write-ahead logs
	Added    int64             `json:"added"`          // bytes that it added to the repository
	Versions map[string]string `json:"versions"`
	Manual   bool              `json:"manual,omitempty"` // created by `backup now`
	Failed   bool              `json:"failed,omitempty"` // the agent tagged it as failed, because restic could not read all files

	// StartsLog is set if the agent has made the backup unasked, because the write-ahead log had none to be replayed on. Manual is set too.
	StartsLog bool `json:"starts_log,omitempty"`
	// Log is zero unless the backup is of a PostgreSQL App, and newer than release 025ea623.
	Log Replayable `json:"log,omitzero"`
	// Lacks names what the backup lacks although the user hasn't excluded it: undecided places (see Place), and tablespaces.
	Lacks []string `json:"lacks,omitempty"`
	// RecoveredAt is when the server that made this backup last restored the owner from a backup. It is zero if that never happened.
	RecoveredAt time.Time `json:"recovered_at,omitzero"`

	// Complete is set if restic read all files. Unverified is set instead if the record of that was lost, for example by `restic tag --set`.
	Complete   bool `json:"complete"`
	Unverified bool `json:"unverified,omitempty"`

	// LastBeforeLoss is set if most of the owner's data has disappeared and the user has not accepted the loss. It is the ID of the last backup before the
	// loss.
	LastBeforeLoss string `json:"fuller,omitempty"`
}

// FindBeforeLoss finds in all the last backup from before the loss of most of the owner's data. It reports false if s records no such loss.
func (s Snapshot) FindBeforeLoss(all []Snapshot) (beforeLoss Snapshot, found bool) {
	if at := slices.IndexFunc(all, func(other Snapshot) bool { return other.ID == s.LastBeforeLoss }); at >= 0 && s.LastBeforeLoss != "" {
		return all[at], true
	}
	return Snapshot{}, false
}

// Outcome returns "complete", "unverified" or "incomplete".
func (s Snapshot) Outcome() string {
	switch {
	case s.Complete:
		return "complete"
	case s.Unverified:
		return "unverified"
	}
	return "incomplete"
}
