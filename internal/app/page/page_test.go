package page

import (
	"slices"
	"testing"
)

func TestWhatIsAsked(t *testing.T) {
	answered := Page{Port: 80, Path: "/", Protocol: HTTP, Alias: "a.test", Status: 200, Target: "/a"}
	mute := Page{Port: 81, Path: "/", Protocol: NotHTTP}

	for name, c := range map[string]struct {
		settings Settings
		want     Pages
	}{
		"nothing if it is off":     {Settings{Ports: []int{80}}, nil},
		"no well-known other port": {Settings{Mode: Requested, Ports: []int{5432, 3306, 25, 22, 9100, 631}}, nil},
		"each port once":           {Settings{Mode: Automatic, Ports: []int{80, 81, 80}}, Pages{answered, mute}},
		"a mute port on request":   {Settings{Mode: Requested, Ports: []int{80, 81}}, Pages{answered, {Port: 81, Path: "/"}}},
		"another path":             {Settings{Mode: Requested, Path: "/b", Ports: []int{80}}, Pages{{Port: 80, Path: "/b", Protocol: HTTP}}},
		"another host": {
			Settings{Mode: Automatic, Host: "b.test", Ports: []int{80}},
			Pages{{Port: 80, Path: "/", Host: "b.test", Protocol: HTTP, Status: 200, Target: "/a"}},
		},
	} {
		if got := c.settings.Pages(Pages{answered, mute}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %s", name, got.Text())
		}
	}

	if got := (Settings{Mode: Automatic, Ports: []int{1, 2, 3, 4, 5, 6, 7, 8}}).Pages(nil); len(got) != maxPorts {
		t.Errorf("a range gives %s", got.Text())
	}
}
