package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// Plan is what a run will do.
type Plan struct {
	App, Type string
	Class     app.Class
	Change    version.Change
	From, To  string // versions, empty if unknown
	Strategy  Strategy
	Reason    string // for Refused: why, and what to do instead; for Recreate: which volume or device requires it
	Caution   string // warning about this version change; empty for none
	Downtime  string // expected downtime, such as "up to 5m"; empty for none
	Tasks     []Task
	// StableNames reports whether instances keep their names through updates.
	StableNames bool

	policy  Policy
	volumes bool // whether the App has volumes
	udp     bool // whether the App's endpoint forwards UDP
}

// Facts are the inputs of a plan besides the desired and the observed state.
type Facts struct {
	Class       app.Class
	FromVersion string   // previous version of the App; empty if unknown
	New         bool     // the App is not in Terraform's state
	Exclusive   []string // volumes and devices that force downtime, because two instances can't share them; see ClassOf
}

// Of returns the plan for an App.
func Of(seen inventory.App, want DesiredState, rendered map[string]Rendered, f Facts) Plan {
	p := Plan{App: want.App.Name, Type: want.App.Type, Class: f.Class, To: want.App.Version, From: f.FromVersion, Strategy: None, policy: want.Rollout, StableNames: want.stableNames(f.Class), volumes: len(want.App.Volumes) > 0}
	p.udp = want.Endpoint != nil && slices.ContainsFunc(want.Endpoint.Ports, func(port app.Port) bool { return port.Protocol == "udp" })
	wanted := map[string]bool{}
	for _, r := range want.ReplicaList() {
		wanted[r.Key] = true
		p.Tasks = append(p.Tasks, taskOf(seen, want, rendered[r.Key], f.Class))
	}
	for _, key := range slices.Backward(seen.Keys()) {
		if wanted[key] {
			continue
		}
		r := seen.Replicas[key]
		offline := r.Offline
		if offline == "" && want.Replicas.PerNode {
			offline = nodeOffline(seen, key) // the replica's own node may be evacuated while its instance runs elsewhere
		}
		if offline != "" {
			// Keep the replica: its node may be missing from `nodes` only because the node is offline.
			p.Tasks = append(p.Tasks, skip(Task{Replica: app.Replica{Key: key}, Current: r.Active}, offline))
			continue
		}
		p.Tasks = append(p.Tasks, removal(key, r))
	}
	p.classify(f, want, rendered)
	p.checkUpgrade(seen, want)
	for n := range p.Tasks {
		t := &p.Tasks[n]
		t.Steps = p.stepsOf(*t, rendered[t.Replica.Key], Forming(seen))
	}
	if p.StableNames && p.Strategy == BlueGreen && p.Has(Replace) {
		p.Downtime = "a few seconds"
	}
	return p
}

// Forming reports whether the App has no instance in service, so that the new instances must bootstrap a cluster.
func Forming(seen inventory.App) bool {
	for _, r := range seen.Replicas {
		if r.Active != nil || len(r.Retired) > 0 {
			return false
		}
	}
	return len(seen.Hidden) == 0
}

// classify sets the version change and the strategy of the whole plan.
func (p *Plan) classify(f Facts, want DesiredState, rendered map[string]Rendered) {
	p.Change = version.Same
	if f.New {
		p.From = ""
	}
	switch {
	case p.Has(Replace):
		before := cmp.Or(want.Previous, &DesiredState{App: renderer.App{Image: want.App.Image}}).App
		p.From = p.from(cmp.Or(p.From, before.Version))
		p.Change, _ = version.Classify(p.Type, p.From, p.To)
		p.Strategy, p.Reason = strategyOf(p.Class, p.Type, p.From, p.To)
		p.Caution = version.CheckStep(p.Type, p.From, p.To).WithImages(p.Type, before.Image, want.App.Image).Caution
		if why := p.twoChanges(want, rendered); why != "" && p.Strategy != Refused && p.Strategy != MajorUpgrade { // a major upgrade is exempt: it may need new settings
			p.Strategy, p.Reason = Refused, why
		}
		if p.Strategy == Recreate {
			p.recreate(f.Exclusive)
		}
	case p.Has(Create):
		p.Strategy = strategyOfCreation(p.Class, f.New)
	case !p.Empty():
		p.Strategy = InPlace
		if slices.ContainsFunc(p.Tasks, Task.Restores) {
			p.Strategy, p.Downtime = Recreate, "up to "+retry.Text(p.policy.HealthyDeadline)
		}
	}
}

// recreate sets the expected downtime. If volumes or devices cause the downtime, it refuses the update unless rollout.allow_downtime is
// set. Downtime that the App type causes is always allowed.
func (p *Plan) recreate(exclusive []string) {
	p.Downtime = "up to " + retry.Text(p.policy.HealthyDeadline)
	data := ""
	if moves := p.Data(); len(moves) > 0 {
		p.Downtime += ", plus the time to copy data"
		data = " and move " + dataText(moves)
	}
	if len(exclusive) == 0 {
		return
	}
	p.Reason = "only one instance can use " + strings.Join(exclusive, ", ")
	if !p.policy.AllowDowntime {
		p.Strategy = Refused
		p.Reason = fmt.Sprintf("this change would stop %s%s, because %s. To allow this, set rollout.allow_downtime = true. Reason for the update: %s",
			p.replaced(), data, p.Reason, p.causes())
	}
}

// replaced returns the names of the instances that the plan replaces.
func (p Plan) replaced() string {
	var names []string
	for _, t := range p.Tasks {
		if t.Action == Replace && t.Current != nil {
			names = append(names, t.Current.Name)
		}
	}
	return strings.Join(names, ", ")
}

// causes says why the plan replaces instances.
func (p Plan) causes() string {
	var all []string
	for _, t := range p.Tasks {
		if t.Action == Replace && !slices.Contains(all, t.Reasons[0]) {
			all = append(all, t.Reasons[0])
		}
	}
	return strings.Join(all, "; ")
}

// Has reports whether any task has one of the actions.
func (p Plan) Has(actions ...Action) bool {
	return slices.ContainsFunc(p.Tasks, func(t Task) bool { return slices.Contains(actions, t.Action) })
}

// Empty reports whether there is nothing to do.
func (p Plan) Empty() bool {
	return !slices.ContainsFunc(p.Tasks, func(t Task) bool {
		return t.Action != Leave && t.Action != Skip || len(t.Discard) > 0
	})
}

// ReplacesActive reports whether the plan replaces or removes a promoted instance.
func (p Plan) ReplacesActive() bool {
	return slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Current != nil && (t.Action == Replace || t.Action == Remove) })
}

// Instances returns the name of each replica's instance after the run, by replica key.
func (p Plan) Instances() map[string]string {
	all := map[string]string{}
	for _, t := range p.Tasks {
		if t.Action != Remove {
			all[t.Replica.Key] = t.Instance
		}
	}
	return all
}
