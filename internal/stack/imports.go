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
	place
	service, at string
}

func (d dataPath) name() string { return d.service + ":" + d.at }

func (d dataPath) key() string { return compose.KeyOf(d.name()) }

// top returns the folder that the service mounts.
func (d dataPath) top() string {
	return strings.TrimSuffix(d.folder, strings.TrimPrefix(d.at, d.volume.Path))
}

// dataPaths returns the places of those paths that pick chooses for each service.
func (w *Work) dataPaths(pick func(compose.Service, compose.Image) []string) (all []dataPath) {
	for _, s := range w.Project.Services {
		a, _ := w.appOf(s, w.facts[s.Name])
		for _, at := range pick(s, w.facts[s.Name]) {
			if p, has := placeOf(a, at); has && (p.inStack() || p.onServer()) {
				all = append(all, dataPath{p, s.Name, at})
			}
		}
	}
	return all
}

// innerVolumes returns each VOLUME that is below a mount, after those above it.
func (w *Work) innerVolumes() []dataPath {
	all := w.dataPaths(func(_ compose.Service, image compose.Image) []string { return image.Volumes })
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
func (w *Work) sourcesOf(v renderer.Volume) []source {
	all := []source{{Storage: w.storageOf(v), top: w.topOf(v)}}
	if len(w.Input.Imported) == 0 {
		return all
	}

	for _, inner := range w.innerVolumes() {
		if s := w.Storage[inner.key()]; s.From != "" && inner.holder() == v.Common.Name() {
			all = append(all, source{Storage: s, inside: inner.folder})
		}
	}
	return all
}

// importOf returns the last import that fills a place; nil for none.
func (w *Work) importOf(p place) *deploy.Import {
	for n, i := range slices.Backward(w.Deployment.Imports) {
		if i.Volume.Common.Name() == p.holder() && within(p.folder, i.Inside) {
			return &w.Deployment.Imports[n]
		}
	}
	return nil
}

const notImported = "Data is not imported"

// expectData warns of the data that the imports leave out, and makes the apply check that each imported database has files.
func (w *Work) expectData() {
	if len(w.Deployment.Imports) == 0 {
		return
	}

	for _, d := range slices.DeleteFunc(w.innerVolumes(), w.needsNoImport) {
		if i := w.importOf(d.place); i != nil && i.Inside != d.folder {
			w.Warnings.Addf(notImported, "Docker keeps %s of service %s in an anonymous volume, which is not in %s. If that has data, %s.",
				d.at, d.service, i.From, w.stepsToImport(d))
		}
	}

	for _, d := range slices.DeleteFunc(w.dataPaths(databaseFolders), w.needsNoImport) {
		if i := w.importOf(d.place); i != nil {
			refusal := remount{service: d.service, at: d.at}.refusal("has no files after the import, so the database would start empty", w.stepsToImport(d))
			i.Needs = append(i.Needs, deploy.Folder{Path: d.folder, Refusal: fmt.Errorf("service %q: %w", d.service, refusal)})
		} else if _, exists := w.volumes[d.holder()]; d.inStack() && !exists {
			w.Warnings.Addf(notImported, "the database of service %s starts empty, because no import fills %s. If it has data in Docker, %s.",
				d.service, d.at, w.stepsToImport(d))
		}
	}
}

// needsNoImport reports whether the service has left Docker already, or the user wants it to start without that data.
func (w *Work) needsNoImport(d dataPath) bool {
	exists := w.now.any(func(s *Service) bool { return s.Name == d.service })
	return exists || slices.ContainsFunc(w.Overrides[d.service].StartEmpty, func(at string) bool { return app.Within(d.at, at) })
}

// stepsToImport names the element of the argument for the volume in which Docker has a path.
func (w *Work) stepsToImport(d dataPath) string {
	name, at := w.asWritten(w.written[d.holder()]), d.volume.Path
	for _, inner := range w.innerVolumes() {
		if inner.service == d.service && inner.holder() == d.holder() && app.Within(d.at, inner.at) {
			name, at = inner.name(), inner.at
		}
	}
	return fmt.Sprintf("set %q = { import_from = \"FOLDER\" } in `volumes`, with the source that `docker inspect` shows for %s", name, at)
}
