package stack

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

const shop = `services:
  db: {image: "example/db:1", volumes: [db:/data]}
  web: {image: "example/web:1", depends_on: [db], environment: {MODE: a}}
  clock: {image: "example/clock:1", environment: {ZONE: a}}
volumes: {db: }
`

func draftOf(t *testing.T, text string, changes ...func(*Arguments)) *Draft {
	t.Helper()
	return draftAfter(t, PrivateState{}, text, changes...)
}

// draftAfter is draftOf for a stack that an earlier release may have created.
func draftAfter(t *testing.T, known PrivateState, text string, changes ...func(*Arguments)) *Draft {
	t.Helper()
	root := t.TempDir()
	if err := os.WriteFile(filepath.Join(root, "compose.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a := Arguments{
		Input:   compose.Input{Name: "shop", Root: root, Files: []string{filepath.Join(root, "compose.yaml")}},
		Network: network.Network{Project: "default", Owner: "shop"}, Profiles: []string{"default"}, Policy: plan.Policy{AllowDowntime: true},
	}
	for _, change := range changes {
		if change != nil {
			change(&a)
		}
	}

	d, err := Load(t.Context(), a, known.Services)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// applied returns what a refresh would find after the creation of a stack.
func applied(d *Draft) PrivateState { return foundAfter(d.Plan(nil, PrivateState{})) }

func foundAfter(c Change) PrivateState {
	known := PrivateState{Services: Services{}}
	for order, s := range c.Services {
		a := s.Want.App
		seen := inventory.App{Name: a.Name, Type: a.Type, Replicas: map[string]*inventory.Replica{}}
		for _, task := range s.Plan.Tasks {
			key := task.Replica.Key
			rendered := s.Plan.Rendered[key]
			tags := app.Tags{App: a.Name, Type: a.Type, Replica: key, Version: a.Version, Spec: rendered.Cold, InPlace: rendered.InPlace, Phase: app.Active}
			seen.Replicas[key] = &inventory.Replica{Active: &inventory.Instance{Name: task.Instance, State: inventory.Running, Tags: tags}}
		}
		known.Services[a.Name] = &Service{summary: c.newRecord(*s.compose, order, compose.Image{}, s.Want.DesiredState).Summary, Observed: seen}
	}
	return known
}

func TestHowThePlanDescribesAnEdit(t *testing.T) {
	for _, c := range []struct {
		what, from, to string
		strategy       plan.StackStrategy
		services       map[string]string
	}{
		{"no edit changes nothing", "", "", "in-place", map[string]string{}},
		{"a limit changes in place", "{ZONE: a}", "{ZONE: a}, mem_limit: 64m", "in-place", map[string]string{"clock": "update in place: mem_limit"}},
		{"a service without data is replaced alone", "ZONE: a", "ZONE: b", "replace", map[string]string{"clock": "replace: environment.ZONE"}},
		{"one that reaches data stops all", "MODE: a", "MODE: b", "recreate",
			map[string]string{"web": "replace: environment.MODE", "db": "restart", "clock": "restart"}},
		{"so does a new image", "clock:1", "clock:2", "recreate", map[string]string{"clock": "replace 1 → 2: image", "db": "restart", "web": "restart"}},
		{"a removal stops no other", "  clock:", "  #", "in-place", map[string]string{"clock": "remove"}},
	} {
		change := draftOf(t, strings.Replace(shop, c.from, c.to, 1)).Plan(&Prior{Applied: true}, applied(draftOf(t, shop)))
		if change.Strategy.Kind != c.strategy || !maps.Equal(change.Descriptions(), c.services) {
			t.Errorf("%s: got %s with %q", c.what, change.Strategy.Kind, change.Descriptions())
		}
	}
}
