package plan

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// desiredWeb returns the desired state of an App. A change of image replaces its instances, and a change of memory updates them in place.
func desiredWeb(replicas int, image, memory string) (Request, map[string]Rendered) {
	w := Request{DesiredState: DesiredState{
		App:      renderer.App{AppSpec: renderer.AppSpec{Name: "web", Type: "nginx", Image: image, Version: strings.TrimPrefix(image, "web/")}},
		Replicas: app.Replicas{Count: replicas},
		Rollout:  Policy{MinHealthyTime: 10 * time.Second, HealthyDeadline: 5 * time.Minute, SettleTime: 5 * time.Second},
	}}
	rendered := map[string]Rendered{}
	for _, m := range w.ReplicaList() {
		rendered[m.Key] = Rendered{Replica: m, Cold: "cold " + image, InPlace: "hot " + memory}
	}
	return w, rendered
}

func webInstance(name, key string, generation int, phase app.Phase, image, memory string) *inventory.Instance {
	return &inventory.Instance{Name: name, State: inventory.Running, Tags: app.Tags{
		App: "web", Type: "nginx", Replica: key, Generation: generation, Phase: phase,
		Spec: "cold " + image, InPlace: "hot " + memory, Version: strings.TrimPrefix(image, "web/"),
	}}
}

func TestPlanOfOneApp(t *testing.T) {
	stopped := func(i *inventory.Instance) *inventory.Instance { i.State = inventory.Stopped; return i }
	drifted := func(i *inventory.Instance) *inventory.Instance { i.Drift = []string{"limits.memory"}; return i }
	for name, tc := range map[string]struct {
		instances []*inventory.Instance
		replicas  int
		known     map[string]int
		actions   []Action
		results   []string // instance names afterwards, "" for removed
		discards  []string
		strategy  Strategy
		change    version.Change
		from      string // expected previous version; defaults to 1.0.0
	}{
		"no instances: created with generation 0": {
			replicas: 2, actions: []Action{Create, Create}, results: []string{"web-0-g0", "web-1-g0"}, strategy: BlueGreen, change: version.Same,
		},
		"a single replica has no ordinal in its name": {
			replicas: 1, actions: []Action{Create}, results: []string{"web-g0"}, strategy: BlueGreen, change: version.Same,
		},
		"no change": {
			instances: []*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.1.0", "1GiB")},
			replicas:  1, actions: []Action{Leave}, results: []string{"web-g3"}, strategy: None, change: version.Same,
		},
		"another image: next generation": {
			instances: []*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.0.0", "1GiB")},
			replicas:  1, actions: []Action{Replace}, results: []string{"web-g4"}, strategy: BlueGreen, change: version.Minor,
		},
		"other limits: updated in place": {
			instances: []*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.1.0", "2GiB")},
			replicas:  1, actions: []Action{Update}, results: []string{"web-g3"}, strategy: InPlace, change: version.Same,
		},
		"edited by hand: corrected in place": {
			instances: []*inventory.Instance{drifted(webInstance("web-g3", "0", 3, app.Active, "web/1.1.0", "1GiB"))},
			replicas:  1, actions: []Action{Update}, results: []string{"web-g3"}, strategy: InPlace, change: version.Same,
		},
		"stopped by hand: started": {
			instances: []*inventory.Instance{stopped(webInstance("web-g3", "0", 3, app.Active, "web/1.1.0", "1GiB"))},
			replicas:  1, actions: []Action{Start}, results: []string{"web-g3"}, strategy: InPlace, change: version.Same,
		},
		"deleted by hand: gets the generation after that in Terraform's state": {
			replicas: 1, known: map[string]int{"0": 3}, actions: []Action{Create}, results: []string{"web-g4"}, strategy: BlueGreen, change: version.Same,
		},
		"scaled out: the first replica keeps its short name": {
			instances: []*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.1.0", "1GiB")},
			replicas:  2, actions: []Action{Leave, Create}, results: []string{"web-g3", "web-1-g0"}, strategy: BlueGreen, change: version.Same,
		},
		"scaled in: the highest ordinal is removed": {
			instances: []*inventory.Instance{webInstance("web-0-g3", "0", 3, app.Active, "web/1.1.0", "1GiB"), webInstance("web-1-g0", "1", 0, app.Active, "web/1.1.0", "1GiB")},
			replicas:  1, actions: []Action{Leave, Remove}, results: []string{"web-0-g3", ""}, strategy: InPlace, change: version.Same,
		},
		"a valid candidate of an earlier run: used": {
			instances: []*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.0.0", "1GiB"), webInstance("web-g4", "0", 4, app.Candidate, "web/1.1.0", "1GiB")},
			replicas:  1, actions: []Action{Replace}, results: []string{"web-g4"}, strategy: BlueGreen, change: version.Minor,
		},
		"an outdated candidate of an earlier run: discarded, its generation is used again": {
			instances: []*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.0.0", "1GiB"), webInstance("web-g4", "0", 4, app.Candidate, "web/1.0.9", "1GiB")},
			replicas:  1, actions: []Action{Replace}, results: []string{"web-g4"}, discards: []string{"web-g4"}, strategy: BlueGreen, change: version.Minor,
		},
		"a candidate beside an unchanged instance: discarded": {
			instances: []*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.1.0", "1GiB"), webInstance("web-g4", "0", 4, app.Candidate, "web/1.2.0", "1GiB")},
			replicas:  1, actions: []Action{Leave}, results: []string{"web-g3"}, discards: []string{"web-g4"}, strategy: InPlace, change: version.Same,
		},
		"the old instance still exists after the promotion: discarded": {
			instances: []*inventory.Instance{stopped(webInstance("web-g3", "0", 3, app.Active, "web/1.0.0", "1GiB")), webInstance("web-g4", "0", 4, app.Active, "web/1.1.0", "1GiB")},
			replicas:  1, actions: []Action{Leave}, results: []string{"web-g4"}, discards: []string{"web-g3"}, strategy: InPlace, change: version.Same,
		},
		"one replica has an older version: the change starts from that version": {
			instances: []*inventory.Instance{webInstance("web-0-g4", "0", 4, app.Active, "web/1.1.0", "1GiB"), webInstance("web-1-g3", "1", 3, app.Active, "web/0.9.0", "1GiB")},
			replicas:  2, actions: []Action{Leave, Replace}, results: []string{"web-0-g4", "web-1-g4"}, strategy: BlueGreen, change: version.Major, from: "0.9.0",
		},
		"replicas with different versions: the most disruptive change counts": {
			instances: []*inventory.Instance{webInstance("web-0-g4", "0", 4, app.Active, "web/1.0.9", "1GiB"), webInstance("web-1-g3", "1", 3, app.Active, "web/1.1.9", "1GiB"), webInstance("web-2-g3", "2", 3, app.Active, "web/1.0.8", "1GiB")},
			replicas:  3, actions: []Action{Replace, Replace, Replace}, results: []string{"web-0-g5", "web-1-g4", "web-2-g4"}, strategy: BlueGreen, change: version.Downgrade, from: "1.1.9",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, rendered := desiredWeb(tc.replicas, "web/1.1.0", "1GiB")
			w.Prior = Prior{Generations: tc.known, Version: "1.0.0"}
			byReplica := map[string][]*inventory.Instance{}
			for _, i := range tc.instances {
				byReplica[i.Tags.Replica] = append(byReplica[i.Tags.Replica], i)
			}
			o := inventory.App{Name: "web", Replicas: map[string]*inventory.Replica{}}
			for key, instances := range byReplica {
				o.Replicas[key] = inventory.Arrange(instances)
			}
			p := Decide(fakeType{"nginx", app.Stateless}, w, o, rendered)
			var actions []Action
			var results, discards []string
			for _, m := range p.Tasks {
				actions = append(actions, m.Action)
				results = append(results, m.Instance)
				for _, d := range m.Discard {
					discards = append(discards, d.Name)
				}
			}
			if !slices.Equal(actions, tc.actions) || !slices.Equal(results, tc.results) || !slices.Equal(discards, tc.discards) {
				t.Errorf("got %v → %v, discarding %v; want %v → %v, discarding %v", actions, results, discards, tc.actions, tc.results, tc.discards)
			}
			if p.Strategy != tc.strategy || p.Change != tc.change {
				t.Errorf("got strategy %s for a %s change, want %s for %s", p.Strategy, p.Change, tc.strategy, tc.change)
			}
			if want := cmp.Or(tc.from, "1.0.0"); p.From != want || p.To != "1.1.0" {
				t.Errorf("the plan changes the version from %s to %s, want from %s to 1.1.0", p.From, p.To, want)
			}
			again := Decide(fakeType{"nginx", app.Stateless}, w, o, rendered)
			if !slices.Equal(again.Describe(), p.Describe()) {
				t.Errorf("the same input gave other steps: %v, then %v", p.Describe(), again.Describe())
			}
		})
	}
}

func TestDowntimeMustBeAllowedUnlessTheTypeIsExclusive(t *testing.T) {
	for name, tc := range map[string]struct {
		volumes  []renderer.Volume
		allowed  bool
		strategy Strategy
		reason   string
	}{
		"the type is exclusive": {nil, false, Recreate, ""},
		"a volume is exclusive": {[]renderer.Volume{{Name: "data", Path: "/data"}}, false, Refused,
			"this change would stop web-g3, because only one instance can use volume data (at /data). " +
				"To allow this, set rollout.allow_downtime = true. Reason for the update: image, version or configuration changed"},
		"a volume is exclusive, downtime is allowed": {[]renderer.Volume{{Name: "data", Path: "/data"}}, true, Recreate,
			"only one instance can use volume data (at /data)"},
	} {
		t.Run(name, func(t *testing.T) {
			w, rendered := desiredWeb(1, "web/1.1.0", "1GiB")
			w.Rollout.AllowDowntime = tc.allowed
			o := inventory.App{Name: "web", Replicas: map[string]*inventory.Replica{"0": inventory.Arrange([]*inventory.Instance{webInstance("web-g3", "0", 3, app.Active, "web/1.0.0", "1GiB")})}}
			kind := fakeType{"nginx", app.ExclusiveHolder}
			w.App.Volumes = tc.volumes
			if tc.volumes != nil {
				kind.class = app.Stateless
			}
			p := Decide(kind, w, o, rendered)
			if p.Strategy != tc.strategy || p.Reason != tc.reason || p.Downtime != "up to 5m" {
				t.Errorf("strategy %s, downtime %q, because %q; want %s because %q", p.Strategy, p.Downtime, p.Reason, tc.strategy, tc.reason)
			}
		})
	}
}
