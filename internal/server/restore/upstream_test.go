package restore

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestWhoMayShareAnUpstreamThatARollbackRestores(t *testing.T) {
	// other is a running App that uses an upstream, and may own it.
	other := func(name, uses, restores string) []incus.Instance {
		return []incus.Instance{{Config: map[string]string{app.KeyApp: name, app.KeyUses: "up=" + uses, app.KeyRestores: restores}}}
	}
	const owns, uses = true, false
	type edit = func(*PlannedApp)
	isDeployed := func(c *PlannedApp) {
		c.Want.Prior.Config = new(plan.DesiredState)
		*c.Want.Prior.Config = c.Want.DesiredState
	}
	planned := func(name string, upstreams ...string) edit {
		return func(c *PlannedApp) { c.Want.Others.Uses = map[string][]string{name: upstreams} }
	}

	for _, c := range []struct {
		what    string
		owns    bool
		running []incus.Instance
		edit    edit
		want    string
	}{
		{"its only user", owns, other("blog", "cache", ""), nil, ""},
		{"its own instances", owns, other("web", "db", "db"), nil, ""},
		{"its own plan", owns, nil, planned("web", "db"), ""},
		{"an instance that is no App", owns, other("", "db", ""), nil, ""},
		{"a second user", owns, other("blog", "db", ""), nil, "refused: would lose data"},
		{"a second user in the same plan", owns, nil, planned("blog", "db"), "refused: would lose data"},
		{"a second user that leaves in it", owns, other("blog", "db", ""), planned("blog"), ""},
		{"a second user, while nothing is replaced", owns, other("blog", "db", ""), isDeployed, "warned: would lose data"},
		{"a second user at an update", owns, other("blog", "db", ""), func(c *PlannedApp) {
			isDeployed(c)
			c.Plan.Tasks = []plan.Task{{Action: plan.Replace}}
		}, "refused: would lose data"},
		{"a second user, and restore is new", owns, other("blog", "db", ""), func(c *PlannedApp) {
			c.Want.Prior.Config = &plan.DesiredState{}
		}, "refused: would lose data"},
		{"a second owner", owns, other("blog", "db", "db"), nil, "refused: would lose data"},

		{"a new user of another's upstream", uses, other("blog", "db", "db"), nil, "refused: would discard this App's data"},
		{"a deployed App as its new user", uses, other("blog", "db", "db"), func(c *PlannedApp) {
			c.Want.Prior.Config = &plan.DesiredState{}
		}, "refused: would discard this App's data"},
		{"the owner gives it up", uses, other("web", "db", "db"), nil, ""},
		{"an old user of it", uses, other("blog", "db", "db"), isDeployed, ""},
		{"two users without an owner", uses, other("blog", "db", ""), nil, ""},

		{"an owned App", uses, other("front", "web", "web"), nil, ""},
		{"an owned App that owns", owns, other("front", "web", "web"), nil, "refused: this App belongs to"},
		{"an owned App returns alone", uses, other("front", "web", "web"), func(c *PlannedApp) { c.Plan.RestorePoint = "web-g0" }, "refused: without it"},
	} {
		var change PlannedApp
		change.Want.App.AppSpec = renderer.AppSpec{
			Name: "web", Upstreams: map[string]renderer.Upstream{"db": {App: "db"}}, Restore: map[string]bool{"db": c.owns},
		}
		change.Observed.Project.Instances = c.running
		if c.edit != nil {
			c.edit(&change)
		}

		found := change.sharingProblems()
		verdict, text, _ := strings.Cut(c.want, ": ")
		if !isOnly(found, text) || (len(found) > 0 && (found[0].WarningTitle != "") != (verdict == "warned")) {
			t.Errorf("%s: got %v, want %q", c.what, found, c.want)
		}
	}
}

func TestWhichUpstreamARollbackCanRestore(t *testing.T) {
	type edit = func(*PlannedApp, *inventory.Replica)
	configured := func(spec renderer.AppSpec) edit {
		return func(c *PlannedApp, _ *inventory.Replica) {
			c.Want.Others.Upstreams = map[string]plan.DesiredState{"db": {App: renderer.App{AppSpec: spec}}}
		}
	}
	var (
		data      = []renderer.Volume{{Name: "data"}}
		planned   = func(c *PlannedApp, _ *inventory.Replica) { c.Want.Others.Versions = map[string]string{"db": "1"} }
		offline   = func(_ *PlannedApp, r *inventory.Replica) { r.Active.State = inventory.Unreachable }
		owner     = func(_ *PlannedApp, r *inventory.Replica) { r.Active.Config[app.KeyRestores] = "cache" }
		service   = func(_ *PlannedApp, r *inventory.Replica) { r.Active.Config[app.KeyStack] = "shop" }
		stateless = func(_ *PlannedApp, r *inventory.Replica) { r.Active.Mounts = nil }
		halted    = func(_ *PlannedApp, r *inventory.Replica) { r.Active.Halted = true }
		midway    = func(_ *PlannedApp, r *inventory.Replica) { r.Active.Suspended = true }
		missing   = func(_ *PlannedApp, r *inventory.Replica) { r.Active = nil }
	)

	for _, c := range []struct {
		what      string
		edits     []edit
		isCluster bool
		want      string
	}{
		{"one with a volume", nil, false, ""},
		{"one that this apply creates", []edit{missing, planned}, false, ""},
		{"one on an offline node", []edit{offline}, false, "is offline"},
		{"a cluster", nil, true, "form a cluster"},
		{"one that owns another", []edit{owner}, false, "such an upstream itself"},
		{"one that is going to", []edit{configured(renderer.AppSpec{Restore: map[string]bool{"cache": true}})}, false, "such an upstream itself"},
		{"one that no longer will", []edit{owner, configured(renderer.AppSpec{Volumes: data})}, false, ""},
		{"a service", []edit{service}, false, "only with its stack"},
		{"one without volumes", []edit{stateless}, false, "has no volumes"},
		{"a new one without volumes", []edit{missing, configured(renderer.AppSpec{})}, false, "has no volumes"},
		{"a stopped one", []edit{halted}, false, "running = false"},
		{"a stopped one that this apply changes", []edit{halted, planned}, false, ""},
		{"one in an update", []edit{midway}, false, "was interrupted"},
	} {
		var change PlannedApp
		replica := &inventory.Replica{Active: &inventory.Instance{Config: map[string]string{}, Mounts: map[string]inventory.Mount{"data": {}}}}
		for _, edit := range c.edits {
			edit(&change, replica)
		}

		got := change.whyNotRestorable(inventory.App{Name: "db", Replicas: map[string]*inventory.Replica{"0": replica}}, c.isCluster)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}
