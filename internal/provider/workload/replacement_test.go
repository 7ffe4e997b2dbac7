package workload

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestWhatAReplacementWouldSkip(t *testing.T) {
	const rollback, restore = "roll back its new image", "return to restore point db-g0"
	type edit = func(*plan.Request, *predecessor)
	for _, c := range []struct {
		what string
		edit edit
		want string
	}{
		{"a new image on data", func(*plan.Request, *predecessor) {}, rollback},
		{"a new image on the data of an upstream", func(w *plan.Request, _ *predecessor) {
			w.App.Volumes, w.App.Restore = nil, map[string]bool{"other": true}
		}, rollback},
		{"a new restore point", func(w *plan.Request, _ *predecessor) { w.RestorePoint = "db-g0" }, restore},

		{"the same image", func(w *plan.Request, _ *predecessor) { w.App.Image = "db:1" }, ""},
		{"the same restore point", func(w *plan.Request, p *predecessor) {
			w.App.Image = "db:1"
			w.RestorePoint, p.restorePoint = "db-g0", "db-g0"
		}, ""},
		{"a restore point that is taken out", func(w *plan.Request, p *predecessor) { w.App.Image, p.restorePoint = "db:1", "db-g0" }, ""},
		{"no data", func(w *plan.Request, _ *predecessor) { w.App.Volumes = nil }, ""},
		{"another type", func(w *plan.Request, _ *predecessor) { w.App.Type = "other" }, ""},
		{"a virtual machine", func(w *plan.Request, _ *predecessor) { w.App.VM = true }, ""},
		{"unknown arguments", func(_ *plan.Request, p *predecessor) { p.image = "" }, ""},
	} {
		var want plan.Request
		want.App.AppSpec = renderer.AppSpec{Type: "postgres", Image: "db:2", Volumes: []renderer.Volume{{Name: "data"}}}
		before := predecessor{appType: "postgres", image: "db:1"}
		c.edit(&want, &before)

		if got := replacementBlocker(want, before); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}

func TestWhichAppIsAPredecessor(t *testing.T) {
	instance := func(generation int, creating string) *inventory.Instance {
		return &inventory.Instance{Tags: app.Tags{Type: "postgres", Generation: generation}, Config: map[string]string{app.KeyCreating: creating}}
	}
	for _, c := range []struct {
		what    string
		replica inventory.Replica
		want    string
	}{
		{"one that runs", inventory.Replica{Active: instance(0, "")}, "postgres"},
		{"one whose creation is unfinished", inventory.Replica{Active: instance(0, "true")}, ""},
		{"one with only a candidate", inventory.Replica{Candidate: instance(1, "")}, ""},
	} {
		if got := predecessorOf(inventory.App{Replicas: map[string]*inventory.Replica{"0": &c.replica}}); got.appType != c.want {
			t.Errorf("%s: got %+v", c.what, got)
		}
	}
}
