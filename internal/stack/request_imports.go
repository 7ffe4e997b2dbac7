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

// Docker gives each VOLUME of an image an anonymous volume, unless a mount has exactly its path. In a stack, a VOLUME below a mount is a folder of
// that mount. This file imports such a volume into its folder, and finds the imports that lack one.

// dataPath is a path at which the image of a service keeps data.
type dataPath struct {
	location
	service, at string
}

func (d dataPath) name() string { return d.service + ":" + d.at }

func (d dataPath) key() string { return compose.KeyOf(d.name()) }

// top returns the folder that the service mounts.
func (d dataPath) top() string {
	return strings.TrimSuffix(d.folder, strings.TrimPrefix(d.at, d.volume.Path))
}

// dataPaths returns the locations of those paths that pick chooses for each service.
func (f facts) dataPaths(pick func(compose.Service, compose.Image) []string) (all []dataPath) {
	for _, s := range f.resolved.Project.Services {
		a, _ := f.resolved.appOf(s, f.images[s.Name])
		for _, at := range pick(s, f.images[s.Name]) {
			if p, has := locationOf(a, at); has && (p.inStack() || p.onServer()) {
				all = append(all, dataPath{p, s.Name, at})
			}
		}
	}
	return all
}

// innerVolumes returns each VOLUME that is below a mount, after those above it.
func (f facts) innerVolumes() []dataPath {
	all := f.dataPaths(func(_ compose.Service, image compose.Image) []string { return image.Volumes })
	slices.SortStableFunc(all, func(a, b dataPath) int { return strings.Compare(a.folder, b.folder) })
	return slices.DeleteFunc(all, func(d dataPath) bool { return d.at == d.volume.Path })
}

// databaseFolders returns the paths in which a database that has run has files.
func databaseFolders(s compose.Service, image compose.Image) []string {
	switch {
	case !s.Database:
		return nil
	case image.Data != "":
		return []string{cmp.Or(s.App.Environment["PGDATA"], image.Data)}
	}
	return slices.DeleteFunc(slices.Clone(image.Volumes), func(at string) bool { return at == "/data/configdb" }) // only a sharded MongoDB uses it
}

// source is an element of the argument volumes for a volume, or for a folder in it. See deploy.Import for its fields.
type source struct {
	Storage
	inside, top string
}

// sourcesOf returns the settings of a volume, and then the imports into its folders.
func (f facts) sourcesOf(v renderer.Volume) []source {
	all := []source{{Storage: f.storageOf(v), top: f.resolved.topOf(v)}}
	if len(f.resolved.Input.Imported) == 0 {
		return all
	}

	for _, inner := range f.innerVolumes() {
		if s := f.resolved.Storage[inner.key()]; s.From != "" && inner.holder() == v.Common.Name() {
			all = append(all, source{Storage: s, inside: inner.folder})
		}
	}
	return all
}

// importOf returns the last import that fills a location; nil for none.
func (p storagePlan) importOf(at location) *deploy.Import {
	for n, i := range slices.Backward(p.imports) {
		if i.Volume.Common.Name() == at.holder() && app.Within(at.folder, cmp.Or(i.Inside, "/")) {
			return &p.imports[n]
		}
	}
	return nil
}

const notImported = "Data is not imported"

// expectingData warns of the data that the imports leave out, and makes the apply check that each imported database has files.
func (f facts) expectingData(p storagePlan) storagePlan {
	if len(p.imports) == 0 {
		return p
	}

	for _, d := range slices.DeleteFunc(f.innerVolumes(), f.needsNoImport) {
		if i := p.importOf(d.location); i != nil && i.Inside != d.folder {
			p.warnings.Addf(notImported, "Docker keeps %s of service %s in an anonymous volume, which is not in %s. If that has data, %s.",
				d.at, d.service, i.From, f.stepsToImport(d))
		}
	}

	for _, d := range slices.DeleteFunc(f.dataPaths(databaseFolders), f.needsNoImport) {
		if i := p.importOf(d.location); i != nil {
			refusal := remount{service: d.service, at: d.at}.refusal("has no files after the import, so the database would start empty", f.stepsToImport(d))
			i.Needs = append(i.Needs, deploy.Folder{Path: d.folder, Refusal: fmt.Errorf("service %q: %w", d.service, refusal)})
		} else if _, exists := f.deployed.volumes[d.holder()]; d.inStack() && !exists {
			p.warnings.Addf(notImported, "the database of service %s starts empty, because no import fills %s. If it has data in Docker, %s.",
				d.service, d.at, f.stepsToImport(d))
		}
	}
	return p
}

// needsNoImport reports whether the service has left Docker already, or the user wants it to start without that data.
func (f facts) needsNoImport(d dataPath) bool {
	exists := f.deployed.now.any(func(s *Service) bool { return s.Name == d.service })
	return exists || slices.ContainsFunc(f.resolved.Overrides[d.service].StartEmpty, func(at string) bool { return app.Within(d.at, at) })
}

// stepsToImport names the element of the argument for the volume in which Docker has a path.
func (f facts) stepsToImport(d dataPath) string {
	name, at := f.resolved.asWritten(f.written[d.holder()]), d.volume.Path
	for _, inner := range f.innerVolumes() {
		if inner.service == d.service && inner.holder() == d.holder() && app.Within(d.at, inner.at) {
			name, at = inner.name(), inner.at
		}
	}
	return fmt.Sprintf("set %q = { import_from = \"FOLDER\" } in `volumes`, with the source that `docker inspect` shows for %s", name, at)
}
