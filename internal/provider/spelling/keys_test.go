package spelling_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/spelling"
)

func nested(name string, nesting tfprotov6.SchemaObjectNestingMode, attributes ...*tfprotov6.SchemaAttribute) *tfprotov6.SchemaAttribute {
	return &tfprotov6.SchemaAttribute{Name: name, NestedType: &tfprotov6.SchemaObject{Nesting: nesting, Attributes: attributes}}
}

var (
	plain  = &tfprotov6.SchemaAttribute{Name: "ok"}
	single = nested("one", tfprotov6.SchemaObjectNestingModeSingle, plain)
	schema = []*tfprotov6.SchemaAttribute{
		plain, single, nested("map", tfprotov6.SchemaObjectNestingModeMap, plain, single), nested("list", tfprotov6.SchemaObjectNestingModeList, plain),
	}
)

func resource(name, arguments string) string {
	return fmt.Sprintf("resource \"stack\" \"x\" {\n  name = %s\n  %s\n  lifecycle {}\n}\n", name, arguments)
}

// found describes the unknown keys of the stack shop.
func found(t *testing.T, files map[string]string) string {
	t.Helper()
	folder := t.TempDir()
	for name, text := range files {
		path := filepath.Join(folder, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	var all []string
	for _, key := range spelling.Read(folder).UnknownKeys("stack", "shop", schema) {
		all = append(all, key.In+"."+key.Name)
	}
	return strings.Join(all, " ")
}

func TestUnknownKeysOfAnArgument(t *testing.T) {
	const locals = "locals {\n  shared = { bad = 1 }\n  loop = local.loop\n}\n"
	for argument, want := range map[string]string{
		`one = { ok = { any = 1 } }`:                            "",
		`ok = { any = 1 }`:                                      "",
		`one = { ok = 1, bad = 1, "worse" = 2, (var.key) = 3 }`: "one.bad one.worse",
		`map = { web = { bad = 1, one = { worse = 1 } } }`:      `map["web"].bad map["web"].one.worse`,
		`map = { for name in var.all : name => { bad = 1 } }`:   "map[…].bad",
		`list = concat([{ ok = 1 }, { bad = 1 }], var.more)`:    "list[1].bad",
		`one = var.on ? (merge(var.base, { bad = 1 })) : null`:  "one.bad",
		`one = lookup({ a = { ok = 1 } }, "a")`:                 "",
		`one = { a = { ok = 1 } }["a"]`:                         "",
		`one = { for key, value in { a = 1 } : "ok" => value }`: "",
		`one = merge([{ ok = 1 }]...)`:                          "",
		`one = local.shared`:                                    "one.bad",
		`map = { web = merge(local.shared, { worse = 1 }) }`:    `map["web"].bad map["web"].worse`,
		`one = local.shared.bad`:                                "",
		`one = local.loop`:                                      "",
	} {
		if got := found(t, map[string]string{"main.tf": resource(`"shop"`, argument), "locals.tf": locals}); got != want {
			t.Errorf("%s: got %q, want %q", argument, got, want)
		}
	}
}

func TestTheNameTellsTheBlock(t *testing.T) {
	const (
		bad, good = "one = { bad = 1 }", "one = { ok = 1 }"
		call      = `module "m" { source = "./m" }`
		manifest  = `{"Modules": [{"Key": "", "Dir": "."}, {"Key": "m", "Dir": "m"}]}`
		installed = ".terraform/modules/modules.json"
	)
	for name, one := range map[string]struct {
		files map[string]string
		want  string
	}{
		"another name":       {map[string]string{"a.tf": resource(`"shop"`, good) + resource(`"wiki"`, bad) + resource("var.name", bad)}, ""},
		"a computed name":    {map[string]string{"a.tf": resource("each.key", bad) + resource(`"wiki"`, good)}, "one.bad"},
		"two computed names": {map[string]string{"a.tf": resource("each.key", bad) + resource(`"${var.a}-b"`, good)}, "one.bad"},
		"a module":           {map[string]string{"a.tf": call, installed: manifest, "m/a.tf": resource("var.name", bad)}, "one.bad"},
		"a removed module":   {map[string]string{installed: manifest, "m/a.tf": resource(`"shop"`, bad)}, ""},
		"other files":        {map[string]string{"a.tf.old": resource(`"shop"`, bad), ".a.tf": resource(`"shop"`, bad), "b.tf": "resource {"}, ""},
		"OpenTofu":           {map[string]string{"a.tofu": resource(`"shop"`, bad)}, "one.bad"},
		"JSON":               {map[string]string{"a.tf.json": `{"resource": {"stack": {"x": {"name": "shop", "one": {"//": "", "bad": 1}}}}}`}, "one.bad"},
	} {
		if got := found(t, one.files); got != one.want {
			t.Errorf("%s: got %q, want %q", name, got, one.want)
		}
	}
}

func TestKeysAreFollowedIntoModules(t *testing.T) {
	for variable, want := range map[string]string{
		`variable "given" {}`:                                             "one.bad",
		`variable "given" { type = any }`:                                 "one.bad",
		`variable "given" { type = object({ ok = number, bad = bool }) }`: "",
		`variable "other" {}`:                                             "",
	} {
		got := found(t, map[string]string{
			"a.tf":                            "locals { shared = { bad = true } }\nmodule \"m\" { given = merge(local.shared, { ok = 1 }) }",
			".terraform/modules/modules.json": `{"Modules": [{"Key": "m", "Dir": "m"}]}`,
			"m/a.tf":                          variable + "\nlocals { shared = var.given }\n" + resource(`"shop"`, "one = local.shared"),
		})
		if got != want {
			t.Errorf("%s: got %q, want %q", variable, got, want)
		}
	}
}
