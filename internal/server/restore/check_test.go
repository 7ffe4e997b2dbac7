package restore

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// isOnly reports whether there is exactly one problem and it contains the text. If the text is empty, there must be no problem.
func isOnly(found []inventory.Problem, text string) bool {
	if text == "" {
		return len(found) == 0
	}
	return len(found) == 1 && strings.Contains(found[0].Err.Error(), text)
}

func TestWhichChangeCanTakeOrUseARestorePoint(t *testing.T) {
	const back = "web-g0"
	tasks := func(action plan.Action) []plan.Task {
		return []plan.Task{{Action: action, Reasons: []string{"a reason"}}}
	}
	for _, c := range []struct {
		what  string
		plan  plan.Plan
		stack string
		want  string
	}{
		{"an update", plan.Plan{Joint: true, Tasks: tasks(plan.Replace)}, "", ""},
		{"a return", plan.Plan{Joint: true, RestorePoint: back, Tasks: tasks(plan.Replace)}, "", ""},
		{"a return of a service", plan.Plan{RestorePoint: back}, "shop", ""},
		{"a cluster", plan.Plan{Class: app.QuorumMember}, "", "form a cluster"},
		{"a cluster that is formed", plan.Plan{Class: app.QuorumMember, Forming: true}, "", ""},
		{"the same in a stack", plan.Plan{Class: app.QuorumMember, Forming: true}, "shop", "form a cluster"},
		{"a return of a new cluster", plan.Plan{Class: app.QuorumMember, Forming: true, RestorePoint: back}, "", "set backup.restore instead"},
		{"a major upgrade", plan.Plan{Strategy: plan.MajorUpgrade}, "", "a major upgrade"},
		{"an update with an offline node", plan.Plan{Joint: true, Tasks: tasks(plan.Skip)}, "", "all replicas must stop"},
		{"a return with an offline node", plan.Plan{RestorePoint: back, Tasks: tasks(plan.Skip)}, "", "all replicas must stop"},
		{"no update with an offline node", plan.Plan{Tasks: tasks(plan.Skip)}, "", ""},
		{"a return of a new App", plan.Plan{RestorePoint: back, Tasks: tasks(plan.Create)}, "", "needs an existing instance"},
		{"a return without data", plan.Plan{RestorePoint: back, Tasks: tasks(plan.Replace)}, "", "has no restore points"},
	} {
		change := PlannedApp{Plan: c.plan}
		change.Plan.Class = max(c.plan.Class, app.Stateless)
		change.Want.App.Owner = c.stack
		if found := change.strategyProblems(); !isOnly(found, c.want) {
			t.Errorf("%s: got %v, want %q", c.what, found, c.want)
		}
	}
}

func TestWhichVersionsCanUseTheDataOfARestorePoint(t *testing.T) {
	types, err := renderer.NewRegistry(postgres.Renderer{})
	if err != nil {
		t.Fatal(err)
	}
	db := func(version string) *inventory.Instance {
		return &inventory.Instance{Tags: app.Tags{Type: "postgres", Version: version}}
	}
	web, db15 := App{Name: "web", Image: "web:1", Version: "17.1"}, App{Name: "db", Version: "15.1"}

	for _, c := range []struct {
		what     string
		then     []App
		upstream *inventory.Instance
		want     string
	}{
		{"the same versions", []App{web, db15}, db("15.2"), ""},
		{"before its own major upgrade", []App{{Name: "web", Image: "web:1", Version: "15.1"}}, nil, "before the major upgrade"},
		{"another image", []App{{Name: "web", Image: "web:0"}}, nil, `Set image = "web:0"`},
		{"another version of an unknown image", []App{{Name: "web", Version: "17.0"}}, nil, "Set image to that version"},
		{"an unknown version", []App{{Name: "web"}}, nil, ""},
		{"an upstream that was upgraded since", []App{web, db15}, db("17.1"), "can't open"},
		{"an upstream that is older now", []App{web, db15}, db("14.1"), "can't open"},
		{"an upstream without an instance", []App{web, db15}, nil, ""},
	} {
		change := PlannedApp{Plan: plan.Plan{Versions: version.PostgreSQL, From: "17.1"}}
		change.Want.App.AppSpec = renderer.AppSpec{Name: "web", Image: "web:1", Version: "17.1"}
		upstream := inventory.App{Name: "db", Replicas: map[string]*inventory.Replica{"0": {Active: c.upstream}}}

		found := (&Store{Types: types}).versionProblems(change, Point{Apps: c.then}, []inventory.App{upstream})
		if !isOnly(found, c.want) {
			t.Errorf("%s: got %v, want %q", c.what, found, c.want)
		}
	}

	change := PlannedApp{Plan: plan.Plan{Versions: version.PostgreSQL, From: "17.1"}}
	change.Want.App.AppSpec = renderer.AppSpec{Name: "db", Version: "15.1"}
	if found := (&Store{}).versionProblems(change, Point{Reason: Backup, Apps: []App{db15}}, nil); len(found) > 0 {
		t.Errorf("a backup from before its own major upgrade: got %v", found)
	}
}

func TestWhichVolumesCanReturn(t *testing.T) {
	target := incomplete(point("web-g0", Update, "a"))
	target.Apps = []App{{Name: "db"}}
	for _, c := range []struct {
		volume Volume
		moves  []plan.DataMove
		want   string
	}{
		{Volume{App: "web", Name: "a"}, nil, ""},
		{Volume{App: "web", Name: "a"}, []plan.DataMove{{Volume: "a"}}, "Apply these changes separately"},
		{Volume{App: "web", Name: "lost"}, nil, "is incomplete"},
		{Volume{App: "web", Name: "new"}, nil, "lacks volume new"},
		{Volume{App: "db", Name: "new"}, nil, "lacks volume new"},
		{Volume{App: "cache", Name: "new"}, nil, "lacks the data of upstream"},
	} {
		change := PlannedApp{Plan: plan.Plan{Tasks: []plan.Task{{Data: c.moves}}}}
		change.Want.App.Name = "web"
		if found := target.volumeProblems(change, []Volume{c.volume}); !isOnly(found, c.want) {
			t.Errorf("%+v: got %v, want %q", c.volume, found, c.want)
		}
	}
}

func TestWhichReturnIsRefused(t *testing.T) {
	const backupID, returns = "backup.0a1b2c3d", "the data of web returns to"
	own, external := Volume{App: "web", Name: "a", Pool: "zfs"}, Volume{App: "web", Name: "photos", isExternal: true}
	existing := func(pool string) Volume { return Volume{App: "web", Name: "a", Pool: pool, IsUnmanaged: true} }

	for _, c := range []struct {
		what, target, backup, image string
		volumes                     []Volume
		want                        string
	}{
		{what: "its own volume", target: "web-g0", volumes: []Volume{own}, want: returns},
		{what: "no volumes", target: "web-g0", backup: "nas", want: returns},
		{what: "a name that doesn't exist", target: "web-g7", backup: "nas", want: "does not exist"},
		{what: "a backup", target: backupID, backup: "nas"},
		{what: "a backup that is downloaded", target: "backup.11111111", backup: "nas", want: returns},
		{what: "a backup without a repository", target: backupID, want: "does not exist"},
		{what: "another image", target: "web-g0", image: "web:0", want: "Set image"},
		{what: "a later volume", target: "web-g0", volumes: []Volume{{App: "web", Name: "new"}}, want: "lacks volume new"},
		{what: "an external volume", target: "web-g0", volumes: []Volume{external}, want: "only the version returns"},
		{what: "both kinds", target: "web-g0", volumes: []Volume{own, external}, want: "undo this. The volume photos is not part"},
		{what: "a volume of an upstream", target: "web-g0", volumes: []Volume{{App: "db", Name: "a", Pool: "zfs"}}, want: "the data of db, web returns"},
		{what: "an existing volume", target: "web-g0", volumes: []Volume{existing("btrfs")}, want: returns},
		{what: "an existing volume on ZFS", target: "web-g0", volumes: []Volume{existing("zfs")}, want: "never replaces the existing volume"},
	} {
		facts := returnFacts{volumes: c.volumes, pools: []fleet.Pool{{Name: "zfs", Driver: "zfs"}, {Name: "btrfs", Driver: "btrfs"}}}
		for _, name := range []string{"web-g0", "backup.11111111"} {
			p := point(name, Update, "a")
			p.Apps = []App{{Name: "web", Image: c.image}}
			if len(c.volumes) > 0 && c.volumes[0].Name == "a" {
				p.Volumes[0], p.snapshots[0].Volume = c.volumes[0], c.volumes[0]
			}
			facts.points = append(facts.points, p)
		}

		change := PlannedApp{Plan: plan.Plan{RestorePoint: c.target}}
		change.Want.App.AppSpec = renderer.AppSpec{Name: "web", Image: "web:1"}
		change.Want.App.Backup.To = c.backup
		if found := (&Store{}).returnProblems(change, facts); !isOnly(found, c.want) {
			t.Errorf("%s: got %v, want %q", c.what, found, c.want)
		}
	}
}
