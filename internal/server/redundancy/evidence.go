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

// evidence is an inspection together with what the App type can't know, such as how long each instance has run.
type evidence struct {
	app      inventory.App
	class    app.Class
	dataPath string // the folder with a member's data
	seen     renderer.Inspection
	before   Findings
	now      time.Time
}

// weigh returns the findings. Only a member that is Broken in them, and is not starting, is rebuilt.
func (e evidence) weigh() Findings {
	switch {
	case e.seen.Outage != nil && slices.ContainsFunc(e.app.Instances(), e.isStarting):
		return Findings{IsUnknown: true}
	case e.seen.Outage != nil:
		return Findings{Outage: e.seen.Outage}
	case len(e.seen.Members) == 0:
		return Findings{}
	}

	found := Findings{Members: map[string]Member{}, Risks: e.seen.Risks, Warnings: e.seen.Warnings}
	for _, r := range e.app.Replicas {
		if i := r.Active; i != nil && (i.Running() || i.Crashing) { // an apply only has to start a stopped one
			m := e.weighMember(i)
			found.Members[i.Name] = Member{Member: m, IsStarting: m.Condition != renderer.Healthy && e.isStarting(i)}
		}
	}
	return found
}

func (e evidence) isStarting(i *inventory.Instance) bool {
	return i.Running() && !i.Crashing && e.now.Sub(i.LastStart) < StartTime
}

var (
	errCrashes   = errors.New("it keeps crashing")
	errNoAddress = errors.New("the instance has no address")
)

func (e evidence) weighMember(i *inventory.Instance) renderer.Member {
	m := e.seen.Members[i.Name]
	switch {
	case m.Condition == renderer.Healthy:
		return m
	case i.Crashing:
		m.Condition, m.Cause = renderer.Broken, errCrashes
	case len(i.Addresses()) == 0:
		m.Condition, m.Cause = renderer.Failing, errNoAddress
	}

	earlier := e.before.Members[i.Name].Progress
	wouldLoseData := !m.Expendable && !e.hasDataVolume(i)
	switch {
	case m.Condition != renderer.Broken:
	case earlier > 0 && m.Progress > earlier:
		m.Condition = renderer.CatchingUp
	case wouldLoseData, !e.acceptsNewMember():
		m.Condition = renderer.Failing
	}
	return m
}

func (e evidence) hasDataVolume(i *inventory.Instance) bool {
	for device := range i.Mounts {
		if strings.HasPrefix(e.dataPath+"/", strings.TrimSuffix(i.Devices[device]["path"], "/")+"/") {
			return true
		}
	}
	return false
}

// acceptsNewMember reports whether one member can be replaced. etcd and Galera need all others for that.
func (e evidence) acceptsNewMember() bool {
	healthy := 0
	for _, m := range e.seen.Members {
		if m.Condition == renderer.Healthy {
			healthy++
		}
	}
	return e.class != app.QuorumMember || healthy+1 >= replicasOf(e.app)
}

// replicasOf returns the number of replicas, including those that are missing or on an offline node.
func replicasOf(a inventory.App) int { return max(len(a.Layout().Replicas), len(a.Replicas)) }
