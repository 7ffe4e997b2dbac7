package stack

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file holds the checks for database services that need to read from the server: whether a new image is compatible with the existing data, and
// whether PostgreSQL may keep running while a restore point is taken. A service that keeps running is only frozen (paused) during the snapshots.
//
// s.existing is the service according to Terraform's state, or nil if it is new. r.deployed is the stack as it is on the server.

// initFork matches the file from which PostgreSQL resets an unlogged table after an unclean shutdown. Only unlogged relations have one.
var initFork = regexp.MustCompile(`/\d+/\d+_init$`)

// withUnloggedStopped returns a copy of the change in which PostgreSQL services with unlogged tables are stopped instead of frozen, because restoring
// a snapshot of a frozen server counts as an unclean shutdown, which empties those tables. This affects no value in Terraform's plan.
func (r reader) withUnloggedStopped(ctx context.Context) Change {
	c := r.change
	if c.Strategy.Kind != plan.StackRecreate {
		return c
	}

	c.Services = mapSlice(c.Services, func(s ServiceChange) ServiceChange {
		if s.Want.KeepsRunning && r.mayHaveUnloggedTables(ctx, s) {
			s.Want.KeepsRunning = false
			s.Want.StaysOpen = false // close its published ports too
		}
		return s
	})
	return c
}

// mayHaveUnloggedTables reports whether the service has unlogged tables, or its files cannot be read. Searching the files needs no database login,
// and covers all databases and tablespaces.
func (r reader) mayHaveUnloggedTables(ctx context.Context, s ServiceChange) bool {
	return slices.ContainsFunc(s.Want.App.Volumes, func(v renderer.Volume) bool {
		found, err := r.fileClient.FindAnyFile(ctx, incus.FileTree{Instance: s.FirstInstance()}, v.Path, initFork.MatchString)
		return found != "" || err != nil
	})
}

// database describes how a change affects a database service. It is the zero value for other services.
type database struct {
	upgrade             *upgrade // nil unless the data is upgraded to a new major version
	changesMajorVersion bool
	writableVolumes     []string // the volumes that the database writes to
}

// checkVersion returns an error if the service's database would start on data from an incompatible major version. The version of the data comes from
// the service's current image or, for a newly mounted volume, from the volume's tag app.KeyDatabase.
func (r reader) checkVersion(ctx context.Context, s ServiceChange, a renderer.App, image compose.Image) (d database, err error) {
	if r.isProvenClient(ctx, s, image) { // the service uses a database image only as a client, and has no data
		return d, nil
	}

	d.upgrade, err = r.planUpgrade(ctx, s, a, image)
	if err != nil {
		return d, err
	}
	d.changesMajorVersion = d.upgrade != nil

	// Collect the database versions that have written the data on which the new image would start.
	var dataVersions []compose.Image
	last := s.existing
	if now := r.deployed.services[a.Name]; now != nil && now.record != nil {
		last = now // the Terraform state is outdated if an apply was killed
	}
	if last != nil && d.upgrade == nil {
		dataVersions = append(dataVersions, last.ImageInfo)
	}

	for _, v := range a.Volumes {
		if v.Common == nil || v.ReadOnly || image.Software == "" { // no volume of the stack, not writable, or no database
			continue
		}
		isNew := s.existing == nil || !slices.Contains(s.existing.Volumes, v.Common.Name())
		if isNew {
			software, release, _ := strings.Cut(r.deployed.volumes[v.Common.Name()].Config[app.KeyDatabase], " ")
			dataVersions = append(dataVersions, compose.Image{Database: version.Database{Software: software, Version: release}})
		}
		d.writableVolumes = append(d.writableVolumes, v.Common.Name())
	}

	for _, data := range dataVersions {
		// CheckUpgrade fails for another major version, unless that is the version in its last argument. The first call accepts no version, and so
		// detects any change of the major version. The second accepts the version that the user has set in the overrides.
		d.changesMajorVersion = d.changesMajorVersion || data.CheckUpgrade(s.Name, image, "") != nil
		err := data.CheckUpgrade(s.Name, image, r.change.Overrides[s.Name].Version)
		switch {
		case err == nil:
		case r.change.usesRestorePoint(): // the data returns to the restore point too, so its present version normally doesn't matter
			return d, r.checkAdoptedSince(ctx, a, image)
		case r.change.allowsUpgrade(s.Name, image.Database) && data.Precedes(image.Database): // upgrade_to is set, but doesn't cover this data
			return d, fmt.Errorf("the data is from PostgreSQL %s, and an upgrade needs its instance. "+
				"First apply with the old image, and then upgrade", data.Version)
		default:
			return d, err
		}
	}
	return d, nil
}

// checkAdoptedSince is called if returning to a restore point changes the database's major version. It returns an error if the restore point is older
// than the adoption of the data folder, when adopt_folders copied that folder of the server into a volume. Such a restore point has no snapshot
// of the volume, so the old image would start on the present data.
func (r reader) checkAdoptedSince(ctx context.Context, a renderer.App, image compose.Image) error {
	at, _ := locationOf(a, dataFolders(a, image)[0])
	if !at.inStackVolume() || at.volume.Common.Folder == "" { // the data is not in a volume that has replaced a folder
		return nil
	}

	points, err := r.engine.RestorePoints(ctx, r.change.Input.Name, slices.Sorted(maps.Keys(r.deployed.services))...)
	for _, p := range points {
		hasData := slices.ContainsFunc(p.Volumes, func(v restore.Volume) bool { return v.Name == at.storageName() })
		if p.Name == r.change.RestorePoint && !hasData {
			return fmt.Errorf("restore point %s is from before the adoption of %s, so %s %s would start on the data of another major version. "+
				"Choose a later restore point", p.Name, at.volume.Common.Folder, image.Software, image.Version)
		}
	}
	return err
}

// changesMajorVersion reports whether the image's database is incompatible with the version that the App's volumes are tagged with.
func (d deployed) changesMajorVersion(a renderer.App, image compose.Image) bool {
	return slices.ContainsFunc(a.Volumes, func(v renderer.Volume) bool {
		software, release, _ := strings.Cut(d.volumes[v.Common.Name()].Config[app.KeyDatabase], " ")
		const noAcceptedVersion, noHint = "", ""
		return version.Database{Software: software, Version: release}.Refusal(image.Database, noAcceptedVersion, noHint) != ""
	})
}
