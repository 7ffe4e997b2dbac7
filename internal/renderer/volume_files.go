package renderer

import (
	"fmt"
	"path"
	"slices"
)

// This file handles entries of the argument `files` whose path is inside one of the App's volumes. Such a file is written to the volume instead of the
// instance's root disk.

// PlaceFiles sets File.Volume for each of the user's files whose path is inside a volume. Secrets and generated files never go into a volume.
func (s *Spec) PlaceFiles(a App) {
	volumes := map[string]string{}
	for _, f := range a.Files {
		if v, inside := a.VolumeAt(f.Path); inside {
			volumes[f.Path] = v.Name
		}
	}
	for _, files := range [][]File{s.Files, s.InPlace.Files} {
		for n := range files {
			files[n].Volume = volumes[files[n].Path]
		}
	}
}

// AllFiles returns the files that are written before the first start.
func (s Spec) AllFiles() []File { return slices.Concat(s.Files, s.InPlace.Files) }

// OnRootDisk returns the files that are written to the root disk, and not to a volume.
func OnRootDisk(files []File) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return f.Volume != "" })
}

// checkVolumeFiles rejects a file whose path is the mount point of a volume, a file in a volume whose content the App type manages, and a file in a shared
// volume, which a rollback can't restore.
func checkVolumeFiles(r Renderer, a App) []Problem {
	var problems []Problem
	_, clustered := r.(Clustered)
	for _, f := range a.Files {
		v, inside := a.VolumeAt(f.Path)
		var reason string
		switch {
		case !inside:
			continue
		case f.Path == path.Clean(v.Path):
			reason = "the volume is mounted at this path. Choose a path below it"
		case clustered || r.Type().Class.AllowsRolling():
			reason = fmt.Sprintf("Apps of type %s manage the contents of their volumes. Choose a path outside the volume", r.Type().Name)
		case v.Shared:
			reason = "the volume is shared, so other instances may be using it. Choose a path outside the volume, or remove shared"
		default:
			continue
		}
		problems = append(problems, Problem{fmt.Sprintf("files[%q]", f.Path), "File below a volume",
			fmt.Sprintf("Can't write the file %s to volume %s: %s.", f.Path, v.Name, reason)})
	}
	return problems
}
