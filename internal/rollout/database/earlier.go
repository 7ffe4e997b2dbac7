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

// CheckEarlier returns an error if an App could not open the database in a restore point or a backup. env has the variables of its image, and
// volumes the tags that each volume has had at that time, by its name.
func CheckEarlier(want plan.Request, env map[string]string, volumes map[string]map[string]string) error {
	env = inventory.Patched(env, want.App.Environment)
	d, next := Of(env), version.DatabaseOf(env)
	if d.Software == "" {
		return nil
	}

	for _, v := range want.App.Volumes {
		name := want.VolumeName("0", v)
		tags := volumes[name]
		then, _ := plan.ParseHistory(tags).OwnBuild(want.App.Config[app.KeyService])
		at := mountOf(then.Mounts, d.Folder)

		software, release, _ := strings.Cut(tags[app.KeyData], " ")
		isOtherMajor := version.Database{Software: software, Version: release}.Refusal(next, want.Start.Accepts, "") != ""
		if isOtherMajor && app.Overlap(v.Path, d.Folder) {
			return fmt.Errorf("has the data of %s %s, but the image of %s has %s. Restore it with the image %q and the mounts of that time, and then upgrade",
				software, release, want.App.Name, next.Version, then.Image)
		}

		fits := slices.ContainsFunc(want.App.Volumes, func(mount renderer.Volume) bool {
			return want.VolumeName("0", mount) == name && (mount.Path == at || mount.Path == d.Folder)
		})
		if then.Mounts[at] == name && !fits {
			return fmt.Errorf("has the database of %s in a volume that was at another path, so %s would not find it. Mount that volume at %s in place of %s",
				want.App.Name, d.Software, at, v.Path)
		}
	}
	return nil
}
