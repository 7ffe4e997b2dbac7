package stack

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file handles imports of data that Docker keeps in anonymous volumes. Docker creates such a volume for each VOLUME of an image, unless a mount
// has exactly that path. In a stack, a VOLUME below a mount is simply a folder of that mount. Importing only the mount would therefore miss the data,
// so the user can import the anonymous volume into that folder, and is warned if such an import is missing.

// dataPath is a path in a container where a service's image keeps data, together with the location that is mounted there.
type dataPath struct {
	location
	service, containerPath string
}

// name returns "SERVICE:PATH", which is how the argument `volumes` refers to the path.
func (d dataPath) name() string { return d.service + ":" + d.containerPath }

// key returns the key of the path's settings in Arguments.VolumeSettings.
func (d dataPath) key() string { return compose.KeyOf(d.name()) }

// mountedFolder returns the folder of the volume or the server that the service mounts. d.folder, where the data path is stored, is that folder or lies
// below it.
func (d dataPath) mountedFolder() string {
	return strings.TrimSuffix(d.folder, strings.TrimPrefix(d.containerPath, d.volume.Path))
}

// dataPaths calls pick for each service, and returns those of the picked paths that are in a volume of the stack or in a server folder.
func (f facts) dataPaths(pick func(compose.Service, compose.Image) []string) (all []dataPath) {
	for _, s := range f.builder.Project.Services {
		a, _ := f.builder.appOf(s, f.images[s.Name])
		for _, at := range pick(s, f.images[s.Name]) {
			if p, has := locationOf(a, at); has && (p.inStackVolume() || p.isServerFolder()) {
				all = append(all, dataPath{p, s.Name, at})
			}
		}
	}
	return all
}

// nestedImageVolumes returns the VOLUMEs of the images that lie below a mount, with parents before their children.
func (f facts) nestedImageVolumes() []dataPath {
	all := f.dataPaths(func(_ compose.Service, image compose.Image) []string { return image.Volumes })
	slices.SortStableFunc(all, func(a, b dataPath) int { return strings.Compare(a.folder, b.folder) })
	return slices.DeleteFunc(all, func(d dataPath) bool { return d.containerPath == d.volume.Path })
}

// databaseFolders returns the paths that contain files once the service's database has run, or nil if the service is not a database.
func databaseFolders(s compose.Service, image compose.Image) []string {
	switch {
	case !s.Database:
		return nil
	case image.PGData != "": // the image's PGDATA
		return []string{cmp.Or(s.App.Environment["PGDATA"], image.PGData)}
	}
	return slices.DeleteFunc(slices.Clone(image.Volumes), func(at string) bool { return at == "/data/configdb" }) // only a sharded MongoDB uses it
}

// importSource is an element of the argument `volumes`, which applies either to a whole volume or to a folder in it.
type importSource struct {
	Storage
	targetFolder string // the folder of the volume to fill; empty for the whole volume
	adoptedRoot  string // the entry of adopt_folders that covers the source; empty if there is none
}

// importSourcesOf returns the settings for the whole volume, followed by the imports into its folders.
func (f facts) importSourcesOf(v renderer.Volume) []importSource {
	all := []importSource{{Storage: f.storageOf(v), adoptedRoot: f.builder.adoptedRootOf(v)}}
	if len(f.builder.Input.ImportedKeys) == 0 {
		return all
	}

	for _, inner := range f.nestedImageVolumes() {
		if s := f.builder.VolumeSettings[inner.key()]; s.ImportFrom != "" && inner.storageName() == v.Common.Name() {
			all = append(all, importSource{Storage: s, targetFolder: inner.folder})
		}
	}
	return all
}

// importOf returns the last import that fills the location, or nil if there is none.
func (p storagePlan) importOf(at location) *deploy.Import {
	for n, i := range slices.Backward(p.imports) {
		if i.Volume.Common.Name() == at.storageName() && app.PathIsWithin(at.folder, cmp.Or(i.Subfolder, "/")) {
			return &p.imports[n]
		}
	}
	return nil
}

const notImportedTitle = "Data is not imported"

// withDataChecks adds warnings to p about data that the imports leave out, and makes the apply verify that each imported database has files.
func (f facts) withDataChecks(p storagePlan) storagePlan {
	if len(p.imports) == 0 {
		return p
	}

	for _, d := range slices.DeleteFunc(f.nestedImageVolumes(), f.needsNoImport) {
		if i := p.importOf(d.location); i != nil && i.Subfolder != d.folder { // only a parent folder is imported
			p.warnings.Addf(notImportedTitle, "Docker keeps %s of service %s in an anonymous volume, which is not in %s. If that has data, %s.",
				d.containerPath, d.service, i.From, f.stepsToImport(d))
		}
	}

	// If an import covers a database's folder, the apply must find files there. If none does and the volume is new, the database would start empty.
	for _, d := range slices.DeleteFunc(f.dataPaths(databaseFolders), f.needsNoImport) {
		if i := p.importOf(d.location); i != nil {
			refusal := remount{service: d.service, mountPath: d.containerPath}.refusal(
				"has no files after the import, so the database would start empty", f.stepsToImport(d))
			i.NeededFolders = append(i.NeededFolders, deploy.Folder{Path: d.folder, Refusal: fmt.Errorf("service %q: %w", d.service, refusal)})
		} else if _, exists := f.deployed.volumes[d.storageName()]; d.inStackVolume() && !exists {
			p.refusal = cmp.Or(p.refusal, refuse("the database of service %[1]s would start empty, because no import fills %[2]s. If it has data in "+
				"Docker, %[3]s. Otherwise set overrides = { %[1]q = { start_empty = [%[2]q] } }", d.service, d.containerPath, f.stepsToImport(d)))
		}
	}
	return p
}

// needsNoImport reports whether the service already runs in the stack, and so no longer in Docker, or start_empty allows it to start without the data.
func (f facts) needsNoImport(d dataPath) bool {
	exists := f.deployed.services.any(func(s *Service) bool { return s.Name == d.service })
	return exists || slices.ContainsFunc(f.builder.Overrides[d.service].StartEmpty, func(at string) bool { return app.PathIsWithin(d.containerPath, at) })
}

// stepsToImport returns the instructions for importing the Docker volume that contains the data path. That is the anonymous volume of the innermost VOLUME
// around the path or, without one, the mounted volume itself.
func (f facts) stepsToImport(d dataPath) string {
	name, at := f.builder.userVolumeName(f.composeKeys[d.storageName()]), d.volume.Path
	for _, inner := range f.nestedImageVolumes() {
		if inner.service == d.service && inner.storageName() == d.storageName() && app.PathIsWithin(d.containerPath, inner.containerPath) {
			name, at = inner.name(), inner.containerPath
		}
	}
	return fmt.Sprintf("set %q = { import_from = \"FOLDER\" } in `volumes`, with the source that `docker inspect` shows for %s", name, at)
}
