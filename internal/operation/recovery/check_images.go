package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file checks that the configured images can start on the data of a backup. A build is the exact content of an image, identified by its digest.

// checkImages returns an error if the images can't start on the data of a backup.
func (j *Job) checkImages(ctx context.Context, opened *openedBackup) error {
	if err := cmp.Or(j.checkSeed(opened), j.checkVersions(opened), j.checkDatabases(ctx, opened)); err != nil {
		return err
	}
	for _, want := range j.Wants {
		saved, _ := opened.App(want.App.Name)
		if j.downloadsBuild(want, saved) && j.isBuildDeleted(ctx, want, saved.Digest) {
			return validationError("%s has the data of the build %s of %s, which the registry has deleted. To start with the build that the tag has now, "+
				"set backup.pin_images = false. Or set the image to a tag with the version of that time (%s)",
				opened, saved.Digest, saved.Image, cmp.Or(saved.Version, "unknown"))
		}
	}
	return nil
}

// checkVersions returns an error if an App's type, such as postgres, can't open the backup's data with the current version. It skips the services of a
// stack, which are checked by the tags of their volumes.
func (j *Job) checkVersions(opened *openedBackup) error {
	if isStack := j.Wants[0].App.Owner != ""; isStack {
		return nil
	}
	for _, saved := range opened.Apps {
		typeName, current := j.currentVersionOf(saved)
		kind, err := j.Engine.Types.Get(typeName)
		if err != nil || typeName != saved.Type { // versions can be compared only within one known App type
			continue
		}
		if step := version.CheckStep(kind.Type().Versions, saved.Version, current); !step.Allowed || step.Upgrade { // a restore doesn't upgrade data
			return validationError("%s has the data of version %s of App %q, which version %s can't open. Restore it with that version, and then update",
				opened, saved.Version, saved.Name, current)
		}
	}
	return nil
}

// currentVersionOf returns the App type and the version that would open an App's data. An upstream isn't in the request, so its instances tell.
func (j *Job) currentVersionOf(saved backup.App) (typeName, current string) {
	instances := inventory.Project{Instances: j.live.Instances}.OfApp(saved.Name)
	if saved.Upstream == "" || len(instances) == 0 {
		return j.Wants[0].App.Type, j.Wants[0].App.Version
	}
	tags := instances[len(instances)-1].Config
	return tags[app.KeyType], tags[app.KeyVersion]
}

// errIncompatibleDatabase means that a service could not open the database in a backup. It matches inventory.ErrRefused.
var errIncompatibleDatabase = fmt.Errorf("%w", inventory.ErrRefused)

// checkDatabases returns errIncompatibleDatabase if the tags of the backup's volumes show that an image can't open their data.
func (j *Job) checkDatabases(ctx context.Context, opened *openedBackup) error {
	tags := map[string]map[string]string{}
	for _, v := range opened.Volumes {
		tags[v.Name] = v.Config
	}

	for _, want := range j.Wants {
		opened.pinBuild(&want)
		if err := j.Engine.CheckEarlierData(ctx, want, want.Expected.Digest, tags); err != nil {
			return fmt.Errorf("%w: %s %w", errIncompatibleDatabase, opened, err)
		}
	}
	return nil
}

// downloadsBuild reports whether a restore would have to download the App's build from its registry: the request is pinned to the build in the backup,
// and no existing instance has that build.
func (j *Job) downloadsBuild(want plan.Request, saved backup.App) bool {
	runs := slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyDigest] == saved.Digest })
	return saved.Digest != "" && want.HasImage(saved.Image) && !runs
}

// isBuildDeleted reports whether the registry still has the App's image tag, but no longer the build with the given digest. It returns false after any
// other registry error, which the rollout reports later.
func (j *Job) isBuildDeleted(ctx context.Context, want plan.Request, digest string) bool {
	tag, inRegistry := image.RegistryName(want.App.Image, j.Engine.Remotes)
	if !inRegistry || j.Engine.Registry == nil {
		return false
	}

	build := tag
	build.Reference = digest
	if _, err := j.Engine.Registry.Digest(ctx, build); !errors.Is(err, registry.ErrNotFound) {
		return false
	}
	_, err := j.Engine.Registry.Digest(ctx, tag)
	return err == nil
}
