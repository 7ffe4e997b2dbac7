package inventory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// In a rollout of several Apps, each new instance has the tag app.KeyPending. The rollout is committed as soon as any instance has the same
// value in app.KeyCommitted. Until then, other applies see all new instances as candidates, even the promoted ones.

// GroupTag returns the value of app.KeyPending for a rollout. first is the instance that gets app.KeyCommitted first.
func GroupTag(run, first string, generation int) string {
	return fmt.Sprintf("%s/%d/%s", first, generation, run)
}

// CommitTags returns the tags that record on an instance that its rollout is committed.
func CommitTags(group string) map[string]string {
	return map[string]string{app.KeyPending: "", app.KeyCommitted: group}
}

// readGroups sets Instance.Undecided and App.Pending.
func (l List) readGroups(a *App, instances []*Instance) {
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

// demoteUndecided presents undecided instances as candidates. A replica counts as offline if the decision may be on an offline node.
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
			*r = *Arrange(r.Instances())
		}
	}
}

// WithoutCommit returns a replica as it is once the offline node that may have the commit of its rollout is abandoned.
func (a App) WithoutCommit(r *Replica) *Replica {
	away := func(i *Instance) bool { return a.Nodes[i.Node] != app.NodeOnline }
	switch {
	case r.Offline == "" || slices.ContainsFunc(r.Instances(), away):
		return r
	case r.Candidate != nil:
		return Arrange(r.Instances())
	}
	demoted := *r.Active
	demoted.Tags.Phase = app.Candidate
	return Arrange(append(slices.Clone(r.Retired), &demoted))
}

// Returning returns the members of the new cluster of an unfinished return to a restore point; see app.KeyReturn.
func (a App) Returning() []*Instance {
	return slices.DeleteFunc(a.Instances(), func(i *Instance) bool { return i.Config[app.KeyReturn] == "" })
}

// retireFormer presents all members of the old cluster as replaced once a return is committed, also those of replicas that the new one lacks.
func (a *App) retireFormer() {
	members := a.Returning()
	if len(members) == 0 || members[0].Undecided {
		return
	}

	for _, r := range a.Replicas {
		if r.Active != nil && r.Active.Tags.Generation < members[0].Tags.Generation {
			r.Retired, r.Active = append(r.Retired, r.Active), nil
		}
	}
}
