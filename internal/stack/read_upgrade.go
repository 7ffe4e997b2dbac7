package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/major"
)

// This file decides whether a change upgrades a service's PostgreSQL data to a new major version (argument upgrade_to), and checks that this is
// possible. Package major performs the upgrade by dumping and reloading the databases.

// oldestUpgradableMajor is the oldest major version that can be upgraded. It is the first whose pg_dump includes the settings and privileges of a database.
const oldestUpgradableMajor = 11

// These values estimate how much time an upgrade adds to an update; see bench/RESULTS.md.
const (
	upgradeSetUp = 6 * time.Second
	upgradeRate  = 60 << 20 // bytes of data per second
)

// upgrade is a major.Upgrade with the details that the plan shows about it.
type upgrade struct {
	major.Upgrade
	service string
	size    uint64 // size of the data in bytes; 0 if unknown
}

func (u upgrade) duration() time.Duration {
	return upgradeSetUp + time.Duration(u.size/upgradeRate)*time.Second
}

// allowsUpgrade reports whether the user has allowed the upgrade, by setting the service's upgrade_to to the PostgreSQL version next.
func (b appBuilder) allowsUpgrade(service string, next version.Database) bool {
	return next.IsPostgreSQL() && b.Overrides[service].UpgradeTo == next.Version
}

// planUpgrade returns the major upgrade that the change performs for the service, or nil if there is none. a is the service's App with the new image.
func (r reader) planUpgrade(ctx context.Context, s ServiceChange, a renderer.App, image compose.Image) (*upgrade, error) {
	wanted, now := r.change.Overrides[s.Name].UpgradeTo, r.deployed.services[a.Name] // now is the service as it is deployed
	isImageKnown := image.Digest != ""
	if wanted != "" && isImageKnown && !image.IsPostgreSQL() {
		return nil, errors.New("it has upgrade_to, but its image is not one of PostgreSQL with the variables PGDATA and PG_MAJOR. Remove that argument")
	}
	hasInstance := now != nil && now.record != nil && now.Observed.First() != nil
	if !r.change.allowsUpgrade(s.Name, image.Database) || r.change.usesRestorePoint() || !hasInstance {
		return nil, nil
	}

	from, _ := strconv.Atoi(now.ImageInfo.Version)
	to, _ := strconv.Atoi(image.Version)
	// There is nothing to upgrade unless the data is older than the new image; checkVersion refuses a downgrade. If the data's version is unknown, from
	// is 0, and checkUpgrade rejects it below.
	if !now.ImageInfo.IsPostgreSQL() || (from >= to && from > 0) {
		return nil, nil
	}

	old := now.Observed.First()
	oldApp := now.record.Config.load().App
	oldFolder := cmp.Or(old.Config["environment.PGDATA"], now.ImageInfo.PGData)
	// before and after are the volumes or server folders that hold the old and the new data directory.
	before, _ := locationOf(oldApp, oldFolder)
	after, _ := locationOf(a, dataFolder(a, image))
	if err := cmp.Or(r.checkUpgrade(s, from, before, after, dataFolder(a, image)), checkInnerMounts(oldApp, oldFolder)); err != nil {
		return nil, err
	}

	u := upgrade{service: s.Name, Upgrade: major.Upgrade{
		App: a.Name, From: now.ImageInfo.Version, To: image.Version, Volume: *after.volume.Common, Folder: after.folder, Old: old.Tags.Image,
	}}
	// The size is only for an estimate of the duration, so an error is ignored.
	u.size, _ = r.fileClient.SizeOfFiles(ctx, r.deployed.fileTreeOf(before), path.Join(before.folder, "base")) // PostgreSQL keeps its tables in "base"
	return &u, nil
}

// dataFolder returns PostgreSQL's data directory (PGDATA) in the App.
func dataFolder(a renderer.App, image compose.Image) string {
	return cmp.Or(a.Environment["PGDATA"], image.PGData)
}

// checkUpgrade returns an error if the upgrade from major version from is not possible. In particular, the data must be in the same volume of the
// stack before and after, so that a rollback can restore it. folder is the new image's data directory.
func (r reader) checkUpgrade(s ServiceChange, from int, before, after location, folder string) error {
	switch {
	case from < oldestUpgradableMajor:
		return fmt.Errorf("upgrade_to needs data of PostgreSQL %d or later. Dump the database by hand, and give it a new volume. "+
			"Then set version in place of upgrade_to, apply, and load the dump", oldestUpgradableMajor)
	case s.compose.App.Replicas > 1 || s.compose.Deploy.Global || s.compose.Deploy.StartsFirst:
		return errors.New("upgrade_to needs a single instance that stops for its update. Remove its replicas and update_config")
	case r.change.movesData() || r.change.losesData(r.deployed):
		return errors.New("its data can't change its node and its major version at once. Apply one after the other")
	case before.isServerFolder() && before.folder != "":
		return fmt.Errorf("no rollback could restore its data in %s. First apply the old image with %s, and then upgrade", before,
			compose.AdoptLine(append(slices.Clone(r.change.Input.AdoptFolders), before.folder)))
	case !before.inStackVolume():
		return errors.New("no rollback could restore its data, which is in no volume of the stack. First move it into one, with the old image")
	case after.storageName() == before.storageName(): // the same volume
		return nil
	}

	// The new data directory is not in the old volume. Tell the user at which path to mount that volume.
	mountPath := folder
	if app.PathIsWithin(folder, "/var/lib/postgresql") && !strings.HasSuffix(folder, "/data") { // the layout since PostgreSQL 18
		mountPath = "/var/lib/postgresql"
	}
	if before.isAnonymous() {
		return fmt.Errorf("the new image keeps its data in %s. To upgrade, %s", folder, stepsToNameVolume(remount{mountPath: mountPath, from: before}))
	}
	return fmt.Errorf("the new image keeps its data in %s, which is not in %s. To upgrade, mount that at %s in place of %s",
		folder, before, mountPath, before.volume.Path)
}

// checkInnerMounts returns an error if the App has a mount inside its data directory, because the upgrade could not empty the directory.
func checkInnerMounts(a renderer.App, folder string) error {
	for _, mount := range mountsOf(a) {
		if at := mount.volume.Path; at != path.Clean(folder) && app.PathIsWithin(at, path.Clean(folder)) {
			return fmt.Errorf("%s is a mount inside its data folder. First apply the old image with those files in the data's own volume, "+
				"or mounted outside %s", at, folder)
		}
	}
	return nil
}
