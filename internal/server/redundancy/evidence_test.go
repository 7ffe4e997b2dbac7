package redundancy

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

var noon = time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)

// deployed returns an App named db with one replica on each of some nodes, in a cluster of m1, m2 and m3.
func deployed(nodes ...string) inventory.App {
	a := inventory.App{Name: "db", Replicas: map[string]*inventory.Replica{}, Groups: map[string][]string{"m1": {"one"}}}
	a.Nodes = map[string]app.NodeStatus{"m1": app.NodeOnline, "m2": app.NodeOnline, "m3": app.NodeOnline}
	layout := app.Layout{Revision: 1, IsCluster: true}
	for n := range nodes {
		layout.Replicas = append(layout.Replicas, fmt.Sprint(n))
	}

	for n, node := range nodes {
		a.Replicas[fmt.Sprint(n)] = &inventory.Replica{Active: &inventory.Instance{
			Name: fmt.Sprintf("db-%d-g0", n), Node: node, State: inventory.Running, IPv4: "192.0.2.1", LastStart: noon.Add(-time.Hour),
			Config:  map[string]string{app.KeyLayout: layout.Text()},
			Mounts:  map[string]inventory.Mount{"data": {}},
			Devices: map[string]map[string]string{"data": {"path": "/data"}},
		}}
	}
	return a
}

func TestOnlyAMemberThatStaysBrokenIsRebuilt(t *testing.T) {
	t.Parallel()
	const suspect = "db-2-g0"
	set := func(e *evidence, name string, m renderer.Member) { e.inspection.Members[name] = m }
	withoutVolume := func(i *inventory.Instance) { i.Devices["data"]["path"] = "/dat" }

	for name, row := range map[string]struct {
		change func(e *evidence, i *inventory.Instance)
		want   string
	}{
		"broken": {func(*evidence, *inventory.Instance) {}, "rebuilt, volumes kept"},
		"expendable": {func(e *evidence, _ *inventory.Instance) {
			set(e, suspect, renderer.Member{Condition: renderer.Broken, Expendable: true})
		}, "rebuilt"},
		"healthy": {func(e *evidence, _ *inventory.Instance) {
			set(e, suspect, renderer.Member{Condition: renderer.Healthy})
		}, "healthy"},
		"cut off": {func(e *evidence, _ *inventory.Instance) {
			set(e, suspect, renderer.Member{Condition: renderer.Failing})
		}, "failing"},
		"just booted": {func(_ *evidence, i *inventory.Instance) { i.LastStart = noon }, "starting"},
		"stopped":     {func(_ *evidence, i *inventory.Instance) { i.State = inventory.Stopped }, "not judged"},
		"no address":  {func(_ *evidence, i *inventory.Instance) { i.IPv4 = "" }, "failing"},
		"no volume":   {func(_ *evidence, i *inventory.Instance) { withoutVolume(i) }, "failing"},
		"no volume, but expendable": {func(e *evidence, i *inventory.Instance) {
			withoutVolume(i)
			set(e, suspect, renderer.Member{Condition: renderer.Broken, Expendable: true})
		}, "rebuilt"},
		"no volume, and being cloned": {func(e *evidence, i *inventory.Instance) {
			withoutVolume(i)
			set(e, suspect, renderer.Member{Condition: renderer.CatchingUp})
		}, "catching up"},
		"healthy after a boot": {func(e *evidence, i *inventory.Instance) {
			i.LastStart = noon
			set(e, suspect, renderer.Member{Condition: renderer.Healthy})
		}, "healthy"},
		"healthy after crashes": {func(e *evidence, i *inventory.Instance) {
			i.Crashing = true
			set(e, suspect, renderer.Member{Condition: renderer.Healthy})
		}, "healthy"},
		"crashing": {func(e *evidence, i *inventory.Instance) {
			i.Crashing, i.LastStart = true, noon
			set(e, suspect, renderer.Member{Condition: renderer.Failing})
		}, "rebuilt, volumes kept"},
		"given up after crashes": {func(e *evidence, i *inventory.Instance) {
			i.Crashing, i.State = true, inventory.Stopped
			delete(e.inspection.Members, suspect)
		}, "rebuilt, volumes kept"},
		"replays": {func(e *evidence, _ *inventory.Instance) {
			e.previous.Members = map[string]Member{suspect: {Member: renderer.Member{Progress: 9}}}
		}, "catching up"},
		"is stuck": {func(e *evidence, _ *inventory.Instance) {
			e.previous.Members = map[string]Member{suspect: {Member: renderer.Member{Progress: 10}}}
		}, "rebuilt, volumes kept"},
		"one of two broken standbys": {func(e *evidence, _ *inventory.Instance) {
			set(e, "db-1-g0", renderer.Member{Condition: renderer.Broken})
		}, "rebuilt, volumes kept"},
		"the only broken voter": {func(e *evidence, _ *inventory.Instance) { e.class = app.QuorumMember }, "rebuilt, volumes kept"},
		"one of two broken voters": {func(e *evidence, _ *inventory.Instance) {
			e.class = app.QuorumMember
			set(e, "db-1-g0", renderer.Member{Condition: renderer.Broken})
		}, "failing"},
		"a voter beside a missing one": {func(e *evidence, _ *inventory.Instance) {
			e.class = app.QuorumMember
			e.app.Replicas["1"].Active = nil
			delete(e.inspection.Members, "db-1-g0")
		}, "failing"},
		"no leader": {func(e *evidence, _ *inventory.Instance) { e.inspection.Outage = errors.New("no leader") }, "outage"},
		"no leader, and one has just been stopped": {func(e *evidence, i *inventory.Instance) {
			e.inspection.Outage = errors.New("no leader")
			i.LastStart, i.State = noon, inventory.Stopped
		}, "outage"},
		"no leader after a power cut": {func(e *evidence, i *inventory.Instance) {
			e.inspection.Outage = errors.New("no leader")
			i.LastStart = noon
		}, "unknown"},
		"no cluster": {func(e *evidence, _ *inventory.Instance) { e.inspection.Members = nil }, "not judged"},
	} {
		e := evidence{app: deployed("m1", "m2", "m3"), class: app.Asymmetric, dataPath: "/data/db", now: noon}
		e.inspection.Members = map[string]renderer.Member{
			"db-0-g0": {Condition: renderer.Healthy}, "db-1-g0": {Condition: renderer.Healthy}, suspect: {Condition: renderer.Broken, Progress: 10},
		}
		i := e.app.Replicas["2"].Active
		row.change(&e, i)

		found := e.findings()
		found.MarkFaults(e.app)
		if got := describe(found, i); got != row.want {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

func describe(found Findings, i *inventory.Instance) string {
	m, isJudged := found.Members[i.Name]
	switch {
	case i.Fault != nil && i.Fault.KeepsVolumes:
		return "rebuilt, volumes kept"
	case i.Fault != nil:
		return "rebuilt"
	case found.IsUnknown:
		return "unknown"
	case found.Outage != nil:
		return "outage"
	case !isJudged:
		return "not judged"
	case m.IsStarting:
		return "starting"
	}
	return map[renderer.Condition]string{renderer.Healthy: "healthy", renderer.CatchingUp: "catching up", renderer.Failing: "failing"}[m.Condition]
}

func TestJudgeFindsWhatTheInstancesAloneTell(t *testing.T) {
	t.Parallel()
	relayout := func(a inventory.App, key string, change func(*app.Layout)) {
		layout := a.Layout()
		layout.Revision++
		change(&layout)
		a.Replicas[key].Active.Config = map[string]string{app.KeyLayout: layout.Text()}
	}

	for name, row := range map[string]struct {
		nodes  []string
		change func(a *inventory.App)
		want   string
	}{
		"spread":          {[]string{"m1", "m2", "m3"}, func(*inventory.App) {}, "[]"},
		"crowded":         {[]string{"m1", "m1", "m2"}, func(*inventory.App) {}, "[crowded]"},
		"five on three":   {[]string{"m1", "m1", "m2", "m2", "m3"}, func(*inventory.App) {}, "[]"},
		"a single server": {[]string{"m1", "m1", "m1"}, func(a *inventory.App) { a.Nodes = nil }, "[]"},
		"a group of one":  {[]string{"m1", "m1", "m1"}, func(a *inventory.App) { relayout(*a, "0", func(l *app.Layout) { l.Group = "one" }) }, "[]"},
		"no cluster":      {[]string{"m1", "m1", "m2"}, func(a *inventory.App) { relayout(*a, "0", func(l *app.Layout) { l.IsCluster = false }) }, "[]"},
		"pinned":          {[]string{"m1", "m1", "m1"}, func(a *inventory.App) { relayout(*a, "0", func(l *app.Layout) { l.Pinned = true }) }, "[]"},
		"node removed":    {[]string{"m1", "m2", "m3"}, func(a *inventory.App) { delete(a.Replicas, "0") }, "[missing]"},
		"missed an update": {[]string{"m1", "m2", "m3"}, func(a *inventory.App) {
			relayout(*a, "1", func(l *app.Layout) { l.Outdated = []string{"0"} })
		}, "[outdated]"},
		"missed its removal": {[]string{"m1", "m2", "m3"}, func(a *inventory.App) {
			relayout(*a, "1", func(l *app.Layout) { l.Replicas = l.Replicas[:2] })
		}, "[outdated]"},
		"node offline": {[]string{"m1", "m2", "m3"}, func(a *inventory.App) {
			delete(a.Replicas, "2")
			a.Hidden = []string{"db-2-g0"}
		}, "[]"},
		"another App's node offline": {[]string{"m1", "m2", "m3"}, func(a *inventory.App) {
			delete(a.Replicas, "2")
			a.Hidden = []string{"db-proxy-0"}
		}, "[missing]"},
	} {
		a := deployed(row.nodes...)
		row.change(&a)

		kinds := []Kind{}
		for _, p := range Evaluate(a, Findings{}) {
			kinds = append(kinds, p.Kind)
		}
		if got := fmt.Sprint(kinds); got != row.want {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}
