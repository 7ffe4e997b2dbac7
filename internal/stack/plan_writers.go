package stack

import (
	"cmp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file applies share_safe. A reason in the argument volumes is for one volume, and one in overrides for all mounts of a service.

// writtenVolumes returns the volumes of the stack to which a service writes, with those of its image.
func (b blueprint) writtenVolumes(s compose.Service, image compose.Image) []renderer.Volume {
	a, _ := b.overridden(s).WithImage(image)
	b.dropCovered(&a, len(s.App.Volumes))
	return slices.DeleteFunc(a.Volumes, func(v renderer.Volume) bool { return v.ReadOnly || v.Existing != "" })
}

// sharesSafely reports whether a second instance of a service may have all its mounts.
func (b blueprint) sharesSafely(s compose.Service, image compose.Image) bool {
	lacksReason := func(v renderer.Volume) bool {
		key := cmp.Or(v.Common, &renderer.CommonVolume{}).Key // the own volume of a replica has none
		return b.Input.WhyShareSafe(s.Name, key) == ""
	}
	return s.Deploy.SharesSafely && !slices.ContainsFunc(b.writtenVolumes(s, image), lacksReason)
}

// shareSafeNotices names the volumes that the reason of a whole service covers. The user may have thought of only one of them.
func (f facts) shareSafeNotices() (warnings app.Warnings) {
	for _, s := range f.resolved.Project.Services {
		var covered []string
		for _, v := range f.resolved.writtenVolumes(s, f.images[s.Name]) {
			if v.Common != nil && f.resolved.Input.ShareSafe[v.Common.Key] == "" {
				covered = append(covered, f.resolved.asWritten(v.Common.Key))
			}
		}
		if f.resolved.Input.Overrides[s.Name].ShareSafe == "" || len(covered) == 0 {
			continue
		}

		covered = sortedOnce(covered)
		notice := app.Warningf("Volumes with several writers", "share_safe in the overrides of %s lets several instances write to %s. "+
			`That destroys a database such as SQLite. Give each volume its own reason instead: volumes = { %q = { share_safe = "…" } }.`,
			s.Name, inventory.Joined(covered), covered[0])
		notice.Kind = app.Once
		warnings.Add(notice)
	}
	return warnings
}
