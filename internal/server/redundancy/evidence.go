package redundancy

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file decides which cluster members count as broken. An apply rebuilds a Broken member, so a member only keeps that condition if rebuilding it
// is safe and it is not just slow. A Failing member is only reported.

// evidence combines the inspection by the App type with facts that the App type cannot know, such as how long each instance has been running.
type evidence struct {
	app        inventory.App
	class      app.Class
	dataPath   string // the folder with a member's data
	inspection renderer.Inspection
	previous   Findings // result of the previous inspection
	now        time.Time
}

// findings evaluates the evidence. A member is only rebuilt if the result marks it as Broken and not as starting.
func (e evidence) findings() Findings {
	switch {
	case e.inspection.Outage != nil && slices.ContainsFunc(e.app.Instances(), e.isStarting): // the cluster may still be coming up
		return Findings{IsUnknown: true}
	case e.inspection.Outage != nil:
		return Findings{Outage: e.inspection.Outage, WayOut: e.inspection.WayOut}
	case len(e.inspection.Members) == 0:
		return Findings{}
	}

	found := Findings{Members: map[string]Member{}, Risks: e.inspection.Risks, Warnings: e.inspection.Warnings}
	for _, r := range e.app.Replicas {
		if i := r.Active; i != nil && (i.Running() || i.Crashing) { // skip stopped instances, which an apply only has to start
			m := e.evaluateMember(i)
			found.Members[i.Name] = Member{Member: m, IsStarting: m.Condition != renderer.Healthy && e.isStarting(i)}
		}
	}
	return found
}

func (e evidence) isStarting(i *inventory.Instance) bool {
	return i.Running() && !i.Crashing && e.now.Sub(i.LastStart) < StartGracePeriod
}

var (
	errCrashes   = errors.New("it keeps crashing")
	errNoAddress = errors.New("the instance has no address")
)

// evaluateMember returns the state of a member, and corrects the condition that the App type has reported where necessary.
func (e evidence) evaluateMember(i *inventory.Instance) renderer.Member {
	m := e.inspection.Members[i.Name]
	switch {
	case m.Condition == renderer.Healthy:
		return m
	case i.Crashing:
		m.Condition, m.Cause = renderer.Broken, errCrashes
	case len(i.Addresses()) == 0:
		m.Condition, m.Cause = renderer.Failing, errNoAddress
	}

	// Downgrade a Broken member if it is making progress, or if it cannot be rebuilt safely.
	previousProgress := e.previous.Members[i.Name].Progress
	wouldLoseData := !m.Expendable && !e.hasDataVolume(i) // a member is expendable if the others are certain to have all its data
	switch {
	case m.Condition != renderer.Broken:
	case previousProgress > 0 && m.Progress > previousProgress:
		m.Condition = renderer.CatchingUp
	case wouldLoseData, !e.acceptsNewMember():
		m.Condition = renderer.Failing
	}
	return m
}

// hasDataVolume reports whether the member's data is on a volume, and so would survive a rebuild.
func (e evidence) hasDataVolume(i *inventory.Instance) bool {
	for device := range i.Mounts {
		if strings.HasPrefix(e.dataPath+"/", strings.TrimSuffix(i.Devices[device]["path"], "/")+"/") {
			return true
		}
	}
	return false
}

// acceptsNewMember reports whether one member can be replaced. In a cluster with a quorum (etcd and Galera), that requires all other members to be healthy.
func (e evidence) acceptsNewMember() bool {
	healthy := 0
	for _, m := range e.inspection.Members {
		if m.Condition == renderer.Healthy {
			healthy++
		}
	}
	return e.class != app.QuorumMember || healthy+1 >= replicasOf(e.app)
}

// replicasOf returns the number of replicas, including those that are missing or on an offline node.
func replicasOf(a inventory.App) int { return max(len(a.Layout().Replicas), len(a.Replicas)) }
