package listing

import "testing"

func TestWhichServicesAnUpdateCloses(t *testing.T) {
	t.Parallel()
	update := func(label string, replaces, keepsAddress bool) Update {
		after := Listing{Labels: map[string]string{"traefik.enable": "true"}}
		if label != "" {
			after.Labels[label] = "new"
		}
		return Update{[]Listing{{Labels: map[string]string{"traefik.enable": "true"}}}, after, replaces, keepsAddress}
	}
	const login = "traefik.http.routers.a.middlewares"
	unchanged, relabelled := update("", false, false), update(login, false, false)
	replaced, replacedAndRelabelled := update("", true, true), update(login, true, true)
	interrupted := update("", true, true)
	interrupted.Before[0].Closed = true

	for name, c := range map[string]struct {
		service, neighbour Update
		want               bool
	}{
		"a new version with a new label":           {replacedAndRelabelled, unchanged, true},
		"a label of an unknown program":            {update("proxy.auth", true, true), unchanged, true},
		"an interrupted update":                    {interrupted, unchanged, true},
		"a new label in front of a new version":    {relabelled, replaced, true},
		"a new version behind a new label":         {replaced, relabelled, true},
		"a new version":                            {replaced, unchanged, false},
		"a new version beside one with new labels": {replaced, replacedAndRelabelled, true},
		"a label of a dashboard":                   {update("homepage.name", true, true), unchanged, false},
		"a label that describes the build":         {update("org.opencontainers.image.version", true, true), unchanged, false},
		"a new version at an address of its own":   {update(login, true, false), unchanged, false},
		"only labels":                              {relabelled, relabelled, false},
		"a service that doesn't change":            {unchanged, replacedAndRelabelled, false},
		"a new service behind a new label":         {Update{After: relabelled.After}, relabelled, true},
		"a new service":                            {Update{After: relabelled.After}, replaced, false},
	} {
		if got := c.service.Closes([]Update{c.neighbour}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
