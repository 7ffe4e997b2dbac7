package renderer

import (
	"context"
	"strings"
	"testing"
)

func TestUpstreamsAreCheckedByTheType(t *testing.T) {
	free := Type{Name: "lb", Upstreams: []UpstreamSpec{{Description: "any"}}}
	for name, c := range map[string]struct {
		kind      Type
		upstreams map[string]Upstream
		want      string // "" for a valid App
	}{
		"as declared":          {proxyKind, map[string]Upstream{"db": {App: "pg"}}, ""},
		"required":             {proxyKind, nil, `upstreams: Missing upstream: Apps of type proxy need the upstream "db": the database.`},
		"misspelt":             {proxyKind, map[string]Upstream{"db": {App: "pg"}, "dbs": {App: "pg"}}, `upstreams.dbs: Unknown upstream: Apps of type proxy have no upstream "dbs". Did you mean "db"?`},
		"any, by name":         {Type{Name: "generic-stateful"}, map[string]Upstream{"db": {App: "pg"}}, ""},
		"free name":            {free, map[string]Upstream{"my_db-1": {App: "pg"}}, ""},
		"free name with blank": {free, map[string]Upstream{"my db": {App: "pg"}}, `upstreams.my db: Invalid upstream name: "my db" is not a valid name`},
		"itself":               {free, map[string]Upstream{"me": {App: "lb"}}, `upstreams.me: App is its own upstream: The upstream me refers to the App "lb" itself.`},
		"invalid App name":     {free, map[string]Upstream{"db": {App: "Pg"}}, `upstreams.db: Invalid App: The upstream db is not a valid App: "Pg" is not a valid name`},
	} {
		t.Run(name, func(t *testing.T) {
			problems := CheckUpstreams(c.kind, App{AppSpec: AppSpec{Name: "lb", Upstreams: c.upstreams}})
			if c.want == "" && len(problems) > 0 || c.want != "" && (len(problems) != 1 || !strings.HasPrefix(problems[0].Error(), c.want)) {
				t.Errorf("problems are %v, want %s", problems, c.want)
			}
		})
	}
}

func TestTakesReportsWrongType(t *testing.T) {
	spec, _ := proxyKind.Upstream("db")
	if err := spec.Takes("mysql"); err == nil || err.Error() != "its type is mysql, not postgres" {
		t.Error(err)
	}
	if err := spec.Takes("postgres"); err != nil {
		t.Error(err)
	}
	if err := (UpstreamSpec{}).Takes("anything"); err != nil {
		t.Error(err)
	}
}

// reloading adds support for reloads to the test type plain.
type reloading struct{ plain }

func (reloading) Reload(context.Context, Machine, App, string, Spec) error { return nil }

func TestRegistryRejectsInvalidTypesWithUpstreams(t *testing.T) {
	named := []UpstreamSpec{{Name: "db"}}
	secret := []Param{{Name: "auth", Kind: Object, Fields: []Param{{Name: "password", Kind: String, Secret: true}}}}
	for want, r := range map[string]Renderer{
		"does not support reloads":     plain{kind: Type{Name: "a", Upstreams: named}},
		"declare its secret parameter": reloading{plain{kind: Type{Name: "a", Upstreams: named, Params: secret}}},
		"":                             reloading{plain{kind: Type{Name: "a", Upstreams: named}}},
	} {
		if _, err := NewRegistry(r); want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
