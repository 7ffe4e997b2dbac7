package stack

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

func TestWhichDataAnImportLeavesOut(t *testing.T) {
	top := deploy.Import{Volume: inVolume("data").volume, From: "/srv"}
	inner, other := top, deploy.Import{Volume: inVolume("other").volume}
	inner.Subfolder = "/db"

	for _, c := range []struct {
		what          string
		imports       []deploy.Import
		imageVolume   string
		isDatabase    bool
		edit          func(*facts)
		warns, checks bool
	}{
		{what: "no import", imageVolume: "/opt", isDatabase: true},
		{what: "the VOLUME is the mount", imports: []deploy.Import{top}, imageVolume: "/opt"},
		{what: "a VOLUME below it", imports: []deploy.Import{top}, imageVolume: "/opt/db", warns: true},
		{what: "that has its own import", imports: []deploy.Import{top, inner}, imageVolume: "/opt/db"},
		{what: "the mount has no import", imports: []deploy.Import{other}, imageVolume: "/opt/db"},
		{what: "a database", imports: []deploy.Import{top}, imageVolume: "/opt", isDatabase: true, checks: true},
		{what: "a database without an import", imports: []deploy.Import{other}, imageVolume: "/opt", isDatabase: true, warns: true},
		{what: "its volume exists", imports: []deploy.Import{other}, imageVolume: "/opt", isDatabase: true, edit: func(f *facts) {
			f.deployed.volumes = map[string]volume.Stored{"shop-data": {}}
		}},
		{what: "it is on the server", imports: []deploy.Import{other}, imageVolume: "/srv", isDatabase: true},
		{what: "it has left Docker", imports: []deploy.Import{top}, imageVolume: "/opt/db", edit: func(f *facts) {
			f.deployed.services = Services{"shop-db": {summary: summary{Name: "db"}}}
		}},
		{what: "that holds only for others", imports: []deploy.Import{top}, imageVolume: "/opt/db", warns: true, edit: func(f *facts) {
			f.deployed.services = Services{"shop-web": {summary: summary{Name: "web"}}}
			f.builder.Overrides = map[string]Override{"db": {StartEmpty: []string{"/tmp"}}}
		}},
		{what: "it may start empty", imports: []deploy.Import{top}, imageVolume: "/opt/db", edit: func(f *facts) {
			f.builder.Overrides = map[string]Override{"db": {StartEmpty: []string{"/opt"}}}
		}},
	} {
		db := compose.Service{Name: "db", Database: c.isDatabase}
		db.App.Config = map[string]string{}
		db.App.Volumes = []renderer.Volume{top.Volume}
		db.App.Devices = map[string]map[string]string{"srv": {"type": "disk", "source": "/tank", "path": "/srv"}}
		f := facts{images: map[string]compose.Image{"db": {Volumes: []string{c.imageVolume}}}}
		f.builder.Project = &compose.Project{Services: []compose.Service{db}}
		if c.edit != nil {
			c.edit(&f)
		}

		got := f.withDataChecks(storagePlan{imports: c.imports})
		checks := len(got.imports) > 0 && len(got.imports[0].NeededFolders) > 0
		if (len(got.warnings) > 0 || got.refusal != nil) != c.warns || checks != c.checks {
			t.Errorf("%s: it checks the import: %t, and warns: %v", c.what, checks, got.warnings)
		}
	}
}
