package cli

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry/registrytest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestBadInputGetsOneLine(t *testing.T) {
	empty := incustest.New().Transport()
	for line, want := range map[string]string{
		"stauts":                  "Did you mean this? status",
		"run shop web":            `project default has no stack, App or instance "shop". It has: none`,
		"restart":                 "usage: homelabops restart NAME",
		"restart shop":            `project default has no stack, App or instance "shop". It has: none`,
		"backup":                  "nothing in project default has the argument `backup`",
		"history shop:/a shop-g0": "usage: homelabops history",
		"status shop":             `project default has no stack, App or instance "shop". It has: none`,
		"logs":                    "usage: homelabops logs NAME",
		"logs -t shop":            "See `homelabops logs --help`",
		"logs --tail few shop":    "--tail takes a number",
		"exec shop":               "usage: homelabops exec",
		"exec shop web --":        "usage: homelabops exec",
		"cp a ./b:c":              "write one side as STACK/SERVICE:PATH",
		"cp shop:/a -":            "For a stream",
		"cp --backup latest a b":  "with --backup, write the source as",
	} {
		var out strings.Builder
		root := rootCommand(provider.Options{Transport: empty, Configuration: t.TempDir()})
		root.SetArgs(strings.Fields(line))
		root.SetErr(&out)

		code := execute(t.Context(), root)
		if got := out.String(); code != 1 || !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
			t.Errorf("%s ends with %d: %s", line, code, got)
		}
	}
}

func TestTheServerIsThatOfTheProviderBlock(t *testing.T) {
	t.Setenv("TF_VAR_b", "environment")
	t.Setenv("HOMELABOPS_ADDRESS", "")
	t.Setenv("HOMELABOPS_PROJECT", "home")
	const rest = `
variable "a" { default = "default" }
variable "b" {}
locals { both = "${var.a} ${var.b}" }
provider "incus" { remote = "other" }
provider "homelabops" {
  alias  = "other"
  remote = "other"
}
`
	for _, c := range []struct{ argument, flag, want string }{
		{`remote = local.both`, "", `{"remote":"file environment"}`},
		{`remote = "half`, "", "could not read main.tf"},
		{`remote = ` + strings.Repeat("[", 1e6), "", "too deeply nested"},
		{`remote = ` + strings.Repeat("!", 1e6), "", "too deeply nested"},
		{`remote = "` + strings.Repeat("a", 9e6) + `"`, "", "too large"},
		{`address = module.a.b`, "nas", `{"remote":"nas"}`},
		{`address = "https://${module.a.b}"`, "", "Set HOMELABOPS_ADDRESS"},
		{`project = incus_project.a.name`, "", `{"project":null}`},
		{`image_remotes = { a = { server = "b", password = data.c.d } }`, "", `{"password":null,"server":"b"}`},
	} {
		folder := t.TempDir()
		for name, text := range map[string]string{"main.tf": `provider "homelabops" { ` + c.argument + " }" + rest, "my.auto.tfvars": `a = "file"`} {
			if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		s := serverOptions{options: provider.Options{Configuration: folder}, remote: c.flag}
		if got, err := s.providerConfig(); !strings.Contains(fmt.Sprint(string(got), err), c.want) {
			t.Errorf("%.60s: got %.99s (%v), want %s", c.argument, got, err, c.want)
		}
	}
}

func TestNewerVersionsAreClassifiedAsInAPlan(t *testing.T) {
	created := func(tag string) time.Time {
		month, isKnown := map[string]string{"4.6.2": "2026-06", "5.0.0": "2026-01", "14.3.9": "2021-01", "20.04.1": "2021-05"}[tag]
		if !isKnown {
			return time.Time{}
		}
		at, _ := time.Parse("2006-01", month)
		return at
	}

	for _, c := range []struct {
		rules               versionRules
		present, tags, want string
	}{
		{versionRules{}, "1.2.3", "1.2.2 1.2.10 1.2.9 1.3.0 2.0.0 3.0.0-rc1 4 5.0.0-alpine 2021.11.28 latest", "1.2.10 patch, 1.3.0 minor, 2.0.0 major"},
		{versionRules{}, "4.6.2", "4.6.3 5.0.0 14.3.9 20.04.0 20.04.1", "4.6.3 patch, 5.0.0 major"},
		{versionRules{}, "4.6.2", "20.04.1 21.0.0", "21.0.0 major"},
		{versionRules{}, "v1.0-ls9", "v1.0-ls8 v1.0-ls10", "v1.0-ls10 patch"},
		{versionRules{databasePolicy: version.MariaDB}, "11.4.2", "11.4.5 11.8.1", "11.4.5 patch, 11.8.1 major needs an upgrade of the data"},
		{versionRules{typePolicy: version.Etcd}, "v3.4.30", "v3.5.26 v3.6.5", "v3.5.26 minor, v3.6.5 minor refused"},
	} {
		var got []string
		for _, u := range c.rules.updatesAmong(c.present, strings.Fields(c.tags), created) {
			note, _, _ := strings.Cut(u.Note, ":")
			got = append(got, oneLine(fmt.Sprintln(u.Available, u.Change, note)))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %s", c.present, got, c.want)
		}
	}
}

func TestARegistryAtItsLimitIsLeftAlone(t *testing.T) {
	var limited registrytest.Registry
	limited.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	s := serverOptions{options: provider.Options{Transport: incustest.New().Transport(), Registries: &limited, Configuration: t.TempDir()}}
	on, err := s.connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	var all replicas
	for _, name := range []string{"a", "b"} {
		given := tfsdk.Config{Schema: schema.Schema{Attributes: map[string]schema.Attribute{"image": schema.StringAttribute{Required: true}}}}
		values := map[string]tftypes.Value{"image": tftypes.NewValue(tftypes.String, "registry.example.net/"+name+":1.0")}
		given.Raw = tftypes.NewValue(given.Schema.Type().TerraformType(t.Context()), values)
		config := map[string]string{"image.type": "oci", app.KeyArguments: argument.Pack(given)}
		all = append(all, replica{Instance: &inventory.Instance{Tags: app.Tags{App: name, Type: "generic-stateless"}, Config: config}})
	}

	found := on.findUpdates(t.Context(), all)
	if len(found) != 2 || !strings.Contains(found[1].Error, "rate limit") || len(limited.Requests()) != 1 {
		t.Errorf("got %+v after the requests %q", found, limited.Requests())
	}
}

func TestWhereTheCommandOfExecBegins(t *testing.T) {
	for line, want := range map[string]string{
		"shop web -- ls -l":         "[shop web] [ls -l] ",
		"shop web -u root -- id":    "[shop web] [id] root",
		"shop -u root web -- id":    "[shop web] [id] root",
		"shop db psql -u postgres":  "[shop] [db psql -u postgres] ",
		"shop db ls -u x -- /a":     "[shop] [db ls -u x -- /a] ",
		"front grep -q -- -pattern": "[front] [grep -q -- -pattern] ",
	} {
		cmd := execCommand(&serverOptions{})
		target, command, err := splitAtDash(cmd, strings.Fields(line))
		if got := fmt.Sprint(target, command, " ", cmd.Flag("user").Value); got != want || err != nil {
			t.Errorf("%s: got %q (%v)", line, got, err)
		}
	}
}

func TestWhyABuildIsHeld(t *testing.T) {
	now := time.Date(2027, 1, 3, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		what, next string
		edit       func(*movedTag)
		want       string
	}{
		{"a patch", "1.0.1", func(*movedTag) {}, ""},
		{"a failed one", "1.0.1", func(m *movedTag) { m.lastUpdate.Digest = "new" }, "held: this build was rolled back"},
		{"after a failed one", "1.0.2", func(m *movedTag) { m.lastUpdate.Digest = "other" }, ""},
		{"a young one", "1.0.1", func(m *movedTag) { m.minAge = 2 * time.Hour }, "waits for min_age, at least until 2027-01-03 12:55 UTC"},
		{"one that is old enough", "1.0.1", func(m *movedTag) { m.minAge = time.Minute }, ""},
		{"a major version", "2.0.0", func(*movedTag) {}, "held: this is another major version than 1.0.0, and may convert the data"},
		{"with consent", "2.0.0", func(m *movedTag) { m.versionArgument = "2" }, ""},
		{"without data", "2.0.0", func(m *movedTag) { m.hasData = false }, ""},
		{"of a tag that is not followed", "2.0.0", func(m *movedTag) { m.followsTag = false }, ""},
	} {
		m := movedTag{followSettings: followSettings{followsTag: true}, hasData: true, running: follow.Build{Version: "1.0.0"}}
		m.latest = follow.Build{Version: c.next, Digest: "new", Created: now.Add(-time.Hour)}
		c.edit(&m)
		if got := m.whyHeld(now); (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q", c.what, got)
		}
	}
}
