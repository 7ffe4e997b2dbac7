package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// leftoverFileWarnings returns a warning for each file that was removed from the configuration but stays in a volume. The provider never deletes
// files from a volume, because the application may have changed them.
func (r Rendered) leftoverFileWarnings() app.Warnings {
	if r.Previous == nil {
		return nil
	}
	var all app.Warnings
	for _, f := range r.Previous.spec.AllFiles() { // the files of the previous apply; r.app is the new configuration
		configured := slices.ContainsFunc(r.app.Files, func(now renderer.File) bool { return now.Path == f.Path })
		if v, inside := r.app.VolumeAt(f.Path); inside && v.Name == f.Volume && !configured {
			all = append(all, app.Warningf("File stays in volume", "%s is no longer in files, but stays in volume %q. "+
				"To remove it, run `incus file delete` after the apply.", f.Path, f.Volume))
		}
	}
	return all
}
