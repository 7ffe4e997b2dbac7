package database

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// CheckEarlier returns an error if the App, as it is configured now, could not open the database in a restore point or a backup. That is the case if the
// data is from an incompatible major version, or if its volume is now mounted at a path where the software would not find it.
//
// env holds the environment variables of the App's image. volumes holds the tags that each volume had at the time of the restore point or backup, keyed
// by volume name.
func CheckEarlier(want plan.Request, env map[string]string, volumes map[string]map[string]string) error {
	env = inventory.Patched(env, want.App.Environment)
	d, imageDatabase := Of(env), version.DatabaseOf(env)
	if d.Software == "" {
		return nil
	}

	// All replicas run the same image, so only the volumes of the first are checked. Its key is "0", or the name of a node.
	first := "0"
	if replicas := want.ReplicaList(); len(replicas) > 0 {
		first = replicas[0].Key
	}

	for _, v := range want.App.Volumes {
		// The tags record which image last ran on the volume, and with which mounts.
		name := want.VolumeName(first, v)
		volumeTags := volumes[name]
		lastBuild, _ := plan.ParseHistory(volumeTags).OwnBuild(want.App.Config[app.KeyService])
		oldMountPath := containingMount(lastBuild.Mounts, d.Folder)

		// The tag app.KeyDatabase has a value such as "PostgreSQL 17.5". Start.Accepts is a version that the user has accepted despite the old data. Refusal's
		// last argument only goes into its message, which is not used here.
		software, release, _ := strings.Cut(volumeTags[app.KeyDatabase], " ")
		isOtherMajor := version.Database{Software: software, Version: release}.Refusal(imageDatabase, want.Start.Accepts, "") != ""
		if isOtherMajor && app.PathsOverlap(v.Path, d.Folder) {
			return fmt.Errorf("has the data of %s %s, but the image of %s has %s. Restore it with the image %q and the mounts of that time, and then upgrade",
				software, release, want.App.Name, imageDatabase.Version, lastBuild.Image)
		}

		// If this volume held the data directory, it must still be mounted at its old path, or else directly at the data directory.
		isStillFound := slices.ContainsFunc(want.App.Volumes, func(mount renderer.Volume) bool {
			return want.VolumeName(first, mount) == name && (mount.Path == oldMountPath || mount.Path == d.Folder)
		})
		if lastBuild.Mounts[oldMountPath] == name && !isStillFound {
			return fmt.Errorf("has the database of %s in a volume that was at another path, so %s would not find it. Mount that volume at %s in place of %s",
				want.App.Name, d.Software, oldMountPath, v.Path)
		}
	}
	return nil
}
