package stack

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// warnOfPermissions names the files whose permissions cause an update. Copying a configuration may change them unnoticed. If that happens to a
// saved plan, Terraform blames the provider, which can't tell that plan from a new one.
func (w *Work) warnOfPermissions() {
	for _, s := range w.change.Services {
		now := w.now[s.Want.App.Name]
		if s.Removed() || now == nil || now.record == nil || s.Plan.Empty() {
			continue
		}
		if paths := now.record.withOtherPermissions(s.Want.App); len(paths) > 0 {
			w.Warnings.Addf("Permissions have changed", "the local files for %s in service %s have other permissions than at the last apply. "+
				"If that is a mistake, undo it. A saved plan from before that change fails as an inconsistent final plan: plan again.",
				inventory.Joined(paths), s.Name)
		}
	}
}

// withOtherPermissions returns the paths in the instance whose files have become private, public or executable, or are no longer so.
func (r *record) withOtherPermissions(a renderer.App) (paths []string) {
	for _, before := range r.Config.load().App.Files {
		if slices.ContainsFunc(a.Files, func(f renderer.File) bool { return f.Path == before.Path && f.Permissions() != before.Permissions() }) {
			paths = append(paths, before.Path)
		}
	}

	for _, v := range a.Volumes {
		if v.Common == nil {
			continue
		}
		name, private := v.Common.Name(), compose.PrivatePaths(v.Common)
		for _, f := range v.Common.Files {
			copied, existed := r.Copied[name][f.Path]
			hidden := slices.Contains(private, f.Path) != slices.Contains(r.Private[name], f.Path)
			switch {
			case !existed || (!hidden && copied != withOtherExecutable(f).Digest()):
			case v.IsFile():
				paths = append(paths, v.Path)
			default:
				paths = append(paths, v.Path+f.Path)
			}
		}
	}
	return paths
}

// withOtherExecutable returns a file that is executable if f is not, and the other way round.
func withOtherExecutable(f renderer.File) renderer.File {
	f.Mode = f.Permissions() ^ 0o111
	return f
}
