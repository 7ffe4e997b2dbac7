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

// Point is a restore point. Its JSON is the record in the description of its snapshots.
type Point struct {
	Name    string    `json:"-"`
	Format  int       `json:"format"`
	Owner   string    `json:"owner"` // the App or the stack
	Reason  Reason    `json:"reason"`
	Time    time.Time `json:"time"`
	Joint   bool      `json:"joint,omitempty"` // all instances were stopped at once; otherwise each replica has its own record
	Run     string    `json:"run,omitempty"`   // the apply that has updated the replicas one by one
	Adds    bool      `json:"adds,omitempty"`  // the update has created an instance that replaced none
	Apps    []App     `json:"apps"`
	Volumes []Volume  `json:"volumes"`

	snapshots []snapshot
	seeds     []volume.Stored // for a cluster, in place of snapshots
	located   bool            // snapshots has all that counts; see Store.locate
	leftover  bool            // its update is unfinished or was rolled back
}

// Reason says what followed a restore point.
type Reason string

// The reasons.
const (
	Update      Reason = "update"      // an update to another image
	SameImage   Reason = "same-image"  // an update that kept its images
	Return      Reason = "return"      // a return to another restore point
	Interrupted Reason = "interrupted" // the rollback of an interrupted apply, whose new version had run
	Found       Reason = "found"       // the first instance of a replica, on the data that a deleted App has left
	Failed      Reason = "failed"      // the rollback of a version to which clients could write
	Backup      Reason = "backup"      // nothing: it is a backup that was downloaded
)

// App is an App at the time of a restore point. Empty texts are unknown.
type App struct {
	Name        string `json:"name"`
	Generation  int    `json:"generation"`
	Version     string `json:"version,omitempty"`
	Image       string `json:"image,omitempty"` // as the user wrote it
	Fingerprint string `json:"fingerprint,omitempty"`
	Digest      string `json:"digest,omitempty"`
	Downloaded  bool   `json:"downloaded,omitempty"`
	Upstream    bool   `json:"upstream,omitempty"` // only its data is restored, so it has no image here
	Next        *Next  `json:"next,omitempty"`     // nil unless the update has given it another image
}

// Next is the image that an App got after a restore point.
type Next struct {
	Version     string `json:"version,omitempty"`
	Image       string `json:"image,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	Digest      string `json:"-"`
}

// DiffersFrom reports whether an instance has another build. Incus 7.5.1 gives one fingerprint to all builds with the same files.
func (n Next) DiffersFrom(i *inventory.Instance) bool {
	hasDigests := n.Digest != "" && i.Tags.Digest != ""
	return n.Fingerprint != i.Tags.Image || (hasDigests && n.Digest != i.Tags.Digest)
}

// Volume is a custom volume.
type Volume struct {
	App      string `json:"app"`
	Name     string `json:"name"`
	Pool     string `json:"pool"`
	Node     string `json:"node,omitempty"`
	Existing bool   `json:"existing,omitempty"` // the provider doesn't manage it
	Shared   bool   `json:"shared,omitempty"`

	external bool // an external volume of a stack
	file     bool // see renderer.CommonVolume.File
	adopted  bool // see renderer.CommonVolume.Folder
	moved    bool // see volume.Placed.Copy
}

func (v Volume) place() inventory.Location { return inventory.Location{Pool: v.Pool, Node: v.Node} }

// is reports whether both are the same volume. A managed volume keeps its name when it moves.
func (v Volume) is(other Volume) bool {
	return v.Name == other.Name && ((!v.Existing && !other.Existing) || v.place() == other.place())
}

// snapshot is a snapshot of a restore point.
type snapshot struct {
	Volume
	holder  string // the volume, or one of its spares
	name    string // that of the restore point, unless replicas had different generations
	created time.Time
	expires bool
	tags    map[string]string // of the volume at that time
}

// appOf describes the App of an instance. image is the name of its image.
func appOf(i *inventory.Instance, image string) App {
	return App{
		Name: i.Tags.App, Generation: i.Tags.Generation, Version: i.Tags.Version,
		Image: image, Fingerprint: i.Tags.Image, Digest: i.Tags.Digest, Downloaded: i.Config[app.KeyDownloaded] != "",
	}
}

// App returns what the restore point has of an App.
func (p Point) App(name string) (App, bool) {
	if at := slices.IndexFunc(p.Apps, func(a App) bool { return a.Name == name }); at >= 0 {
		return p.Apps[at], true
	}
	return App{}, false
}

// Has reports whether the restore point has the data of an App.
func (p Point) Has(name string) bool {
	_, there := p.App(name)
	return there
}

// Leaves records that an App gets another image after the restore point.
func (p *Point) Leaves(name string, next Next) {
	if at := slices.IndexFunc(p.Apps, func(a App) bool { return a.Name == name }); at >= 0 {
		p.Apps[at].Next = &next
	}
	if p.Reason == SameImage {
		p.Reason = Update
	}
}

// Inherits adds an App that has no instance, with the build that has last run on its data.
func (p *Point) Inherits(name string, last plan.Build) {
	if !p.Has(name) {
		p.Apps = append(p.Apps, App{
			Name: name, Version: last.Version, Image: last.Image, Fingerprint: last.Fingerprint, Digest: last.Digest, Downloaded: last.Downloaded,
		})
	}
}

// Include adds a volume of an App.
func (p *Point) Include(a renderer.App, v volume.Placed) {
	p.Volumes = withVolumes(p.Volumes, []Volume{placed(a.Name, a, v)})
}

func placed(name string, a renderer.App, v volume.Placed) Volume {
	return configured(Volume{App: name, Name: v.Name, Pool: v.Pool, Node: v.Node, moved: v.Copy}, a, v.Want)
}

// When returns the time of the restore point for a message.
func (p Point) When() string { return p.Time.UTC().Format("2006-01-02 15:04:05 UTC") }

// source returns the snapshot of a volume. Several can have the same name on ZFS: the newest one counts.
func (p Point) source(v Volume) (volume.Source, bool) {
	var newest *snapshot
	for n, one := range p.snapshots {
		if one.is(v) && (newest == nil || one.created.After(newest.created) || (one.created.Equal(newest.created) && one.holder == v.Name)) {
			newest = &p.snapshots[n]
		}
	}
	if newest == nil {
		return volume.Source{}, false
	}
	return volume.Source{Holder: newest.holder, Snapshot: newest.name}, true
}

// Holders returns the volumes that have a snapshot of the restore point, as "<pool>/<name>". On ZFS, these may be spare volumes.
func (p Point) Holders() []string {
	var all []string
	for _, one := range p.snapshots {
		all = append(all, one.Pool+"/"+one.holder)
	}
	for _, v := range p.seeds {
		all = append(all, v.Pool+"/"+v.Name)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// TagsOf returns the tags that each volume has had, if they describe the build of an App. Only a complete apply tags the volumes.
func (p Point) TagsOf(a App, service string) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, one := range p.snapshots {
		if last, known := plan.ParseHistory(one.tags).OwnBuild(service); known && last.Is(a.Fingerprint, a.Digest) {
			all[one.Name] = one.tags
		}
	}
	return all
}

// taken returns when the first snapshot was taken, by the server's clock.
func (p Point) taken() time.Time {
	return slices.MinFunc(p.snapshots, func(a, b snapshot) int { return a.created.Compare(b.created) }).created
}

// lacks returns the names of the volumes of which the restore point has no snapshot.
func (p Point) lacks(volumes []Volume) []string {
	var names []string
	for _, v := range volumes {
		if _, there := p.source(v); !there && !slices.Contains(names, v.Name) {
			names = append(names, v.Name)
		}
	}
	return names
}

func (p Point) complete() bool { return len(p.seeds) > 0 || len(p.lacks(p.Volumes)) == 0 }

// images returns the fingerprints of the images that the server has downloaded for the restore point's Apps.
func (p Point) images() []string {
	var all []string
	for _, a := range p.Apps {
		if a.Downloaded {
			all = append(all, a.Fingerprint)
		}
	}
	return all
}

// hasImage reports whether an App had the configured image. known is false if the restore point or the configuration tells too little.
func (p Point) hasImage(want plan.DesiredState) (same, known bool) {
	a, _ := p.App(want.App.Name)
	switch {
	case len(want.App.Image) >= 12 && strings.HasPrefix(a.Fingerprint, want.App.Image):
		return true, true
	case a.Image != "":
		return want.HasImage(a.Image), true
	case a.Version == "" || want.App.Version == "":
		return false, false
	}
	return a.Version == want.App.Version || p.Name == nameOf(a.Name, a.Generation, want.App.Version), true // the name may lack characters
}

const recordPrefix = "homelab-ops restore point: "

func (p Point) record() string {
	p.Format = app.Format
	text, _ := json.Marshal(p) // can't fail for strings, numbers and the present time
	return recordPrefix + string(text)
}

// parseRecord reads the description of a snapshot. It returns nil if that is no record.
func parseRecord(description string) (*Point, error) {
	text, ours := strings.CutPrefix(description, recordPrefix)
	var p Point
	if !ours || json.Unmarshal([]byte(text), &p) != nil {
		return nil, nil
	}
	return &p, app.CheckFormat("a restore point of "+p.Owner, p.Format)
}
