package page

import (
	"slices"
	"strings"
	"testing"
)

func TestWhatIsAsked(t *testing.T) {
	answered := Page{Port: 80, Path: "/", Protocol: HTTP, Alias: "a.test", Status: 200, Target: "/a"}
	mute := Page{Port: 81, Path: "/", Protocol: Other}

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

func TestWhichChangesAreWorthAWarning(t *testing.T) {
	answer := func(status int, target string) Pages {
		return Pages{{Port: 80, Path: "/", Status: status, Target: target}}
	}
	for _, c := range []struct {
		before, after Pages
		want          string
	}{
		{answer(200, "/"), answer(200, "/"), ""},
		{answer(200, "/"), answer(401, "/"), ""},
		{answer(200, "/"), answer(200, "/users/sign_in"), ""},
		{answer(200, "/"), answer(302, "auth.example.net/"), ""},
		{answer(404, "/"), answer(200, "/new"), ""},
		{answer(500, "/"), answer(404, "/"), ""},
		{answer(404, "/"), answer(0, ""), "doesn't answer, but the old version answered 404"},
		{nil, answer(404, "/"), ""},
		{answer(200, "/"), answer(404, "/"), "answers 404 Not Found, but the old version answered 200"},
		{answer(200, "/login"), answer(404, "/login"), "answers 404 Not Found, but the old version answered 200"},
		{answer(401, "/"), answer(404, "/"), "answers 404 Not Found, but the old version answered 401"},
		{answer(200, "/"), answer(0, ""), "doesn't answer, but the old version answered 200"},
		{answer(200, "/login"), answer(200, "/install.php"), "ends at /install.php instead of /login"},
		{answer(200, "/auth/login"), answer(200, "/auth/register"), "ends at /auth/register instead of /auth/login"},
	} {
		got := strings.Join(Changes(c.before, c.after), "")
		if strings.TrimPrefix(got, "its page / on port 80 ") != c.want {
			t.Errorf("from %s to %s: %q", c.before.Text(), c.after.Text(), got)
		}
	}
}
