package provider_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
)

// declares starts the provider again, in a folder whose configuration has this resource with one more argument.
func (r *testResource) declares(config values, argument string) {
	r.t.Helper()
	folder := r.t.TempDir()
	text := fmt.Sprintf("resource %q \"one\" {\n  name = %q\n  %s\n}\n", r.kind, config["name"], argument)
	r.must(os.WriteFile(filepath.Join(folder, "main.tf"), []byte(text), 0o644))
	r.serve(provider.Options{Version: "test", Transport: r.incus.Transport(), Registries: r.incus.Registry(), Clock: r.clock, Configuration: folder})
	r.configure(values{})
}

func TestAMisspeltKeyIsAWarning(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, one := range []struct {
		*testResource
		config            values // as Terraform sends it
		argument, warning string
	}{
		{s.testResource, s.config, "rollout = { rehearsal = true }", `rollout has no key "rehearsal"`},
		{s.testResource, with(s.config, "backup", values{"to": "default/b"}), `backup = { to = "default/b", drill = "30d" }`, "drill_every"},
		{s.testResource, with(s.config, "overrides", values{"web": values{}}), "overrides = { web = { stopped = true } }", `overrides["web"] has no key`},
		{s.testResource, with(s.config, "volumes", values{"db": values{}}), `volumes = { db = { import = "/a" } }`, "import_from"},
		{s.app(), web(), `endpoint = { ports = [{ listen = 80, targte = 8080 }] }`, `Did you mean "target"?`},
		{s.machine(), nas(probed), `health = { exec = { command = ["healthy"], usr = "a" } }`, `health.exec has no key "usr"`},
	} {
		one.declares(one.config, one.argument)
		warnsOf(t, one.validate(one.config), "Unknown key", "main.tf:3", one.warning)
	}
}

func TestAConfigurationWithAMisspeltKeyKeepsWorking(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.declares(s.config, `rollout = { min_healthy_time = "2s", rehearsal = true }`)
	warnsOf(t, s.validate(s.config), "Unknown key", `Did you mean "rehearse"?`)
	s.mustApply(s.config)
	s.mustBeSettled(s.config)
	s.mustApply(s.tag("1.1.0"))
	s.mustNot("destroy", s.destroy())
}
