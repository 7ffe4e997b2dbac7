package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Plan is what a run will do.
type Plan struct {
	App, Type string
	Class     app.Class
	Versions  *version.Policy // of the App type
	Change    version.Change
	From, To  string // versions, empty if unknown
	// ReadsVersion is set if new instances get the version that their image tells, and To is only the fallback. An App type with rules for
	// versions goes by the configuration.
	ReadsVersion bool
	Strategy     Strategy
	Reason       string // for Refused: why, and what to do instead; for Recreate: which volume or device requires it
	Caution      string // warning about this version change; empty for none
	Downtime     string // expected downtime, such as "up to 5m"; empty for none
	Tasks        []Task
	Order        Order
	// Forming reports whether the new instances must form the App's cluster, because no instance is in service, or because of Former.
	Forming bool
	// Former has the instances of the cluster that a return to a restore point replaces; see ReplacesCluster.
	Former []*inventory.Instance
	// StableNames reports whether instances keep their names through updates.
	StableNames bool
	// Joint reports whether the new instances of the group start together. Unless Request.LeavesData, all stop first for one restore point, also
	// those of the upstream Apps in Owned.
	Joint bool
	Owned []string
	// RestorePoint is the restore point that the data returns to; empty for none.
	RestorePoint string
	// Rendered has the spec of each desired replica, by replica key.
	Rendered map[string]Rendered

	policy  Policy
	volumes bool // whether the App has volumes
	udp     bool // whether the App's endpoint or ports forward UDP
	floats  bool // whether one instance holds the App's address, with VRRP

	votesTwice bool // one node briefly has the votes of an old and a new member, and so enough of them to take the quorum with it

	irreplaceable []renderer.Volume // see DesiredState.IrreplaceableVolumes

	startsFirst bool         // see Request.StartsFirst
	staying     app.Warnings // about the replicas that can't leave a drained node
}

// Of returns the plan for an App that was just read from the server. It records in seen what was changed by hand.
func Of(kind renderer.Renderer, want Request, seen inventory.App) (Plan, error) {
	rendered, err := RenderChange(kind, want)
	if err != nil {
		return Plan{}, err
	}
	FindDrift(seen, rendered)
	return Decide(kind, want, seen, rendered), nil
}

// Decide is the last part of Of. It is for callers that have rendered the replicas already, or whose App comes from Terraform's state,
// where a refresh has recorded the changes by hand.
func Decide(kind renderer.Renderer, want Request, seen inventory.App, rendered map[string]Rendered) Plan {
	class, exclusive := classOfChange(kind, want.DesiredState, seen)
	if want.StartsFirst() {
		class, exclusive = app.Stateless, nil
	}
	p := Plan{
		App: want.App.Name, Type: want.App.Type, Class: class, From: want.Prior.Version, To: want.App.Version, Strategy: None,
		Versions: kind.Type().Versions, StableNames: want.stableNames(class), Rendered: rendered, policy: want.Rollout, volumes: len(want.App.Volumes) > 0,
	}
	_, clustered := kind.(renderer.Clustered)
	p.Order, p.Forming = orderOf(class), clustered && noneServes(seen)
	p.udp = want.Endpoint != nil && slices.ContainsFunc(want.Endpoint.Ports, func(port app.Port) bool { return port.Protocol == "udp" })
	p.udp = p.udp || slices.ContainsFunc(want.App.Ports, func(port app.Published) bool { return port.Protocol == "udp" })
	p.Owned, p.RestorePoint = want.App.Owned(), want.GoesBackTo(seen)
	p.votesTwice = class == app.QuorumMember && len(seen.Nodes) > 1 && len(seen.Replicas) > 1
	p.floats = want.App.Floating != nil
	p.startsFirst = want.StartsFirst()
	p.irreplaceable = want.IrreplaceableVolumes(kind)
	p.ReadsVersion = want.FollowTag && p.Versions == nil && !namesOneRelease(want.App.Image)
	if _, seeds := kind.(renderer.Seeder); seeds && class.AllowsRolling() && p.RestorePoint != "" && seen.First() != nil {
		p.planClusterRestore(kind, want, seen)
		return p
	}

	leavers, staying := want.replicasToMove(seen, class, exclusive)
	p.staying = staying
	wanted := map[string]bool{}
	for _, r := range want.ReplicaList() {
		if now := seen.Replicas[r.Key]; want.Stopped && (now == nil || now.Active == nil) {
			continue
		}
		wanted[r.Key] = true
		p.Tasks = append(p.Tasks, taskOf(seen, want, rendered[r.Key], class, leavers[r.Key]))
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
		p.Tasks = append(p.Tasks, Removal(key, r))
	}
	p.classify(want, exclusive)
	p.checkUpgrade(seen, want.DesiredState)
	p.Joint = p.Strategy == Recreate && want.isJoint(seen) && (p.Has(Replace) || (want.App.IsService() && p.Has(Create)))
	for n, t := range p.Tasks {
		p.Tasks[n].Steps = p.StepsOf(t, Findings{})
	}
	if p.StableNames && p.Strategy == BlueGreen && p.Has(Replace) {
		p.Downtime = "a few seconds"
	}
	return p
}

// Unchanged returns the plan that leaves the active instances of an App as they are.
func Unchanged(seen inventory.App) Plan {
	p := Plan{App: seen.Name, Type: seen.Type, Strategy: None, Change: version.Same}
	for _, key := range seen.Keys() {
		if i := seen.Replicas[key].Active; i != nil {
			replica := app.Replica{Key: key, Node: i.Node}
			p.Tasks = append(p.Tasks, Task{Replica: replica, Action: Leave, Instance: i.Name, Generation: i.Tags.Generation, Current: i})
		}
	}
	return p
}

func noneServes(seen inventory.App) bool {
	for _, r := range seen.Replicas {
		if r.Active != nil || len(r.Retired) > 0 {
			return false
		}
	}
	return len(seen.Hidden) == 0
}

// classify sets the version change and the strategy of the whole plan. exclusive lists the volumes and devices that force downtime.
func (p *Plan) classify(want Request, exclusive []string) {
	p.Change = version.Same
	if want.Prior.New {
		p.From = ""
	}
	switch {
	case p.Has(Replace):
		before := cmp.Or(want.Prior.Config, &DesiredState{App: renderer.App{AppSpec: renderer.AppSpec{Image: want.App.Image}}}).App
		p.From = p.from(cmp.Or(p.From, before.Version))
		repairsOnly := p.To == "" && p.repairsCluster(want.Expected)
		if repairsOnly || (before.Image == want.App.Image && p.keepsOwnVersion(want.Expected)) {
			p.To = p.From
		}
		p.Change, _ = version.Classify(p.Versions, p.From, p.To)
		p.Strategy, p.Reason = strategyOf(p.Class, p.Versions, p.From, p.To)
		if repairsOnly { // the image stays, so its version needn't be known
			p.Strategy, p.Reason = strategyOfClass(p.Class)
		}
		p.Caution = version.CheckStep(p.Versions, p.From, p.To).Caution
		if why := p.twoChanges(want); why != "" && p.Strategy != Refused && p.Strategy != MajorUpgrade { // a major upgrade is exempt: it may need new settings
			p.Strategy, p.Reason = Refused, why
		}
		if why := p.whyLosesVolumes(want); why != "" && p.Strategy != Refused {
			p.Strategy, p.Reason = Refused, why
		}
		if p.RestorePoint != "" && p.Class == app.ExclusiveHolder { // the version gets its own data, so no version rule applies
			p.Strategy = Recreate
			p.Reason = ""
			p.Caution = ""
		}
		if p.Strategy == Recreate {
			p.recreate(exclusive)
		}
	case p.Has(Create):
		p.Strategy = strategyOfCreation(p.Class, want.Prior.New)
	case !p.Empty():
		p.Strategy = InPlace
		if slices.ContainsFunc(p.Tasks, Task.Restores) {
			p.Strategy, p.Downtime = Recreate, p.policy.longestWait()
		}
	}
}

// repairsCluster reports whether the plan replaces members only to move or to rebuild them.
func (p *Plan) repairsCluster(e Expected) bool {
	isEdited := func(t Task) bool { return t.Action == Replace && t.edits > 0 }
	return p.Class.Peers() && p.RestorePoint == "" && !p.ChangesDigest(e) && !slices.ContainsFunc(p.Tasks, isEdited)
}

// namesOneRelease reports whether an image has a digest, or a whole version in its tag.
func namesOneRelease(image string) bool {
	parsed, _ := version.ParseImage(image) // an invalid name has neither
	return parsed.Digest != "" || strings.Count(parsed.Version, ".") >= 2
}

// keepsOwnVersion reports whether all replaced instances get the build again that has told their version.
func (p *Plan) keepsOwnVersion(e Expected) bool {
	lacksOne := func(t Task) bool { return t.Action == Replace && (t.Current == nil || !t.Current.Tags.OwnVersion) }
	return p.ReadsVersion && p.RestorePoint == "" && !p.ChangesDigest(e) && !slices.ContainsFunc(p.Tasks, lacksOne)
}

// recreate sets the expected downtime. If volumes or devices cause the downtime, it refuses the update unless rollout.allow_downtime is
// set. Downtime that the App type causes is always allowed.
func (p *Plan) recreate(exclusive []string) {
	p.Downtime = p.policy.longestWait()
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

// ChangesInstances reports whether the plan does more to a replica than to start it, or to delete its leftovers.
func (p Plan) ChangesInstances() bool { return p.Has(Create, Replace, Update, Remove) }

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

// Outdated reports whether i has the previous configuration and is being replaced.
func (p Plan) Outdated(i *inventory.Instance) bool {
	now := p.Rendered[i.Tags.Replica]
	return now.Previous != nil && i.Tags.Spec == now.Previous.Cold &&
		slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Replica.Key == i.Tags.Replica && t.Generation > i.Tags.Generation })
}

// TakesRestorePoint reports whether the update takes a restore point, which records the current images and data. It doesn't know
// Request.LeavesData, and so is true for each joint rollout.
func (p Plan) TakesRestorePoint() bool {
	hasVolumes := p.volumes
	return p.Joint || (hasVolumes && slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Steps.Has(SnapshotOld) }))
}
