package restore

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Point is a restore point. Its JSON form is the record that is stored in the description of each of its snapshots.
type Point struct {
	Name         string    `json:"-"`
	Format       int       `json:"format"`
	Owner        string    `json:"owner"` // the App or the stack
	Reason       Reason    `json:"reason"`
	Time         time.Time `json:"time"`
	IsJoint      bool      `json:"joint,omitempty"` // taken with all instances stopped at once; otherwise each replica has its own record
	ApplyID      string    `json:"run,omitempty"`   // ID of the apply, if it updated the replicas one by one
	AddsInstance bool      `json:"adds,omitempty"`  // the update created an instance that replaced no old instance
	Apps         []App     `json:"apps"`
	Volumes      []Volume  `json:"volumes"`

	snapshots         []snapshot
	seedVolumes       []volume.Stored // "seeds": the whole volumes that a database cluster keeps instead of snapshots
	snapshotsAreKnown bool            // snapshots is already filled in, and must not be looked up again
	isLeftover        bool            // the update that took the restore point is unfinished or was rolled back
}

// Reason says why a restore point was taken, by naming the event that followed it.
type Reason string

// The reasons.
const (
	Update      Reason = "update"      // an update to another image
	SameImage   Reason = "same-image"  // an update that kept its images
	Return      Reason = "return"      // a return to another restore point
	Interrupted Reason = "interrupted" // the rollback of an interrupted apply, whose new version had run
	Found       Reason = "found"       // the start of a replica's first instance on data that a deleted App has left
	Failed      Reason = "failed"      // the rollback of a version to which clients could write
	Backup      Reason = "backup"      // no event: the restore point is a downloaded backup
)

// App describes an App at the time of a restore point. An empty string means that the value is unknown.
type App struct {
	Name        string `json:"name"`
	Generation  int    `json:"generation"`
	Version     string `json:"version,omitempty"`
	Image       string `json:"image,omitempty"` // as the user wrote it
	Fingerprint string `json:"fingerprint,omitempty"`
	Digest      string `json:"digest,omitempty"`
	Downloaded  bool   `json:"downloaded,omitempty"` // the server has downloaded the image
	Upstream    bool   `json:"upstream,omitempty"`   // only the data of an upstream is restored, so no image is recorded
	Next        *Next  `json:"next,omitempty"`       // nil unless the update gave the App another image
}

// Next is the image that an App got after a restore point.
type Next struct {
	Version     string `json:"version,omitempty"`
	Image       string `json:"image,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	Digest      string `json:"-"`
}

// DiffersFrom reports whether an instance runs another image build than n. It also compares the digests, because Incus 7.5.1 gives the same
// fingerprint to all builds with the same files.
func (n Next) DiffersFrom(i *inventory.Instance) bool {
	hasDigests := n.Digest != "" && i.Tags.Digest != ""
	return n.Fingerprint != i.Tags.Image || (hasDigests && n.Digest != i.Tags.Digest)
}

// Volume identifies a custom volume that is, or could be, part of a restore point.
type Volume struct {
	App         string `json:"app"`
	Name        string `json:"name"`
	Pool        string `json:"pool"`
	Node        string `json:"node,omitempty"`
	IsUnmanaged bool   `json:"existing,omitempty"` // configured with `existing`, so the provider doesn't manage it
	Shared      bool   `json:"shared,omitempty"`

	isExternal     bool // an external volume of a stack
	isSingleFile   bool // only a single file of the volume is mounted
	replacesFolder bool // the volume replaces a folder on the server, because of the argument adopt_folders
	isMovedCopy    bool // this apply copies the volume from another pool or node, where the original stays for a rollback
}

func (v Volume) location() inventory.Location { return inventory.Location{Pool: v.Pool, Node: v.Node} }

// sameAs reports whether v and other are the same volume. A managed volume is identified by its name alone, which it keeps when it moves. An
// unmanaged volume must also be in the same location.
func (v Volume) sameAs(other Volume) bool {
	return v.Name == other.Name && ((!v.IsUnmanaged && !other.IsUnmanaged) || v.location() == other.location())
}

// snapshot is the snapshot of one volume in a restore point.
type snapshot struct {
	Volume
	storedOn     string // name of the volume that has the snapshot: Volume itself, or one of its spares
	snapshotName string // same as the restore point's name, unless the replicas had different generations
	created      time.Time
	hasExpiry    bool
	volumeConfig map[string]string // the volume's configuration when the snapshot was taken
}

// isOnSpare reports whether the snapshot is stored on a spare rather than on the volume whose data it contains.
func (s snapshot) isOnSpare() bool { return s.storedOn != s.Name }

// appRecordOf returns the record of the App that an instance belongs to. image is the instance's image as the user wrote it.
func appRecordOf(i *inventory.Instance, image string) App {
	return App{
		Name: i.Tags.App, Generation: i.Tags.Generation, Version: i.Tags.Version,
		Image: image, Fingerprint: i.Tags.Image, Digest: i.Tags.Digest, Downloaded: i.Config[app.KeyDownloaded] != "",
	}
}

// App returns the record of the named App, and reports whether the restore point has one.
func (p Point) App(name string) (App, bool) {
	if at := slices.IndexFunc(p.Apps, func(a App) bool { return a.Name == name }); at >= 0 {
		return p.Apps[at], true
	}
	return App{}, false
}

// Has reports whether the restore point contains the data of the named App.
func (p Point) Has(name string) bool {
	_, there := p.App(name)
	return there
}

// SetNextImage records that, after the restore point, the named App switches to another image, next. The reason SameImage then becomes Update.
func (p *Point) SetNextImage(name string, next Next) {
	if at := slices.IndexFunc(p.Apps, func(a App) bool { return a.Name == name }); at >= 0 {
		p.Apps[at].Next = &next
	}
	if p.Reason == SameImage {
		p.Reason = Update
	}
}

// AddInheritedApp adds an App that has no instance, but takes over existing data. last is the image build that last ran on that data.
func (p *Point) AddInheritedApp(name string, last plan.Build) {
	if !p.Has(name) {
		p.Apps = append(p.Apps, App{
			Name: name, Version: last.Version, Image: last.Image, Fingerprint: last.Fingerprint, Digest: last.Digest, Downloaded: last.Downloaded,
		})
	}
}

// Include adds a volume of App a to the restore point, unless it is already included.
func (p *Point) Include(a renderer.App, v volume.Placed) {
	p.Volumes = appendUnique(p.Volumes, []Volume{volumeFromPlaced(a.Name, a, v)})
}

// volumeFromPlaced converts a volume of a replica of the named App to a Volume. a is that App's configuration.
func volumeFromPlaced(name string, a renderer.App, v volume.Placed) Volume {
	return withConfig(Volume{App: name, Name: v.Name, Pool: v.Pool, Node: v.Node, isMovedCopy: v.IsCopy}, a, v.Want)
}

// When formats the time of the restore point for a message.
func (p Point) When() string { return p.Time.UTC().Format("2006-01-02 15:04:05 UTC") }

// snapshotFor returns the snapshot from which to restore v, and reports whether there is one. On ZFS, the volume and its spares can have snapshots of the
// same name. The newest one wins, and in a tie, the one on the volume itself.
func (p Point) snapshotFor(v Volume) (volume.Source, bool) {
	var newest *snapshot
	for n, snap := range p.snapshots {
		isPreferred := newest == nil || snap.created.After(newest.created) || (snap.created.Equal(newest.created) && snap.storedOn == v.Name)
		if snap.sameAs(v) && isPreferred {
			newest = &p.snapshots[n]
		}
	}
	if newest == nil {
		return volume.Source{}, false
	}
	return volume.Source{StoredOn: newest.storedOn, Snapshot: newest.snapshotName}, true
}

// Holders returns the volumes that store the restore point's snapshots or seeds, as "<pool>/<name>". On ZFS, these may be spares.
func (p Point) Holders() []string {
	var all []string
	for _, one := range p.snapshots {
		all = append(all, one.Pool+"/"+one.storedOn)
	}
	for _, v := range p.seedVolumes {
		all = append(all, v.Pool+"/"+v.Name)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// TagsOf returns the tags that each volume had at the restore point, keyed by volume name. a is the restore point's record of the given service.
//
// A volume's tags name the image build that the service last ran on its data, but only an apply that completes updates them. If they name another build
// than a does, they are out of date, and the volume is left out.
func (p Point) TagsOf(a App, service string) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, one := range p.snapshots {
		if last, known := plan.ParseHistory(one.volumeConfig).OwnBuild(service); known && last.Is(a.Fingerprint, a.Digest) {
			all[one.Name] = one.volumeConfig
		}
	}
	return all
}

// takenAt returns when the first snapshot was taken, by the server's clock. The restore point must have a snapshot.
func (p Point) takenAt() time.Time {
	return slices.MinFunc(p.snapshots, func(a, b snapshot) int { return a.created.Compare(b.created) }).created
}

// missingVolumes returns the names of those volumes for which the restore point has no snapshot.
func (p Point) missingVolumes(volumes []Volume) []string {
	var names []string
	for _, v := range volumes {
		if _, there := p.snapshotFor(v); !there && !slices.Contains(names, v.Name) {
			names = append(names, v.Name)
		}
	}
	return names
}

// isComplete reports whether all snapshots of the restore point still exist. A restore point that consists of seeds always counts as complete.
func (p Point) isComplete() bool {
	return len(p.seedVolumes) > 0 || len(p.missingVolumes(p.Volumes)) == 0
}

// downloadedImages returns the fingerprints of the images that the server has downloaded for the restore point's Apps.
func (p Point) downloadedImages() []string {
	var all []string
	for _, a := range p.Apps {
		if a.Downloaded {
			all = append(all, a.Fingerprint)
		}
	}
	return all
}

// hasImage reports whether, at the restore point, the App had the image that want configures. known is false if the record or the configuration has
// too little information to decide.
func (p Point) hasImage(want plan.DesiredState) (same, known bool) {
	a, _ := p.App(want.App.Name)
	const minFingerprintLength = 12 // the image may be configured as the start of its fingerprint
	switch {
	case len(want.App.Image) >= minFingerprintLength && strings.HasPrefix(a.Fingerprint, want.App.Image):
		return true, true
	case a.Image != "":
		return want.HasImage(a.Image), true
	case a.Version == "" || want.App.Version == "":
		return false, false
	}
	// Without a record, the version was parsed from the restore point's name, which may have cut it short. So also compare the name that the wanted
	// version would give.
	return a.Version == want.App.Version || p.Name == updatePointName(a.Name, a.Generation, want.App.Version), true
}

const recordPrefix = "homelab-ops restore point: "

// encodeRecord returns the text that is stored in the description of the restore point's snapshots.
func (p Point) encodeRecord() string {
	p.Format = app.Format
	text, _ := json.Marshal(p) // can't fail for strings, numbers and the present time
	return recordPrefix + string(text)
}

// parseRecord parses the description of a snapshot. It returns nil if the description is not the record of a restore point.
func parseRecord(description string) (*Point, error) {
	text, ours := strings.CutPrefix(description, recordPrefix)
	var p Point
	if !ours || json.Unmarshal([]byte(text), &p) != nil {
		return nil, nil
	}
	return &p, app.CheckFormat("a restore point of "+p.Owner, p.Format)
}
