package compose

import (
	"strings"
	"testing"
)

func TestWhenAServiceIsRestarted(t *testing.T) {
	const swarm, label, port = "deploy: {replicas: 2}", `labels: {autoheal: "true"}`, `ports: ["80:80"]`
	for _, c := range []struct {
		lines           []string
		onUnhealthy     string
		restarts, heals bool
	}{
		{[]string{port}, "", false, false},
		{[]string{port, swarm}, "", true, false},
		{[]string{port, swarm, `restart: "no"`}, "", false, false},
		{[]string{port, "deploy: {replicas: 2, restart_policy: {condition: none}}"}, "", false, false},
		{[]string{label}, "", true, true},
		{[]string{label, "restart: always"}, "ignore", true, false},
		{[]string{label, `restart: "no"`}, "", false, false},
		{nil, RestartUnhealthy, true, true},
	} {
		in := input(t, web(c.lines...))
		in.Overrides = map[string]Override{"web": {OnUnhealthy: c.onUnhealthy}}
		s := load(t, in).Services[0]
		restarts := s.App.Lifecycle.Restart == nil || *s.App.Lifecycle.Restart
		if restarts != c.restarts || s.Heals != c.heals {
			t.Errorf("%q with %q: restarts %t, heals %t", c.lines, c.onUnhealthy, restarts, s.Heals)
		}
	}
}

func TestAWishForRestartsThatTheFileForbidsIsNotDroppedSilently(t *testing.T) {
	in := input(t, web(`restart: "no"`, `labels: {autoheal: "true"}`))
	if said := notes(load(t, in)); !strings.Contains(said, "autoheal") {
		t.Errorf("the notes are %s", said)
	}

	in.Overrides = map[string]Override{"web": {OnUnhealthy: RestartUnhealthy}}
	if _, err := Load(t.Context(), in); err == nil || !strings.Contains(err.Error(), "Remove one of the two") {
		t.Errorf("got %v", err)
	}
}
