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

// This file decides on the major upgrade of a service's PostgreSQL; see package major.

// oldestUpgraded is the first release whose pg_dump has the settings and the rights of a database.
const oldestUpgraded = 11

// What an upgrade takes beside an update; see bench/RESULTS.md.
const (
	upgradeSetUp = 6 * time.Second
	upgradeRate  = 60 << 20 // bytes of data in a second
)

// upgrade is a major.Upgrade with what the plan says of it.
type upgrade struct {
	major.Upgrade
	service string
	size    uint64 // of the data; 0 if unknown
}

func (u upgrade) duration() time.Duration {
	return upgradeSetUp + time.Duration(u.size/upgradeRate)*time.Second
}

// consents reports whether upgrade_to of a service names the PostgreSQL of an image.
func (b blueprint) consents(service string, next version.Database) bool {
	return next.IsPostgreSQL() && b.Overrides[service].UpgradeTo == next.Version
}

// planUpgrade returns nil unless the change upgrades the data of a service. a is its App with the new image.
func (r reader) planUpgrade(ctx context.Context, s ServiceChange, a renderer.App, facts compose.Image) (*upgrade, error) {
	wanted, now := r.change.Overrides[s.Name].UpgradeTo, r.deployed.now[a.Name]
	if wanted != "" && facts.Digest != "" && !facts.IsPostgreSQL() {
		return nil, errors.New("it has upgrade_to, but its image is not one of PostgreSQL with the variables PGDATA and PG_MAJOR. Remove that argument")
	}
	hasInstance := now != nil && now.record != nil && now.Seen.First() != nil
	if !r.change.consents(s.Name, facts.Database) || r.change.restores() || !hasInstance {
		return nil, nil
	}

	from, _ := strconv.Atoi(now.Facts.Version)
	to, _ := strconv.Atoi(facts.Version)
	if !now.Facts.IsPostgreSQL() || (from >= to && from > 0) { // checkVersion refuses a downgrade
		return nil, nil
	}

	old := now.Seen.First()
	oldApp := now.record.Config.load().App
	oldFolder := cmp.Or(old.Config["environment.PGDATA"], now.Facts.Data)
	before, _ := locationOf(oldApp, oldFolder)
	after, _ := locationOf(a, dataFolder(a, facts))
	if err := cmp.Or(r.checkUpgrade(s, from, before, after, dataFolder(a, facts)), checkInnerMounts(oldApp, oldFolder)); err != nil {
		return nil, err
	}

	u := upgrade{service: s.Name, Upgrade: major.Upgrade{
		App: a.Name, From: now.Facts.Version, To: facts.Version, Volume: *after.volume.Common, Folder: after.folder, Old: old.Tags.Image,
	}}
	u.size, _ = r.files.SizeOfFiles(ctx, r.deployed.treeOf(before), path.Join(before.folder, "base"))
	return &u, nil
}

func dataFolder(a renderer.App, facts compose.Image) string {
	return cmp.Or(a.Environment["PGDATA"], facts.Data)
}

// checkUpgrade returns an error unless one volume of the stack has the data before and after.
func (r reader) checkUpgrade(s ServiceChange, from int, before, after location, folder string) error {
	switch {
	case from < oldestUpgraded:
		return fmt.Errorf("upgrade_to needs data of PostgreSQL %d or later. Dump the database by hand, and give it a new volume. "+
			"Then set version in place of upgrade_to, apply, and load the dump", oldestUpgraded)
	case s.service.App.Replicas > 1 || s.service.Deploy.Global || s.service.Deploy.StartsFirst:
		return errors.New("upgrade_to needs a single instance that stops for its update. Remove its replicas and update_config")
	case r.change.movesData() || r.change.losesData(r.deployed):
		return errors.New("its data can't change its node and its major version at once. Apply one after the other")
	case before.onServer() && before.folder != "":
		return fmt.Errorf("no rollback could restore its data in %s. First apply the old image with %s, and then upgrade", before,
			compose.AdoptLine(append(slices.Clone(r.change.Input.Adopted), before.folder)))
	case !before.inStack():
		return errors.New("no rollback could restore its data, which is in no volume of the stack. First move it into one, with the old image")
	case after.holder() == before.holder():
		return nil
	}

	top := folder
	if app.Within(folder, "/var/lib/postgresql") && !strings.HasSuffix(folder, "/data") { // since 18
		top = "/var/lib/postgresql"
	}
	if before.isAnonymous() {
		return fmt.Errorf("the new image keeps its data in %s. To upgrade, %s", folder, nameSteps(remount{at: top, from: before}))
	}
	return fmt.Errorf("the new image keeps its data in %s, which is not in %s. To upgrade, mount that at %s in place of %s",
		folder, before, top, before.volume.Path)
}

// checkInnerMounts returns an error if an App has a mount inside its data folder, which an upgrade can't empty.
func checkInnerMounts(a renderer.App, folder string) error {
	for _, top := range mountsOf(a) {
		if at := top.volume.Path; at != path.Clean(folder) && app.Within(at, path.Clean(folder)) {
			return fmt.Errorf("%s is a mount inside its data folder. First apply the old image with those files in the data's own volume, "+
				"or mounted outside %s", at, folder)
		}
	}
	return nil
}
