package retained

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhichVolumesARenamingTakes(t *testing.T) {
	type volumes = []volume.Stored
	of := func(owner, name, mark string) (v volume.Stored) {
		v.Name = name
		v.Config = map[string]string{app.KeyApp: owner, app.KeyRenaming: mark}
		return v
	}
	unretained := func(v volume.Stored) volume.Stored {
		v.Config[app.KeyRetain] = "false"
		return v
	}
	const mark = "web blog blog-data"
	old := of("web", "web-data", "")
	rival := of("blog", "blog-cache", "")

	type counts struct{ taken, renamed, rivals, doomed int }
	for _, c := range []struct {
		what     string
		all      volumes
		want     counts
		obstacle string
	}{
		{"its own", volumes{old}, counts{taken: 1}, ""},
		{"one that the destroy deletes", volumes{unretained(of("web", "web-data", ""))}, counts{doomed: 1}, ""},
		{"that of another App", volumes{unretained(of("web-2", "web-2-data", ""))}, counts{}, ""},
		{"earlier data of the new name", volumes{old, rival}, counts{taken: 1, rivals: 1}, ""},
		{"killed after the mark", volumes{of("web", "web-data", mark)}, counts{taken: 1}, ""},
		{"killed after the new name", volumes{of("web", "blog-data", mark)}, counts{taken: 1}, ""},
		{"killed while the marks are removed", volumes{of("blog", "blog-data", mark), rival}, counts{renamed: 1}, ""},
		{"on its way to a third name", volumes{of("web", "web-data", "web wiki wiki-data")}, counts{taken: 1}, `First apply with name = "wiki"`},
		{"the longest name", volumes{of("web", "web-"+strings.Repeat("x", volume.MaxName-5), "")}, counts{taken: 1}, ""},
		{"a longer name", volumes{of("web", "web-"+strings.Repeat("x", volume.MaxName-4), ""), old}, counts{taken: 2}, "Choose a shorter name"},
		{"a name in use", volumes{old, of("", "blog-data", "")}, counts{taken: 1}, "volume blog-data exists"},
	} {
		s := Renaming{From: "web", To: "blog"}.classify(c.all)

		if got := (counts{len(s.ToRename), len(s.Renamed), len(s.Conflicting), len(s.NotRetained)}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.what, got, c.want)
		}
		if (s.Obstacle == "") != (c.obstacle == "") || !strings.Contains(s.Obstacle, c.obstacle) {
			t.Errorf("%s: got the obstacle %q, want %q", c.what, s.Obstacle, c.obstacle)
		}
	}
}
