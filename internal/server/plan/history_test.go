package plan

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestWhichBuildHasLastRunOnTheData(t *testing.T) {
	promoted := func(h History, image string) History {
		return h.With(Build{Service: "web", Image: image, Version: "promoted"})
	}
	tried := func(h History, image string) History {
		candidate := &inventory.Instance{Config: map[string]string{app.KeyService: "web", app.KeyFirstImage: image}}
		candidate.Tags.Version = "tried"
		return h.WithTried(candidate)
	}

	for _, c := range []struct {
		what    string
		history History
		want    string
	}{
		{"no history", History{}, ""},
		{"a promoted build", promoted(History{}, "web:latest"), "promoted"},
		{"a promoted build of another name", promoted(History{}, "web:1"), "promoted"},
		{"a tried build", tried(History{}, "web:latest"), "tried"},
		{"a tried build of another name", tried(History{}, "web:2"), ""},
		{"a tried build after one of another name", tried(promoted(History{}, "web:1"), "web:latest"), "tried"},
		{"a tried build after one of its name", tried(promoted(History{}, "web:latest"), "web:latest"), "promoted"},
		{"a promotion ends the trial", promoted(tried(History{}, "web:latest"), "web:1"), "promoted"},
	} {
		last, isTried, known := c.history.LastBuildOnData("web", "web:latest")
		if last.Version != c.want || isTried != (c.want == "tried") || known != (c.want != "") {
			t.Errorf("%s: the build is %q (tried: %t, known: %t), want %q", c.what, last.Version, isTried, known, c.want)
		}
	}
}
