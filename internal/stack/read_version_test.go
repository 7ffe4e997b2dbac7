package stack

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

func postgres(major string) compose.Image {
	return compose.Image{Database: version.Database{Software: "PostgreSQL", Version: major}}
}

// runningPostgres returns a service whose instance has its record, and its data in the volume shop-db.
func runningPostgres(major string) *Service {
	var want plan.DesiredState
	want.App.Volumes = []renderer.Volume{inVolume("db").volume}
	s := &Service{summary: summary{ImageInfo: postgres(major)}, record: &record{Config: storeConfig(want)}}
	s.ImageInfo.PGData = "/opt"
	s.Observed.Replicas = map[string]*inventory.Replica{"0": {Active: &inventory.Instance{}}}
	return s
}

func TestWhichDataAnUpgradeStartsFrom(t *testing.T) {
	const advice, needsInstance = `upgrade_to = "18"`, "First apply with the old image"
	files := incustest.New().Client(t)
	for _, c := range []struct {
		what      string
		state     string // the major version that Terraform's state has
		now       *Service
		upgradeTo string
		refuses   string
		upgrades  bool
	}{
		{what: "the last major version", state: "17", now: runningPostgres("17"), upgradeTo: "18", upgrades: true},
		{what: "that version, without the user's word", state: "17", now: runningPostgres("17"), refuses: advice},
		{what: "that version, without its instance", state: "17", upgradeTo: "18", refuses: needsInstance},
		{what: "that version, without its instance or the user's word", state: "17", now: &Service{}, refuses: advice},
		{what: "a later version", state: "19", now: runningPostgres("19"), upgradeTo: "18", refuses: "Dump the database"},
		{what: "data that a killed apply has upgraded", state: "17", now: runningPostgres("18"), upgradeTo: "18"},
	} {
		w := reader{fileClient: files, deployed: deployed{services: Services{"shop-db": c.now}}}
		w.change.Overrides = map[string]Override{"db": {UpgradeTo: c.upgradeTo}}
		before := &Service{summary: summary{ImageInfo: postgres(c.state), Volumes: []string{"shop-db"}}}
		var a renderer.App
		a.Name = "shop-db"
		a.Volumes = []renderer.Volume{inVolume("db").volume}
		image := postgres("18")
		image.PGData = "/opt"

		d, err := w.checkVersion(t.Context(), ServiceChange{Name: "db", existing: before, compose: &compose.Service{}}, a, image)

		if !says(err, c.refuses) || (d.upgrade != nil) != c.upgrades {
			t.Errorf("%s: it is upgraded: %t (%v)", c.what, d.upgrade != nil, err)
		}
	}
}

func TestWhichDataADatabaseMayStartOn(t *testing.T) {
	ran := func(major string, volumes ...string) *Service {
		return &Service{summary: summary{ImageInfo: postgres(major), Volumes: volumes}}
	}
	type input struct {
		reader
		image compose.Image
	}
	accepts := func(w *input, _ *renderer.Volume) { w.change.Overrides = map[string]Override{"db": {Version: "18"}} }
	goesBack := func(w *input, _ *renderer.Volume) {
		w.change.priorState = &Prior{Applied: true}
		w.change.RestorePoint = "shop-g0"
	}
	onlyDumps := func(w *input, _ *renderer.Volume) {
		w.image = compose.Image{Database: postgres("18").Database, NoServer: true}
		w.change.Project = &compose.Project{Services: []compose.Service{{Database: true}}}
	}
	for _, c := range []struct {
		what                   string
		before                 *Service
		tag                    string
		edit                   func(*input, *renderer.Volume)
		refused, major, tagged bool
	}{
		{what: "a new volume", tagged: true},
		{what: "its own data", before: ran("18", "shop-db"), tag: "PostgreSQL 18", tagged: true},
		{what: "the data of its last major version", before: ran("17", "shop-db"), refused: true, major: true, tagged: true},
		{what: "that data, with the user's word", before: ran("17", "shop-db"), edit: accepts, major: true, tagged: true},
		{what: "the data of a restore point", before: ran("17", "shop-db"), edit: goesBack, major: true, tagged: true},
		{what: "a kept volume of another major version", tag: "PostgreSQL 17", refused: true, major: true, tagged: true},
		{what: "that volume in place of its own", before: ran("18", "shop-new"), tag: "PostgreSQL 17", refused: true, major: true, tagged: true},
		{what: "a new volume after that version", before: ran("17"), tag: "PostgreSQL 18", edit: accepts, major: true, tagged: true},
		{what: "its own volume, whose tag a killed apply has left", before: ran("18", "shop-db"), tag: "PostgreSQL 17", tagged: true},
		{what: "a volume that it only reads", tag: "PostgreSQL 17", edit: func(_ *input, v *renderer.Volume) { v.ReadOnly = true }},
		{what: "its dumps, as a client", before: ran("17", "shop-db"), edit: onlyDumps},
		{what: "an external volume", edit: func(_ *input, v *renderer.Volume) { v.Common = nil }},
		{what: "a volume, as no database", tag: "PostgreSQL 17", edit: func(w *input, _ *renderer.Volume) { w.image = compose.Image{} }},
	} {
		w := &input{image: postgres("18")}
		w.deployed.volumes = map[string]volume.Stored{"shop-db": {StorageVolume: incus.StorageVolume{Config: map[string]string{app.KeyDatabase: c.tag}}}}
		var a renderer.App
		a.Volumes = []renderer.Volume{inVolume("db").volume}
		if c.edit != nil {
			c.edit(w, &a.Volumes[0])
		}

		d, err := w.checkVersion(t.Context(), ServiceChange{Name: "db", existing: c.before, compose: &compose.Service{}}, a, w.image)

		if (err != nil) != c.refused || d.changesMajorVersion != c.major || (len(d.writableVolumes) > 0) != c.tagged {
			t.Errorf("%s: it has a new major version: %t; it tags %v (%v)", c.what, d.changesMajorVersion, d.writableVolumes, err)
		}
	}
}
