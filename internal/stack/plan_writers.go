package stack

import (
	"cmp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file applies share_safe, with which the user states why several instances may write to the same data. In the argument `volumes` it covers one
// volume, and in `overrides` it covers all mounts of a service.

// writtenVolumes returns the volumes of the stack that the service can write to, including those for the VOLUMEs of its image.
func (b appBuilder) writtenVolumes(s compose.Service, image compose.Image) []renderer.Volume {
	a, _ := b.withOverrides(s).WithImage(image)
	b.dropCoveredImageVolumes(&a, len(s.App.Volumes))
	return slices.DeleteFunc(a.Volumes, func(v renderer.Volume) bool { return v.ReadOnly || v.Existing != "" })
}

// canShareMounts reports whether a second instance of the service may use all of its mounts at the same time.
func (b appBuilder) canShareMounts(s compose.Service, image compose.Image) bool {
	lacksReason := func(v renderer.Volume) bool {
		key := cmp.Or(v.Common, &renderer.CommonVolume{}).Key // a per-replica volume has no key
		return b.Input.WhyShareSafe(s.Name, key) == ""
	}
	return s.Deploy.SharesSafely && !slices.ContainsFunc(b.writtenVolumes(s, image), lacksReason)
}

// shareSafeWarnings warns about the volumes that are only covered by the share_safe of a whole service, because the user may have had just one of them
// in mind.
func (f facts) shareSafeWarnings() (warnings app.Warnings) {
	for _, s := range f.builder.Project.Services {
		var covered []string
		for _, v := range f.builder.writtenVolumes(s, f.images[s.Name]) {
			if v.Common != nil && f.builder.Input.ShareSafe[v.Common.Key] == "" {
				covered = append(covered, f.builder.userVolumeName(v.Common.Key))
			}
		}
		if f.builder.Input.Overrides[s.Name].ShareSafe == "" || len(covered) == 0 {
			continue
		}

		covered = sortedUnique(covered)
		notice := app.Warningf("Volumes with several writers", "share_safe in the overrides of %s lets several instances write to %s. "+
			`That destroys a database such as SQLite. Give each volume its own reason instead: volumes = { %q = { share_safe = "…" } }.`,
			s.Name, inventory.Joined(covered), covered[0])
		notice.Kind = app.ShownOnce
		warnings.Add(notice)
	}
	return warnings
}
