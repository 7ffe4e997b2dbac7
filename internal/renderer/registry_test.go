package renderer

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// plain is a configurable App type.
type plain struct {
	NoopPromote
	kind    Type
	inPlace []File
	invalid error
}

func (p plain) Type() Type { return p.kind }
func (p plain) Desired(a App, id app.Identity) (Spec, error) {
	spec := Base(a, id)
	return spec, spec.AddInPlaceFiles(p.inPlace...)
}
func (p plain) Healthy(context.Context, Prober, App, Target) error { return nil }
func (p plain) Validate(App) error                                 { return p.invalid }

func TestRegistrySuggestsClosestType(t *testing.T) {
	r, err := NewRegistry(plain{kind: Type{Name: "nginx"}}, plain{kind: Type{Name: "haproxy"}})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"haproxy", "nginx"}, r.Types()); diff != "" {
		t.Error(diff)
	}
	if got, err := r.Get("nginx"); err != nil || got.Type().Name != "nginx" {
		t.Error(got, err)
	}
	for name, want := range map[string]string{
		"ngnix":    `unknown App type "ngnix". Did you mean "nginx"? Valid types: haproxy, nginx`,
		"HAProxy":  `unknown App type "HAProxy". Did you mean "haproxy"? Valid types: haproxy, nginx`,
		"postgres": `unknown App type "postgres". Valid types: haproxy, nginx`,
		"":         `unknown App type "". Valid types: haproxy, nginx`,
	} {
		if _, err := r.Get(name); !errors.Is(err, ErrUnknownType) || err.Error() != want {
			t.Errorf("Get(%q): %v, want %s", name, err, want)
		}
	}
}

func TestRegistryRejectsDuplicateNames(t *testing.T) {
	if _, err := NewRegistry(plain{kind: Type{Name: "a"}}, plain{kind: Type{Name: "a"}}); err == nil || !strings.Contains(err.Error(), "registered twice") {
		t.Error(err)
	}
	if _, err := NewRegistry(plain{}); err == nil {
		t.Error("a type without a name is registered")
	}
}

func TestCheckIncludesProblemsOfType(t *testing.T) {
	cases := map[string]struct {
		renderer Renderer
		app      App
		path     string
	}{
		"own rules":                {plain{kind: Type{Name: "x"}, invalid: errors.New("a and b exclude each other")}, App{}, "params"},
		"duplicate file":           {plain{kind: Type{Name: "x"}, inPlace: []File{{Path: "/a"}}}, App{AppSpec: AppSpec{Files: []File{{Path: "/a"}}}}, "params"},
		"does not support reloads": {plain{kind: Type{Name: "x"}, inPlace: []File{{Path: "/a"}}}, App{}, "type"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if problems := Check(c.renderer, c.app); len(problems) != 1 || problems[0].Path != c.path {
				t.Errorf("problems: %v, want one at %s", problems, c.path)
			}
		})
	}
	if problems := Check(plain{kind: Type{Name: "x"}}, App{}); problems != nil {
		t.Error(problems)
	}
}
