package files

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func TestWhichBackupIsRead(t *testing.T) {
	all := []backup.Snapshot{{ID: "b3", Origin: "b"}, {ID: "b2", Origin: "b", Complete: true}, {ID: "a1", Origin: "a", Complete: true}}
	for _, c := range []struct{ id, here, want string }{
		{Latest, "a", "a1"},
		{Latest, "b", "b2"},
		{Latest, "new", "b2"},
		{"b3", "a", "b3"},
		{"b2ffff", "a", "b2"},
		{"b", "a", ""},
	} {
		if got, found := choose(all, c.id, c.here); got.ID != c.want || found != (c.want != "") {
			t.Errorf("%+v: got %q", c, got.ID)
		}
	}
}

func TestByWhichLayoutsAPathIsRead(t *testing.T) {
	layout := func(service, replica string) backup.Layout {
		return backup.Layout{Service: service, Replica: replica, Mounts: []backup.DataMount{{Path: "/" + service + replica}}}
	}
	m := backup.Manifest{Volumes: []backup.Volume{{Folder: "volume"}}}
	stack, single := []backup.Layout{layout("web", "0"), layout("web", "1"), layout("db", "0")}, []backup.Layout{layout("web", "0")}
	for _, c := range []struct {
		subject  Subject
		recorded []backup.Layout
		want     string
	}{
		{Subject{Service: "web", Live: new(layout("live", ""))}, stack, "/live /web0"},
		{Subject{Service: "db"}, stack, "/db0"},
		{Subject{Service: "web", Replica: "1"}, stack, "/web1"},
		{Subject{Service: "other"}, stack, ""},
		{Subject{Replica: "2"}, single, ""},
		{Subject{}, stack, "/volume"},
		{Subject{}, single, "/web0 /volume"},
	} {
		m.Layouts = c.recorded
		var got []string
		for _, l := range c.subject.layoutsIn(m) {
			got = append(got, l.Mounts[0].Path)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
