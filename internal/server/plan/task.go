package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Action is what a run does with one replica.
type Action string

// The actions.
const (
	Leave   Action = "leave"   // nothing to do
	Create  Action = "create"  // create an instance for a replica that has none
	Replace Action = "replace" // replace the replica's instance
	Update  Action = "update"  // update the instance in place
	Start   Action = "start"   // start a stopped instance, or finish an interrupted rename
	Remove  Action = "remove"  // delete a replica that is no longer configured
	Skip    Action = "skip"    // leave the replica unchanged, because its node is offline
)

// Task describes what a run does with one replica and its instances.
type Task struct {
	Replica    app.Replica
	Action     Action
	Instance   string // name of the replica's instance after the run
	Generation int
	Current    *inventory.Instance   // active instance before the run; nil for none
	Candidate  *inventory.Instance   // reusable candidate left by an interrupted apply; nil for none
	Discard    []*inventory.Instance // leftover instances of earlier applies, to be deleted
	InPlace    bool                  // whether reloadable files may be outdated; only for the actions Update and Start
	Data       []DataMove            // volumes that move to another pool or node; only for the action Replace
	Leaves     bool                  // its new instance must get another node than the old one has
	OnlyMoves  bool                  // it is replaced for no other reason than its node
	Fault      *inventory.Fault      // nil unless Current is a broken member, which the task replaces
	Outdated   bool                  // for the action Skip: Current lacks a change of the configuration
	Kept       bool                  // whether Candidate keeps the secrets that it was created with
	Steps      Steps
	Reasons    []string

	edits int    // how many of the first Reasons only say that the configuration has changed
	role  string // what messages call the instances if their names are unknown until the apply
}

// Creates reports whether the replica gets a new instance.
func (t Task) Creates() bool { return t.Action == Create || t.Action == Replace }

// Restores reports whether the task undoes an interrupted recreate update by restoring the volume snapshots and starting the old instance.
func (t Task) Restores() bool {
	return t.Action == Start && t.Current != nil && t.Current.Suspended && t.Current.Tags.Upgrade == ""
}

// WasStopped reports whether the task replaces an instance that no update has stopped. It is false if the run reuses a candidate from an
// earlier apply.
func (t Task) WasStopped() bool {
	return t.Action == Replace && t.Current != nil && !t.Current.Running() && !t.Current.Suspended && t.Candidate == nil && t.Current.Tags.Upgrade == "" &&
		t.Current.Config[app.KeyExitPolicy] == "" && t.Fault == nil
}

func skip(t Task, reason string) Task {
	t.Action, t.Discard, t.Reasons = Skip, nil, []string{reason}
	if t.Current != nil {
		t.Instance, t.Generation = t.Current.Name, t.Current.Tags.Generation
	}
	return t
}

// Removal returns the task that deletes all instances of a replica.
func Removal(key string, r *inventory.Replica) Task {
	t := Task{Replica: app.Replica{Key: key}, Action: Remove, Current: r.Active, Discard: r.Retired, Reasons: []string{"no longer configured"}, edits: 1}
	if r.Candidate != nil {
		t.Discard = append(slices.Clone(t.Discard), r.Candidate)
	}
	return t
}

// offline returns why a replica can't be changed, such as "node n1 is offline", or "" if its node is available.
func offline(seen inventory.App, r *inventory.Replica, pinned string) string {
	if r.Offline != "" || r.Active != nil {
		return r.Offline
	}
	return nodeOffline(seen, pinned)
}

// nodeOffline returns why a node can't run instances, such as "node n1 is offline"; empty if it can or its status is unknown.
func nodeOffline(seen inventory.App, node string) string {
	if status := seen.Nodes[node]; status != "" && status != app.NodeOnline {
		return fmt.Sprintf("node %s is %s", node, status)
	}
	return ""
}

// taskOf decides what a run does with one replica. leaves says why it has to leave its node; see Request.replicasToMove.
func taskOf(seen inventory.App, s Request, want Rendered, class app.Class, leaves string) Task {
	key, node := want.Replica.Key, want.Replica.Node
	r := seen.Replicas[key]
	if r == nil {
		r = &inventory.Replica{}
	}
	t := Task{Replica: want.Replica, Action: Leave, Current: r.Active, Discard: slices.Clone(r.Retired)}
	known, isKnown := s.Prior.Generations[key]
	if why := offline(seen, r, node); why != "" && leaves == "" {
		t.Instance, t.Generation = s.instanceName(class, key, known, nil), known
		t.Outdated = r.Active != nil && (!want.runs(r.Active) || r.Active.Tags.InPlace != want.InPlace || !s.Expected.hasImage(r.Active))
		return skip(t, why)
	}
	t.Leaves = leaves != ""
	relocates := t.Leaves || s.mustChangeNode(r.Active, want.Replica)
	fault := s.faultOf(r.Active, class)
	switch {
	case t.Leaves && r.Offline != "": // if the node is offline, a later apply deletes what it has there
		t.Action, t.Generation = Create, r.Active.Tags.Generation+1
		t.Current = nil
		t.Discard = slices.DeleteFunc(append(t.Discard, r.Active), (*inventory.Instance).Unreachable)
		t.Reasons = []string{leaves}
	case r.Active == nil:
		t.Action = Create
		if isKnown {
			t.Generation = known + 1
			t.Reasons = append(t.Reasons, "its instance is gone")
		}
	case s.Stopped && !want.runs(r.Active): // its successor would have to start
		t.Instance, t.Generation = r.Active.Name, r.Active.Tags.Generation
		return t
	case s.Stopped:
		return keep(s, want, class, r, t)
	case !want.runs(r.Active) || !s.Expected.hasImage(r.Active) || relocates || s.GoesBackTo(seen) != "" || fault != nil:
		if why := nodeOffline(seen, node); why != "" {
			return skip(t, why)
		}
		t.Action, t.Generation = Replace, r.Active.Tags.Generation+1
		t.Reasons = []string{want.changes(s.App.Image)}
		if s.isJoint(seen) {
			t.Generation = seen.NewestGeneration() + 1 // the restore point is named after the newest one
		}
		switch {
		case s.GoesBackTo(seen) != "":
			t.Reasons = []string{"returns to restore point " + s.RestorePoint}
		case !want.runs(r.Active):
			t.edits = 1
		case relocates:
			t.Reasons = []string{cmp.Or(leaves, "moves to node "+node)}
			t.OnlyMoves = s.Expected.hasImage(r.Active)
		case !s.Expected.hasImage(r.Active):
			t.Reasons = []string{"the tag of the image has moved"}
		default:
			t.Reasons = nil
		}
		if fault != nil {
			t.Fault = fault
			t.Reasons = append(t.Reasons, "rebuilds the broken member "+r.Active.Name)
		}
		if class == app.ExclusiveHolder {
			t.Data = DataMoves(seen, s.DesiredState, t)
		}
	default:
		return keep(s, want, class, r, t)
	}
	if c := r.Candidate; c != nil && c.Unreachable() {
		t.Generation = max(t.Generation, c.Tags.Generation+1)
	} else {
		t.resume(seen, s, want, class, c)
	}
	t.Instance = s.instanceName(class, key, t.Generation, cmp.Or(t.Current, t.Candidate))
	if t.Candidate != nil && !s.stableNames(class) {
		t.Instance = t.Candidate.Name
	}
	return t
}

// faultOf returns the fault that the refresh has found in an instance. The apply goes by that too, so that it does what the plan has shown.
func (r Request) faultOf(i *inventory.Instance, class app.Class) *inventory.Fault {
	if i == nil || !class.Peers() {
		return nil
	}
	if _, known := r.Prior.App.Find(i.Name); known != nil {
		return known.Fault
	}
	return nil
}

// keep returns the task for a replica that keeps its instance.
func keep(s Request, want Rendered, class app.Class, r *inventory.Replica, t Task) Task {
	now := r.Active
	t.Instance, t.Generation = now.Name, now.Tags.Generation
	because := func(action Action, reason string) {
		t.Action, t.Reasons = action, append(t.Reasons, reason)
	}
	if want.joinsCluster(now) {
		because(Update, "gets the settings for a cluster")
	} else if now.Tags.Spec != want.Cold && want.changesSecrets() {
		because(Update, "secrets_wo_version changed")
	} else if now.Tags.Spec != want.Cold {
		because(Update, "boot settings changed, or devices that the instance already has")
	}
	if now.Tags.InPlace != want.InPlace {
		t.InPlace = !want.loaded(now)
		because(Update, "description, limits or reloadable configuration changed")
	}
	if s.App.Version != "" && !s.VersionImplied && !now.Tags.OwnVersion && now.Tags.Version != s.App.Version {
		because(Update, "version changed")
	}
	t.edits = len(t.Reasons)

	if now.Tags.Upgrade != "" {
		because(Update, "a major upgrade is unfinished")
	}
	if len(now.Drift) > 0 {
		t.InPlace = t.InPlace || slices.Contains(now.Drift, app.KeyBinding)
		cause := "changed by hand: "
		if now.Interrupted {
			cause = "left by an interrupted apply: "
		}
		because(Update, cause+strings.Join(now.Drift, ", "))
	}
	if _, known := s.Prior.App.Find(now.Name); known != nil && known.Unguarded { // the refresh has found that
		because(Update, "the addresses that its ports or upstreams admit are out of date")
	}
	if len(now.Stale) > 0 {
		t.InPlace = true
		because(Update, now.StaleText())
	}
	isDown := now.Halted || (!now.Running() && (!s.Ended || now.Suspended))
	if isDown && !s.Stopped {
		t.InPlace = t.InPlace || len(now.Drift) > 0
		because(Start, "not running")
	}
	if now.Unaddressed && !s.Stopped {
		because(Start, "it runs without an address, and is restarted")
	}
	// Names had a generation in format 0. A running instance keeps such a name, unless the plan has promised another to a new App.
	name := s.instanceName(class, t.Replica.Key, t.Generation, now)
	promised := len(s.Prior.Generations) == 0 && s.Expected.Instances[t.Replica.Key] == name
	// A service that ran during the plan keeps its name, also if the rollback of an interrupted apply has stopped it since.
	kept := s.App.IsService() && s.Expected.Instances[t.Replica.Key] == now.Name
	if s.stableNames(class) && !s.hasStableName(now, name) && !kept && (s.FixedName || !now.Running() || promised) {
		t.Instance = name
		because(Start, "the instance is still named "+now.Name)
	}
	if r.Candidate != nil {
		t.Discard = append(t.Discard, r.Candidate)
	}
	return t
}

// resume reuses the new instance of an interrupted apply, or discards it if it may be outdated.
func (t *Task) resume(seen inventory.App, s Request, want Rendered, class app.Class, c *inventory.Instance) {
	if c == nil {
		return
	}
	// The candidate must match the configuration completely, because nothing updates it before its promotion. If it isn't running, its
	// creation may be incomplete.
	hasSettings := c.Tags.Spec == want.Cold && c.Tags.InPlace == want.InPlace && len(c.Drift) == 0
	hasVersion := s.App.Version == "" || c.Tags.OwnVersion || c.Tags.Version == s.App.Version
	asWanted := c.Running() && hasSettings && hasVersion
	// If a user has started the old instance since the interrupted update, the candidate's data is out of date.
	hasData := class != app.ExclusiveHolder || t.Current == nil || t.Current.Suspended
	// A candidate with a temporary name can't be reused if the old instance is gone, because the action Create has no rename step.
	temporary := t.Current == nil && s.stableNames(class) && c.Name != s.instanceName(class, t.Replica.Key, c.Tags.Generation, c)
	// A candidate of a group that was not committed is rolled back, like the other Apps of that group.
	undecided := c.Undecided || (t.Action == Replace && s.isJoint(seen))
	if !asWanted || undecided || !s.Expected.hasImage(c) || !hasData || temporary || c.Tags.Generation < t.Generation ||
		!s.Allows(seen, want.Replica.Node, c.Node) || (t.Leaves && slices.Contains(s.Drained, c.Node)) {
		t.Discard = append(t.Discard, c)
		return
	}
	secrets := want.Spec.Secrets != ""
	if secrets && class.Atomic() && len(s.App.Volumes) == 0 {
		t.Discard = append(t.Discard, c)
		t.Reasons = append(t.Reasons, "candidate "+c.Name+" from an earlier apply may have outdated secrets")
		return
	}
	t.Kept = secrets // keep the old secrets: the instance's cluster or data already uses them
	t.Candidate, t.Generation = c, c.Tags.Generation
	t.Reasons = append(t.Reasons, "reuses candidate "+c.Name+" from an earlier apply")
}
