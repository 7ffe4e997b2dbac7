package monitor

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
)

// This file runs the checks that the instances can't run themselves, and reports the verdict of package redundancy.

const (
	// checkInterval is the time between two checks that have passed. They cost the server much more than a look at the instances.
	// Together with memberGrace, it keeps a report within five minutes.
	checkInterval = 150 * time.Second
	// recheckInterval takes its place after a check has failed.
	recheckInterval = 20 * time.Second
	// probeRetries is how often the check of a single instance must fail in a row.
	probeRetries = 3
	// checksLimit is the time in a round after which no further check begins, so that the round ends within lookLimit.
	checksLimit = 5 * time.Second

	// memberGrace outlasts a failover, and the restart of a member.
	memberGrace = 90 * time.Second
	// behindGrace lets a member copy a large database.
	behindGrace = 30 * time.Minute
)

var problemGrace = map[redundancy.Kind]time.Duration{
	redundancy.Outage: memberGrace, redundancy.Failing: memberGrace, redundancy.AtRisk: memberGrace, redundancy.Behind: behindGrace,
	redundancy.Missing: deadGrace, redundancy.Outdated: deadGrace, redundancy.Crowded: deadGrace,
}

// checked is the latest result of the checks of one App.
type checked struct {
	due     time.Time
	started map[string]time.Time // the instances that ran at that time, with their starts

	cluster  redundancy.Findings
	statuses map[string]launcher.Status // of the instances that have app.KeyCheck
	failures map[string]int             // in a row
}

// runChecks repeats the checks that are due, the longest overdue first. limit is the time after which it begins no further check.
func (m *Monitor) runChecks(ctx context.Context, p project, limit time.Duration) {
	var apps []inventory.App
	for _, ofOwner := range p.apps {
		for _, a := range ofOwner {
			if m.Checker.Inspects(a) || slices.ContainsFunc(a.Instances(), needsProbe) {
				apps = append(apps, a)
			}
		}
	}
	maps.DeleteFunc(m.checks, func(name string, _ checked) bool {
		return !slices.ContainsFunc(apps, func(a inventory.App) bool { return a.Name == name })
	})
	slices.SortFunc(apps, func(a, b inventory.App) int { return m.checks[a.Name].due.Compare(m.checks[b.Name].due) })

	began := m.Clock.Now()
	for _, a := range apps {
		last := m.checks[a.Name]
		hasChanged := !maps.EqualFunc(last.started, startsOf(a), time.Time.Equal)
		if hasChanged { // the result is about other instances
			last = checked{cluster: redundancy.Findings{IsUnknown: true}}
		}
		if now := m.Clock.Now(); !now.Before(last.due) && now.Sub(began) < limit {
			last = m.check(ctx, a, last)
		}
		m.checks[a.Name] = last
	}
}

func needsProbe(i *inventory.Instance) bool {
	return i.Running() && i.Promoted() && i.Config[app.KeyCheck] != ""
}

func startsOf(a inventory.App) map[string]time.Time {
	all := map[string]time.Time{}
	for _, i := range a.Instances() {
		if i.Running() {
			all[i.Name] = i.LastStart
		}
	}
	return all
}

func (m *Monitor) check(ctx context.Context, a inventory.App, last checked) checked {
	next := checked{started: startsOf(a), statuses: map[string]launcher.Status{}, failures: map[string]int{}}
	next.due = m.Clock.Now().Add(recheckInterval)
	if !m.readAddresses(ctx, a) {
		next.cluster.IsUnknown = true
		return next
	}

	next.cluster = m.Checker.Inspect(ctx, a, last.cluster)
	hasPassed := next.cluster.Outage == nil && !next.cluster.IsUnknown
	for _, member := range next.cluster.Members {
		hasPassed = hasPassed && member.Condition == renderer.Healthy
	}

	for _, i := range slices.DeleteFunc(a.Instances(), func(i *inventory.Instance) bool { return !needsProbe(i) }) {
		status := m.Checker.Probe(ctx, i).Status
		hasPassed = hasPassed && status.IsReady()
		if status == launcher.Unhealthy {
			next.failures[i.Name] = last.failures[i.Name] + 1
		}
		if isUnconfirmed := status == launcher.Unhealthy && next.failures[i.Name] < m.probeRetries; isUnconfirmed {
			status = launcher.Starting
		}
		next.statuses[i.Name] = status
	}

	if hasPassed {
		next.due = m.Clock.Now().Add(checkInterval)
	}
	return next
}

// readAddresses fills in the addresses of the running instances that need a check. A list with addresses would cost too much in each round.
func (m *Monitor) readAddresses(ctx context.Context, a inventory.App) bool {
	reader := inventory.Reader{Incus: m.Incus, Clock: m.Clock}
	for _, i := range a.Instances() {
		needsAddress := m.Checker.Inspects(a) || len(redundancy.CheckOf(i.Config).Probes) > 0
		if !i.Running() || !needsAddress {
			continue
		}
		if fixed := inventory.FixedAddress(i.Devices); fixed.IsValid() { // the state of an instance costs the server more than its check
			i.IPv4 = fixed.String()
			continue
		}

		full, err := reader.Instance(ctx, a.Name, i.Name)
		if err != nil || full == nil {
			return false
		}
		i.IPv4, i.IPv6 = full.IPv4, full.IPv6
	}
	return true
}

// checkedStatus returns the status of a running instance that doesn't check itself; empty if the monitor doesn't check it either.
func (m *Monitor) checkedStatus(i *inventory.Instance) string {
	last := m.checks[i.Tags.App]
	member, isMember := last.cluster.Members[i.Name]
	switch {
	case last.cluster.Outage != nil:
		return clusterDown
	case !isMember:
		return string(last.statuses[i.Name])
	case member.Condition == renderer.Healthy:
		return string(launcher.Healthy)
	case member.IsStarting:
		return string(launcher.Starting)
	case member.Condition == renderer.CatchingUp:
		return catchingUp
	}
	return notReplicating
}

// The statuses of the members of a cluster. Their troubles come from redundancyTroubles.
const (
	clusterDown    = "cluster unhealthy"
	catchingUp     = "catching up"
	notReplicating = "not replicating"
)

// redundancyTroubles returns the troubles of one App, by subject.
func (m *Monitor) redundancyTroubles(a inventory.App, s sight) map[string]Alert {
	found := m.checks[a.Name].cluster
	scope := "checks of " + a.Name
	s.unclear[scope] = found.IsUnknown || len(a.Unreachable()) > 0

	for _, i := range a.Instances() {
		member, isMember := found.Members[i.Name]
		_, isReported := m.ledger.Open["member "+i.Name]
		if found.IsUnknown || (isMember && member.Condition != renderer.Healthy && !isReported) {
			s.unclear[membersOn(i.Node)] = true
		}
		s.unclear[scope] = s.unclear[scope] || member.IsStarting
	}

	troubles := map[string]Alert{}
	for _, p := range redundancy.Evaluate(a, found) {
		t := Alert{Kind: kind(p.Kind), Text: p.Brief(), Scopes: []string{ofOwner(a.Name), scope}, grace: problemGrace[p.Kind], full: p.String()}
		troubles[p.Subject] = t
	}
	return troubles
}

// membersOn is the scope that keeps the trouble of an offline node open until its members are healthy, or have troubles of their own.
// Otherwise a receiver would turn green in between.
func membersOn(node string) string { return "members on " + node }

// mergeCrowding replaces the troubles of all Apps that have most members on one node with a single one. A drained node affects all clusters
// of a site, and one report is enough for that.
func (m *Monitor) mergeCrowding(s sight) {
	const subject = "placement"
	var merged Alert
	for _, one := range slices.Sorted(maps.Keys(s.troubles)) {
		if t := s.troubles[one]; t.Kind == kind(redundancy.Crowded) {
			scopes := merged.Scopes
			merged = t
			merged.Scopes = append(scopes, t.Scopes...)
			delete(s.troubles, one)
		}
	}
	if merged.Kind == "" {
		return
	}

	merged.Text = "a cluster has lost its redundancy, because one node has most of its members. `homelabops status` tells more"
	s.troubles[subject] = merged
	if open, isOpen := m.ledger.Open[subject]; isOpen { // it ends only when no apply moves any of these clusters
		open.Scopes = slices.Compact(slices.Sorted(slices.Values(append(open.Scopes, merged.Scopes...))))
		m.ledger.Open[subject] = open
	}
}

// checkOnce is runChecks for a command, which has only one look.
func (m *Monitor) checkOnce(ctx context.Context, p project) {
	m.probeRetries = 1
	m.runChecks(ctx, p, math.MaxInt64)
}
