package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// leftFiles returns a warning for each file that is no longer configured, but stays in a volume. The provider never deletes from a volume,
// because the software may have changed the file.
func (r Rendered) leftFiles() app.Warnings {
	if r.Previous == nil {
		return nil
	}
	var all app.Warnings
	for _, f := range r.Previous.spec.AllFiles() {
		configured := slices.ContainsFunc(r.app.Files, func(now renderer.File) bool { return now.Path == f.Path })
		if v, inside := r.app.VolumeAt(f.Path); inside && v.Name == f.Volume && !configured {
			all = append(all, app.Warningf("File stays in volume", "%s is no longer in files, but stays in volume %q. "+
				"To remove it, run `incus file delete` after the apply.", f.Path, f.Volume))
		}
	}
	return all
}
