package plan_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// fakeApp is a simulated App: its instances and Terraform's state. It executes plans step by step, so that a run can end between
// any two steps.
type fakeApp struct {
	kind      appKind
	nodes     []string // of the Incus cluster; nil for a standalone server
	offline   string   // the offline node; empty for none
	instances map[string]*inventory.Instance
	known     map[string]int // generation of each replica in Terraform's state
}

// appKind is an App class with a matching App type. Its versions cover different kinds of updates, such as minor and
// major updates and downgrades.
type appKind struct {
	class    app.Class
	typeName string
	versions []string
	held     []renderer.Volume // exclusive volumes, if the type itself isn't exclusive
}

// classedType is an App type that only has a class and a version policy.
type classedType struct {
	renderer.Renderer
	class app.Class
	name  string
}

func (c classedType) Type() renderer.Type {
	policies := map[string]*version.Policy{"postgres": version.PostgreSQL, "etcd": version.Etcd, "prometheus": version.Prometheus}
	return renderer.Type{Class: c.class, Versions: policies[c.name]}
}

var appKinds = []appKind{
	{app.Stateless, "nginx", []string{"1.0.0", "1.1.0", "2.0.0"}, nil},
	{app.ExclusiveHolder, "nginx", []string{"1.0.0", "1.1.0", "2.0.0"}, []renderer.Volume{{Name: "data", Path: "/data"}}},
	{app.LeaseGuarded, "agent", []string{"1.0.0", "1.0.1", "0.9.0"}, nil},
	{app.Asymmetric, "postgres", []string{"15.18", "15.20", "17.12"}, nil},
	{app.QuorumMember, "etcd", []string{"3.4.23", "3.5.16", "3.6.1"}, nil},
	{app.ExclusiveHolder, "prometheus", []string{"2.42.0", "2.53.3", "3.0.0"}, nil},
}

// TestPlansAreValidAndConverge plans and executes random changes of random Apps. Runs are killed, candidates fail, instances are
// changed by hand and nodes go offline. Afterwards, two runs without faults must reach the desired state.
func TestPlansAreValidAndConverge(t *testing.T) {
	sample.Check(t, 500, 100000, func(rt *rapid.T, count func(string)) {
		d := &fakeApp{kind: rapid.SampledFrom(appKinds).Draw(rt, "kind"), instances: map[string]*inventory.Instance{}, known: map[string]int{}}
		clustered := rapid.Bool().Draw(rt, "clustered")
		if clustered {
			d.nodes = []string{"m1", "m2", "m3"}
		}
		perNode := clustered && rapid.Bool().Draw(rt, "per node")
		for range rapid.IntRange(1, 6).Draw(rt, "rounds") {
			if clustered {
				d.offline = rapid.SampledFrom([]string{"", "", "m1", "m3"}).Draw(rt, "offline node")
			}
			d.edit(rt)
			desired := d.desired(rt, perNode)
			p := d.plan(rt, desired)
			if p.Strategy == plan.Refused {
				count("refused")
				continue
			}
			d.execute(p, desired, rapid.IntRange(0, 40).Draw(rt, "steps before the run is killed"), rapid.IntRange(0, 6).Draw(rt, "failing candidate"))
		}
		d.offline = ""
		desired := d.desired(rt, perNode)
		for range 2 { // the first run may only repair the result of an interrupted run
			p := d.plan(rt, desired)
			if p.Strategy == plan.Refused {
				return
			}
			d.execute(p, desired, 1000, 0)
		}
		if p := d.plan(rt, desired); !p.Empty() || p.Strategy != plan.None {
			rt.Fatalf("after two runs without faults, the plan is %s %q, want none", p.Strategy, p.Describe())
		}
		d.checkConverged(rt, desired)
	})
}

// desired generates a random desired state.
func (d *fakeApp) desired(rt *rapid.T, perNode bool) plan.Request {
	w := plan.Request{DesiredState: plan.DesiredState{
		App:     renderer.App{AppSpec: renderer.AppSpec{Name: "web", Type: d.kind.typeName, Version: rapid.SampledFrom(d.kind.versions).Draw(rt, "version")}},
		Rollout: plan.Policy{MinHealthyTime: time.Second, HealthyDeadline: time.Minute, AllowDowntime: rapid.Bool().Draw(rt, "allow_downtime")},
	}}
	w.Prior.Generations = maps.Clone(d.known)
	w.App.Image = d.kind.typeName + "/" + w.App.Version
	w.App.Description = rapid.SampledFrom([]string{"", "other"}).Draw(rt, "description")
	if perNode {
		w.Replicas = app.Replicas{PerNode: true}
		w.Nodes = rapid.SliceOfNDistinct(rapid.SampledFrom(d.nodes), 0, 3, rapid.ID[string]).Draw(rt, "nodes")
		return w
	}
	w.Replicas = app.Replicas{Count: rapid.IntRange(1, 5).Draw(rt, "replicas")}
	return w
}

// edit changes instances by hand, unless they are on the offline node.
func (d *fakeApp) edit(rt *rapid.T) {
	for _, name := range slices.Sorted(maps.Keys(d.instances)) {
		i := d.instances[name]
		if i.Node == d.offline && d.offline != "" {
			continue
		}
		switch rapid.SampledFrom([]string{"", "", "", "", "delete", "stop", "edit"}).Draw(rt, name) {
		case "delete":
			delete(d.instances, name)
		case "stop":
			i.State = inventory.Stopped
		case "edit":
			i.Drift = []string{"limits.memory"}
		}
	}
}

// observed returns a copy of the App's inventory, as a run reads it.
func (d *fakeApp) observed() inventory.App {
	replicas := map[string][]*inventory.Instance{}
	offline := map[string]string{}
	for _, i := range d.instances {
		seen := *i
		replicas[i.Tags.Replica] = append(replicas[i.Tags.Replica], &seen)
		if d.offline != "" && i.Node == d.offline {
			seen.State = inventory.Unreachable
			offline[i.Tags.Replica] = "node " + i.Node + " is offline"
		}
	}
	o := inventory.App{Name: "web", Replicas: map[string]*inventory.Replica{}}
	for key, all := range replicas {
		o.Replicas[key] = inventory.Arrange(all)
		o.Replicas[key].Offline = offline[key]
	}
	for _, node := range d.nodes {
		if o.Nodes == nil {
			o.Nodes = map[string]app.NodeStatus{}
		}
		o.Nodes[node] = app.NodeOnline
		if node == d.offline {
			o.Nodes[node] = "offline"
		}
	}
	return o
}

// rendered returns minimal rendered replicas: a new image needs a new instance, and a new description is updated in place.
func rendered(w plan.Request) map[string]plan.Rendered {
	all := map[string]plan.Rendered{}
	for _, m := range w.ReplicaList() {
		all[m.Key] = plan.Rendered{Replica: m, Cold: "cold " + w.App.Image, InPlace: "hot " + w.App.Description}
	}
	return all
}

// plan returns the plan for a desired state, and checks that it is deterministic and valid.
func (d *fakeApp) plan(rt *rapid.T, w plan.Request) plan.Plan {
	o := d.observed()
	w.Prior.New = len(o.Replicas) == 0
	for _, i := range o.Instances() {
		w.Prior.Version = i.Tags.Version
	}
	kind := classedType{class: d.kind.class, name: d.kind.typeName}
	w.App.Volumes = d.kind.held
	if len(d.kind.held) > 0 {
		kind.class = app.Stateless
	}
	p := plan.Decide(kind, w, o, rendered(w))
	if again := plan.Decide(kind, w, d.observed(), rendered(w)); !reflect.DeepEqual(again, p) {
		rt.Fatalf("the same App and desired state result in two plans: %q and %q", p.Describe(), again.Describe())
	}
	for _, fault := range d.planFaults(o, w, p) {
		rt.Errorf("%s\ninstances: %s\nplan: %s %q", fault, d, p.Strategy, p.Describe())
	}
	return p
}

// planFaults returns the rules that a plan violates.
func (d *fakeApp) planFaults(o inventory.App, w plan.Request, p plan.Plan) (faults []string) {
	fault := func(format string, a ...any) { faults = append(faults, fmt.Sprintf(format, a...)) }
	mentions := map[string]int{} // number of times that tasks mention an instance
	planned := map[string]bool{}
	for _, m := range p.Tasks {
		key := m.Replica.Key
		if planned[key] {
			fault("replica %s has two tasks", key)
		}
		planned[key] = true
		seen := o.Replicas[key]
		if seen == nil {
			seen = &inventory.Replica{}
		}
		going := map[string]bool{}
		for _, i := range m.Discard {
			going[i.Name] = true
			mentions[i.Name]++
			if i == seen.Active && m.Action != plan.Remove {
				fault("%s serves, but the plan discards it", i.Name)
			}
		}
		if m.Current != nil {
			mentions[m.Current.Name]++
		}
		if m.Candidate != nil {
			mentions[m.Candidate.Name]++
			if m.Candidate.Tags.Spec != "cold "+w.App.Image {
				fault("candidate %s doesn't match the desired state, but the plan uses it", m.Candidate.Name)
			}
			if m.Current == nil && m.Instance != m.Candidate.Name {
				fault("the plan shows the name %s, but doesn't rename the candidate %s", m.Instance, m.Candidate.Name)
			}
		}
		if m.Current != seen.Active {
			fault("the task of replica %s doesn't have the serving instance as its current one", key)
		}
		if seen.Offline != "" && m.Action != plan.Skip || m.Action == plan.Skip && len(m.Discard) > 0 {
			fault("replica %s is offline, but the plan changes it (%s)", key, m.Action)
		}
		switch m.Action {
		case plan.Create, plan.Replace:
			if node := m.Replica.Node; node != "" && node == d.offline {
				fault("the plan creates %s on the offline node %s", m.Instance, node)
			}
			if m.Current != nil && m.Generation <= m.Current.Tags.Generation {
				fault("%s needs a higher generation than %s", m.Instance, m.Current.Name)
			}
			if known, there := w.Prior.Generations[key]; m.Current == nil && there && m.Generation <= known && m.Candidate == nil {
				fault("generation %d of replica %s was used before", m.Generation, key)
			}
			for _, name := range d.newNames(m) {
				if _, taken := d.instances[name]; taken && !going[name] {
					fault("the plan creates %s, which already exists", name)
				}
			}
		case plan.Start:
			if _, taken := d.instances[m.Instance]; taken && m.Instance != m.Current.Name && !going[m.Instance] {
				fault("the plan renames %s to %s, which already exists", m.Current.Name, m.Instance)
			}
		case plan.Leave:
			if i := m.Current; i == nil || !i.Running() || i.Tags.Version != w.App.Version || i.Tags.InPlace != "hot "+w.App.Description || len(i.Drift) > 0 {
				fault("replica %s doesn't match the desired state, but the plan doesn't change it", key)
			}
		}
	}
	for name, i := range d.instances {
		if skipped := o.Replicas[i.Tags.Replica].Offline != ""; mentions[name] == 0 && !skipped {
			fault("no task mentions %s", name)
		}
	}
	replaces := slices.ContainsFunc(p.Tasks, func(m plan.Task) bool { return m.Action == plan.Replace })
	if stops := replaces && d.kind.class == app.ExclusiveHolder; stops && p.Strategy != plan.Refused && (p.Downtime == "" || len(d.kind.held) > 0 && !w.Rollout.AllowDowntime) {
		fault("the plan stops the serving instance, but shows no downtime or ignores allow_downtime")
	}
	return faults
}

// stable reports whether instances keep their names through updates.
func (d *fakeApp) stable() bool { return d.kind.class == app.ExclusiveHolder }

// firstName returns the name with which a task creates an instance.
func (d *fakeApp) firstName(m plan.Task) string {
	if d.stable() && m.Current != nil {
		return app.WithGeneration(m.Instance, m.Generation)
	}
	return m.Instance
}

// newNames returns the names that a task gives to new or renamed instances.
func (d *fakeApp) newNames(m plan.Task) []string {
	var names []string
	if d.stable() && m.Current != nil {
		names = slices.DeleteFunc([]string{m.Instance, app.WithGeneration(m.Instance, m.Current.Tags.Generation)}, func(name string) bool {
			return name == m.Current.Name || m.Candidate != nil && name == m.Candidate.Name
		})
	}
	if m.Candidate == nil {
		names = append(names, d.firstName(m))
	}
	return names
}

func (d *fakeApp) rename(i *inventory.Instance, name string) func() {
	return func() {
		delete(d.instances, i.Name)
		i.Name = name
		d.instances[name] = i
	}
}

// execute runs a plan, and simulates a kill after `acts` steps. A killed run leaves Terraform's state unchanged. `failing` is the number of
// the candidate that is unhealthy, counting from 1, or 0 for none.
func (d *fakeApp) execute(p plan.Plan, w plan.Request, acts, failing int) {
	act := func(do func()) bool {
		if acts == 0 {
			return false
		}
		acts--
		do()
		return true
	}
	for _, m := range p.Tasks {
		alive, healthy := d.executeTask(m, w, act, &failing)
		if !alive {
			return
		}
		if !healthy {
			break
		}
	}
	for _, m := range p.Tasks {
		for _, i := range m.Discard {
			if is := d.instances[i.Name]; is != nil && is.Tags.Phase == i.Tags.Phase && is.Tags.Spec == i.Tags.Spec && !act(func() { delete(d.instances, i.Name) }) {
				return
			}
		}
	}
	d.known = map[string]int{}
	for key, m := range d.observed().Replicas {
		if m.Active != nil {
			d.known[key] = m.Active.Tags.Generation
		}
	}
}

// executeTask executes one task. alive is false if the run was killed. healthy is false if the candidate failed.
func (d *fakeApp) executeTask(m plan.Task, w plan.Request, act func(func()) bool, failing *int) (alive, healthy bool) {
	var blue *inventory.Instance
	if m.Current != nil {
		blue = d.instances[m.Current.Name]
	}
	switch m.Action {
	case plan.Leave, plan.Skip:
	case plan.Update:
		return act(func() {
			blue.Tags.InPlace, blue.Tags.Version, blue.Drift = "hot "+w.App.Description, w.App.Version, nil
		}), true
	case plan.Start:
		return act(d.rename(blue, m.Instance)) && act(func() { blue.State, blue.Suspended = inventory.Running, false }), true
	case plan.Remove:
		if blue != nil {
			return act(func() { blue.State = inventory.Stopped }) && act(func() { delete(d.instances, blue.Name) }), true
		}
	case plan.Create, plan.Replace:
		exclusive := d.stable() && blue != nil
		if exclusive && !act(func() { blue.State, blue.Suspended = inventory.Stopped, true }) {
			return false, true
		}
		var green *inventory.Instance
		if m.Candidate != nil {
			green = d.instances[m.Candidate.Name]
		} else {
			state := inventory.Running
			if exclusive {
				state = inventory.Stopped
			}
			green = &inventory.Instance{Name: d.firstName(m), Node: m.Replica.Node, State: state, Tags: app.Tags{
				App: "web", Type: d.kind.typeName, Replica: m.Replica.Key, Generation: m.Generation, Phase: app.Candidate,
				Spec: "cold " + w.App.Image, InPlace: "hot " + w.App.Description, Version: w.App.Version,
			}}
			if green.Node == "" && d.nodes != nil {
				green.Node = d.place(m)
			}
			if !act(func() { d.instances[green.Name] = green }) {
				return false, true
			}
		}
		if exclusive {
			aside := app.WithGeneration(m.Instance, blue.Tags.Generation)
			if !act(d.rename(blue, aside)) || !act(d.rename(green, m.Instance)) || !act(func() { green.State = inventory.Running }) {
				return false, true
			}
		}
		if *failing--; *failing == 0 {
			return act(func() { delete(d.instances, m.Instance) }) &&
				(!exclusive || (act(d.rename(blue, m.Instance)) && act(func() { blue.State, blue.Suspended = inventory.Running, false }))), false
		}
		if !act(func() { green.Tags.Phase, green.State = app.Active, inventory.Running }) {
			return false, true
		}
		if blue != nil {
			return act(func() { blue.State = inventory.Stopped }) && act(func() { delete(d.instances, blue.Name) }), true
		}
	}
	return true, true
}

// checkConverged checks that the App has exactly one matching instance for each desired replica.
func (d *fakeApp) checkConverged(rt *rapid.T, w plan.Request) {
	replicas := map[string]bool{}
	for _, i := range d.instances {
		if replicas[i.Tags.Replica] || !i.Running() || i.Tags.Phase != app.Active || i.Tags.Version != w.App.Version {
			rt.Fatalf("an instance doesn't match the desired state: %s", d)
		}
		if d.stable() && strings.HasSuffix(i.Name, app.WithGeneration("", i.Tags.Generation)) {
			rt.Fatalf("an instance still has a temporary name: %s", d)
		}
		replicas[i.Tags.Replica] = true
	}
	for _, m := range w.ReplicaList() {
		if !replicas[m.Key] {
			rt.Fatalf("replica %s is missing: %s", m.Key, d)
		}
		delete(replicas, m.Key)
	}
	if len(replicas) > 0 {
		rt.Fatalf("replicas %v are not in the desired state: %s", slices.Sorted(maps.Keys(replicas)), d)
	}
}

func (d *fakeApp) String() string {
	text := ""
	for _, name := range slices.Sorted(maps.Keys(d.instances)) {
		i := d.instances[name]
		text += fmt.Sprintf("%s (%s %s, running: %t, on %q) ", name, i.Tags.Phase, i.Tags.Version, i.Running(), i.Node)
	}
	return text
}

// place chooses the node of a new instance. Like the engine, it takes the emptiest one if the replica has to leave its node.
func (d *fakeApp) place(m plan.Task) string {
	if !m.Leaves {
		return d.nodes[(m.Generation+len(m.Replica.Key))%len(d.nodes)]
	}

	counts := map[string]int{}
	for _, i := range d.instances {
		counts[i.Node]++
	}
	return slices.MinFunc(d.nodes, func(a, b string) int { return counts[a] - counts[b] })
}
