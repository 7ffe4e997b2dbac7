package inventory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file reads the commit state of a rollout that updates several Apps as a group. Incus can't change several instances atomically, so each new
// instance carries the ID of the rollout in the tag app.KeyPending. The rollout counts as committed as soon as any instance has that ID in
// app.KeyCommitted. Until then, the new instances are undecided, and other applies treat them as candidates even if they were promoted.

// GroupTag returns the ID of a rollout. run is the ID of the apply, and first is the name of the instance on which the commit will be recorded first.
func GroupTag(run, first string, generation int) string {
	return fmt.Sprintf("%s/%d/%s", first, generation, run)
}

// CommitTags returns the tags that record on an instance that its rollout is committed.
func CommitTags(group string) map[string]string {
	return map[string]string{app.KeyPending: "", app.KeyCommitted: group}
}

// readCommitState sets Instance.Undecided on the given instances, and App.Pending to the instances that have yet to record a commit. It also records
// the names of all instances on offline nodes in App.unreadable.
func (l List) readCommitState(a *App, instances []*Instance) {
	for _, i := range instances {
		pending, group := i.Config[app.KeyPending], i.Config[app.KeyCommitted]
		if pending != "" {
			group = pending
			i.Undecided = !slices.ContainsFunc(l.instances, func(raw incus.Instance) bool { return raw.Config[app.KeyCommitted] == pending })
		}
		if group == "" || i.Undecided {
			continue
		}
		for n, raw := range l.instances {
			if raw.Config[app.KeyPending] == group && !slices.Contains(a.Pending, &l.instances[n]) {
				a.Pending = append(a.Pending, &l.instances[n])
			}
		}
	}

	for _, raw := range l.instances {
		if raw.Unreachable() {
			a.unreadable = append(a.unreadable, raw.Name)
		}
	}
}

// demoteUndecided treats undecided instances as candidates, in memory only. If the instance that would record the commit is on an offline node, the
// outcome is unknown, and the replica is marked as offline instead.
func (a *App) demoteUndecided() {
	for _, r := range a.Replicas {
		for _, i := range r.Instances() {
			if !i.Undecided {
				continue
			}
			if first, _, _ := strings.Cut(i.Config[app.KeyPending], "/"); slices.Contains(a.unreadable, first) {
				r.Offline = fmt.Sprintf("the node of %s, which records whether the last rollout was committed, can't be reached", first)
				break
			}
			i.Tags.Phase = app.Candidate
			*r = *Arrange(r.Instances()) // assign the roles active, candidate and retired again
		}
	}
}

// WithoutCommit returns a replica as it would be if its undecided rollout counted as not committed. It is used when the offline node that may hold
// the commit is abandoned. A replica that is not marked as offline, or has an instance on an offline node itself, is returned unchanged.
func (a App) WithoutCommit(r *Replica) *Replica {
	isOffline := func(i *Instance) bool { return a.Nodes[i.Node] != app.NodeOnline }
	switch {
	case r.Offline == "" || slices.ContainsFunc(r.Instances(), isOffline):
		return r
	case r.Candidate != nil: // the undecided instance is a candidate already
		return Arrange(r.Instances())
	}

	demoted := *r.Active
	demoted.Tags.Phase = app.Candidate
	return Arrange(append(slices.Clone(r.Retired), &demoted))
}

// RestoredMembers returns the members of the new cluster while a clustered App is going back to a restore point. Such a restore forms a new cluster
// beside the old one, and its members have the tag app.KeyPendingReturn until it is finished.
func (a App) RestoredMembers() []*Instance {
	return slices.DeleteFunc(a.Instances(), func(i *Instance) bool { return i.Config[app.KeyPendingReturn] == "" })
}

// retireOldCluster treats all members of the old cluster as retired (replaced, and to be deleted) once going back to a restore point is committed.
// This includes the replicas that have no counterpart in the new cluster.
func (a *App) retireOldCluster() {
	members := a.RestoredMembers()
	if len(members) == 0 || members[0].Undecided {
		return
	}

	for _, r := range a.Replicas {
		if r.Active != nil && r.Active.Tags.Generation < members[0].Tags.Generation {
			r.Retired, r.Active = append(r.Retired, r.Active), nil
		}
	}
}
