package generic

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

const settings = "/etc/shop/settings"

// shop returns an App with one file and a reload command.
func shop(t *testing.T, content string) renderer.App {
	t.Helper()
	a := renderertest.App(t, Stateless{}, map[string]any{"reload": []any{"shop", "reload"}})
	a.Files = []renderer.File{{Path: settings, Content: content}}
	return a
}

func TestOnlyContentOfFilesChangesInPlace(t *testing.T) {
	hash := func(change func(a *renderer.App)) string {
		a := shop(t, "old")
		change(&a)
		return renderertest.Desired(t, Stateless{}, a).ColdHash("", "")
	}
	same := hash(func(*renderer.App) {})
	for name, c := range map[string]struct {
		change  func(a *renderer.App)
		inPlace bool
	}{
		"content":           {func(a *renderer.App) { a.Files[0].Content = "new" }, true},
		"default mode":      {func(a *renderer.App) { a.Files[0].Mode = 0o644 }, true},
		"owner":             {func(a *renderer.App) { a.Files[0].UID = 7 }, false},
		"path":              {func(a *renderer.App) { a.Files[0].Path = "/etc/other" }, false},
		"no reload command": {func(a *renderer.App) { a.Params = renderer.Params{} }, false},
	} {
		if inPlace := hash(c.change) == same; inPlace != c.inPlace {
			t.Errorf("%s: changed in place is %t, want %t", name, inPlace, c.inPlace)
		}
	}
}

func TestFailedReloadRestoresFiles(t *testing.T) {
	m := renderertest.NewMachine(t)
	m.Write(t, settings, "old")
	loaded := "old"
	m.Programs["shop"] = func([]string) incus.ExecResult {
		if text := m.Read(t, settings); text != "bad" {
			loaded = text
			return incus.ExecResult{}
		}
		return incus.ExecResult{ExitCode: 2, Stderr: []byte("unknown currency")}
	}
	reload := func(content string) error {
		a := shop(t, content)
		return Stateless{}.Reload(t.Context(), m, a, "shop-g0", renderertest.Desired(t, Stateless{}, a))
	}
	if err := reload("new"); err != nil || loaded != "new" {
		t.Errorf("%v, loaded %q", err, loaded)
	}
	err := reload("bad")
	if err == nil || !strings.Contains(err.Error(), `run "shop reload" in shop-g0: exit code 2: unknown currency`) {
		t.Error(err)
	}
	if text := m.Read(t, settings); text != "new" || loaded != "new" {
		t.Errorf("the file is %q and the software has loaded %q, want new", text, loaded)
	}
}

func TestStatefulRequiresAPlaceForItsData(t *testing.T) {
	photos := map[string]map[string]string{"photos": {"type": "disk", "path": "/photos", "source": "/srv/photos"}}
	for name, c := range map[string]struct {
		change func(a *renderer.App)
		words  string
	}{
		"no volume":     {func(*renderer.App) {}, "each update would delete the application's data"},
		"shared volume": {func(a *renderer.App) { a.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Shared: true}} }, "remove shared"},
		"volume":        {func(a *renderer.App) { a.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}} }, ""},
		"only a device": {func(a *renderer.App) { a.Devices = photos }, "each update would delete the application's data"},
	} {
		problems := renderertest.Problems(Stateful{}, nil, func(a *renderer.App) {
			a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: 80}}
			c.change(a)
		})
		if (len(problems) > 0) != (c.words != "") || len(problems) > 0 && !strings.Contains(problems[0].Detail, c.words) {
			t.Errorf("%s: %v, want a problem with %q", name, problems, c.words)
		}
	}
}
