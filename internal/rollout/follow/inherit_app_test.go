package follow

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhichReplicaMayStartOnData(t *testing.T) {
	type replicas = map[string]*inventory.Replica
	data, runs := []renderer.Volume{{Name: "data"}}, &inventory.Replica{Active: &inventory.Instance{}}
	for _, c := range []struct {
		what    string
		isNew   bool
		volumes []renderer.Volume
		seen    replicas
		want    bool
	}{
		{what: "a new App, whose data may be outside", isNew: true, want: true},
		{what: "an update", volumes: data, seen: replicas{"0": runs, "1": runs}},
		{what: "one more replica", volumes: data, seen: replicas{"0": runs}, want: true},
		{what: "a replica that has lost its instance", volumes: data, seen: replicas{"0": runs, "1": {}}, want: true},
		{what: "one more replica without volumes", seen: replicas{"0": runs}},
	} {
		var want plan.Request
		want.Replicas = app.Replicas{Count: 2}
		want.App.Volumes = c.volumes
		want.Prior.New, want.Prior.App.Replicas = c.isNew, c.seen
		if got := mayStartOnData(want); got != c.want {
			t.Errorf("%s: got %t", c.what, got)
		}
	}
}

func TestWhichBuildDecidesForANewApp(t *testing.T) {
	type builds = map[string]plan.Build
	second := builds{"1": {Fingerprint: "b"}}
	for _, c := range []struct {
		what       string
		isNew      bool
		ran        builds
		fromBackup string
		want       string
	}{
		{what: "no data", isNew: true},
		{what: "the data of the second replica", isNew: true, ran: second, want: "b"},
		{what: "the data of both", isNew: true, ran: builds{"0": {Fingerprint: "a"}, "1": {Fingerprint: "b"}}, want: "a"},
		{what: "a backup", isNew: true, ran: second, fromBackup: "sha256:c"},
		{what: "other replicas run", ran: second},
	} {
		want := plan.Request{LastRan: c.ran}
		want.Replicas = app.Replicas{Count: 2}
		want.Prior.New, want.Expected.Digest = c.isNew, c.fromBackup
		if got, decides := decidingBuild(want); got.Fingerprint != c.want || decides != (c.want != "") {
			t.Errorf("%s: got %+v, %t", c.what, got, decides)
		}
	}
}

func TestWhichAppWaitsForItsBackup(t *testing.T) {
	for _, c := range []struct {
		wanted, kept int
		waits        bool
	}{{1, 0, true}, {1, 1, false}, {0, 0, false}} {
		var a renderer.App
		a.Volumes = make([]renderer.Volume, c.wanted)
		if got := (dataHistory{volumes: make([]volume.Stored, c.kept)}).lacksVolumesOf(a); got != c.waits {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
