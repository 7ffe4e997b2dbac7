package plan

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestPlanOfAMajorUpgrade(t *testing.T) {
	// interrupt stops both instances, and adds the new instance of replica 0.
	interrupt := func(phase app.Phase) func(inventory.App) {
		return func(a inventory.App) {
			writer, standby, next := a.Replicas["0"].Active, a.Replicas["1"].Active, webInstance("web-0-g1", "0", 1, phase, "web/17.6", "no clients")
			writer.Tags.Upgrade, standby.Tags.Upgrade, next.Tags.Upgrade = app.OldWriter, app.OldStandby, app.NewWriter
			writer.State, standby.State = inventory.Stopped, inventory.Stopped
			a.Replicas["0"] = inventory.Arrange([]*inventory.Instance{writer, next})
		}
	}
	offline := func(a inventory.App) { interrupt(app.Candidate)(a); a.Replicas["0"].Offline = "node m1 is offline" }
	for name, tc := range map[string]struct {
		to       string
		replicas int
		change   func(inventory.App)
		strategy Strategy
		says     string
	}{
		"healthy cluster": {"17.6", 2, nil, MajorUpgrade, "stop the standbys of the old primary"},
		"more replicas":   {"17.6", 3, nil, Refused, `would create replica "2"`},
		"fewer replicas":  {"17.6", 1, nil, Refused, `would remove replica "1"`},
		"stopped instance": {
			"17.6", 2, func(a inventory.App) { a.Replicas["1"].Active.State = inventory.Stopped }, Refused, "web-1-g0 is not running",
		},
		"interrupted":               {"17.6", 2, interrupt(app.Candidate), MajorUpgrade, "rehearse"},
		"interrupted, old version":  {"15.18", 2, interrupt(app.Candidate), InPlace, "delete web-0-g1"},
		"interrupted, node offline": {"15.18", 2, offline, Refused, "offline"},
		"only standbys are left":    {"15.18", 2, func(a inventory.App) { interrupt(app.Active)(a); delete(a.Replicas, "0") }, Refused, "may lack the latest data"},
		"promoted":                  {"17.6", 2, interrupt(app.Active), MajorUpgrade, "replace web-1-g0 with web-1-g1"},
		"promoted, old version":     {"15.18", 2, interrupt(app.Active), Refused, "may already have written to web-0-g1"},
		"promoted, next version":    {"18.1", 2, interrupt(app.Active), Refused, "upgrade to version 17.6 is unfinished"},
	} {
		seen := inventory.App{Replicas: map[string]*inventory.Replica{}}
		for _, key := range []string{"0", "1"} {
			seen.Replicas[key] = &inventory.Replica{Active: webInstance("web-"+key+"-g0", key, 0, app.Active, "web/15.18", "1GiB")}
		}
		if tc.change != nil {
			tc.change(seen)
		}
		want, rendered := desiredWeb(tc.replicas, "web/"+tc.to, "1GiB")
		want.App.Type, want.Rollout.AllowDowntime = "postgres", true
		p := Decide(postgresType, want, seen, rendered)
		if said := p.Reason + strings.Join(p.Describe(), "; "); p.Strategy != tc.strategy || !strings.Contains(said, tc.says) {
			t.Errorf("%s: got %s (%s), want %s with %q", name, p.Strategy, said, tc.strategy, tc.says)
		}
	}
}

func TestPlanAfterAPartialUpgrade(t *testing.T) {
	for _, tc := range []struct {
		appType, old, upgraded string
		back                   Strategy
	}{
		{"galera", "10.11.18", "11.4.5", Refused},
		{"galera", "10.11.18", "10.11.19", Quorum},
		{"k8s-control-plane", "1.33.4", "1.34.3", Refused},
		{"etcd", "3.4.23", "3.5.16", Quorum},
	} {
		seen := inventory.App{Replicas: map[string]*inventory.Replica{}}
		for key, v := range map[string]string{"0": tc.upgraded, "1": tc.upgraded, "2": tc.old} {
			seen.Replicas[key] = &inventory.Replica{Active: webInstance("web-"+key+"-g0", key, 0, app.Active, "web/"+v, "1GiB")}
		}
		for to, strategy := range map[string]Strategy{tc.old: tc.back, tc.upgraded: Quorum} {
			want, rendered := desiredWeb(3, "web/"+to, "1GiB")
			want.App.Type = tc.appType
			if p := Decide(fakeType{tc.appType, app.QuorumMember}, want, seen, rendered); p.Strategy != strategy {
				t.Errorf("%s to %s: got %s (%s), want %s", tc.appType, to, p.Strategy, p.Reason, strategy)
			}
		}
	}
}

func TestWhatAnUnfinishedUpgradeRefuses(t *testing.T) {
	as := func(role app.UpgradeRole, phase app.Phase) *inventory.Instance {
		return &inventory.Instance{Tags: app.Tags{Upgrade: role, Phase: phase, Version: "17.6"}}
	}
	promoted, old := as(app.NewWriter, app.Active), as(app.OldWriter, app.Active)
	helper := as(app.Helper, app.Candidate)
	type instances = []*inventory.Instance
	for _, c := range []struct {
		what      string
		instances instances
		task      Task
		to        string
		refused   bool
	}{
		{"an offline node without an upgrade", nil, Task{Action: Skip}, "17.6", false},
		{"the upgraded primary is removed", instances{promoted}, Task{Action: Remove, Current: promoted}, "17.6", true},
		{"another replica is removed", instances{promoted}, Task{Action: Remove, Current: old}, "17.6", false},
		{"only the helper is left", instances{helper}, Task{Action: Create}, "17.6", true},
		{"the old primary is left too", instances{helper, old}, Task{Action: Create}, "17.6", false},
		{"nothing is created", instances{helper}, Task{Action: Leave}, "17.6", false},
		{"the old version is created", instances{helper}, Task{Action: Create}, "15.18", false},
	} {
		p := Plan{Versions: version.PostgreSQL, To: c.to, Tasks: []Task{c.task}}
		p.checkUpgrade(inventory.App{Replicas: map[string]*inventory.Replica{"0": {Retired: c.instances}}}, DesiredState{})
		if (p.Strategy == Refused) != c.refused {
			t.Errorf("%s: got %s (%s)", c.what, p.Strategy, p.Reason)
		}
	}
}

func TestWhatAMajorUpgradeCantDoAtOnce(t *testing.T) {
	const unfinished, moves = "is unfinished", "can't move a replica"
	other := &inventory.Instance{}
	for _, c := range []struct {
		what  string
		class app.Class
		task  Task
		want  string
	}{
		{"a single server", app.ExclusiveHolder, Task{}, ""},
		{"a cluster without allow_downtime", app.Asymmetric, Task{}, "stops all replicas"},
		{"a candidate", app.ExclusiveHolder, Task{Candidate: other}, unfinished},
		{"a leftover", app.ExclusiveHolder, Task{Discard: []*inventory.Instance{other}}, unfinished},
		{"another pool", app.ExclusiveHolder, Task{Data: []DataMove{{}}}, moves},
		{"a drained node", app.ExclusiveHolder, Task{Leaves: true}, moves},
		{"another node", app.ExclusiveHolder, Task{Replica: app.Replica{Node: "m2"}}, moves},
	} {
		c.task.Action, c.task.Current = Replace, &inventory.Instance{State: inventory.Running, Node: "m1"}
		seen := inventory.App{Nodes: map[string]app.NodeStatus{"m1": app.NodeOnline}}
		got := Plan{Class: c.class, Tasks: []Task{c.task}}.upgradeRefusal(seen, DesiredState{})
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}
