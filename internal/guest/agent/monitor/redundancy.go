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

// This file runs the external checks, which instances can't run themselves: the replication state of database clusters, and the health check of an
// instance that has the tag app.KeyCheck. Package redundancy evaluates the results, and this file turns its findings into alerts.
//
// An alert is "open" from its report until it is resolved. Its "scopes" name the things that a poll must be able to observe in order to resolve it, such
// as an App or its checks. While a poll marks one of them in unknownScopes, the alert stays open, even if the poll doesn't find the problem.

const (
	// checkInterval is the time until the next check after one has passed. These checks cost the server much more than listing the instances.
	// Together with memberGrace, the interval still ensures a report within five minutes.
	checkInterval = 150 * time.Second
	// recheckInterval is used instead after a check has failed.
	recheckInterval = 20 * time.Second
	// defaultFailureThreshold is how many times in a row the health check of an instance must fail for the instance to count as unhealthy.
	defaultFailureThreshold = 3
	// checkBudget is the time after which a poll starts no further check, so that the poll ends within pollTimeout.
	checkBudget = 5 * time.Second

	// memberGrace is longer than a failover or the restart of a cluster member.
	memberGrace = 90 * time.Second
	// behindGrace gives a member time to copy a large database.
	behindGrace = 30 * time.Minute
)

// problemGrace is how long each kind of problem must last before it is reported. deadGrace is just longer than the restart of an instance.
var problemGrace = map[redundancy.Kind]time.Duration{
	redundancy.Outage: memberGrace, redundancy.Failing: memberGrace, redundancy.AtRisk: memberGrace, redundancy.Behind: behindGrace,
	redundancy.Missing: deadGrace, redundancy.Outdated: deadGrace, redundancy.Crowded: deadGrace,
}

// checkResult is the latest result of the checks of one App.
type checkResult struct {
	nextCheck  time.Time            // when to check again
	startTimes map[string]time.Time // the start time of each instance that was running during the check

	cluster  redundancy.Findings
	statuses map[string]launcher.Status // the health of each instance that has app.KeyCheck
	failures map[string]int             // consecutive failed health checks of each instance
}

// runExternalChecks runs the checks that are due, longest overdue first, and stores the results in m.checkResults. It starts no further check
// once budget has elapsed.
func (m *Monitor) runExternalChecks(ctx context.Context, p project, budget time.Duration) {
	var apps []inventory.App
	for _, ownerApps := range p.apps {
		for _, a := range ownerApps {
			isDatabaseCluster := m.Checker.ShouldInspect(a)
			if isDatabaseCluster || slices.ContainsFunc(a.Instances(), needsExternalCheck) {
				apps = append(apps, a)
			}
		}
	}
	maps.DeleteFunc(m.checkResults, func(name string, _ checkResult) bool {
		return !slices.ContainsFunc(apps, func(a inventory.App) bool { return a.Name == name })
	})
	slices.SortFunc(apps, func(a, b inventory.App) int {
		return m.checkResults[a.Name].nextCheck.Compare(m.checkResults[b.Name].nextCheck)
	})

	began := m.Clock.Now()
	for _, a := range apps {
		last := m.checkResults[a.Name]
		hasChanged := !maps.EqualFunc(last.startTimes, startsOf(a), time.Time.Equal)
		if hasChanged { // instances have started or stopped, so the last result no longer applies
			last = checkResult{cluster: redundancy.Findings{IsUnknown: true}}
		}
		if now := m.Clock.Now(); !now.Before(last.nextCheck) && now.Sub(began) < budget {
			last = m.checkApp(ctx, a, last)
		}
		m.checkResults[a.Name] = last
	}
}

// needsExternalCheck reports whether the monitor has to run the health check of an instance.
func needsExternalCheck(i *inventory.Instance) bool {
	return i.Running() && i.Promoted() && i.Config[app.KeyCheck] != ""
}

// startsOf returns the start time of each running instance of an App.
func startsOf(a inventory.App) map[string]time.Time {
	all := map[string]time.Time{}
	for _, i := range a.Instances() {
		if i.Running() {
			all[i.Name] = i.LastStart
		}
	}
	return all
}

// checkApp inspects an App's cluster and probes its instances. last is the previous result.
func (m *Monitor) checkApp(ctx context.Context, a inventory.App, last checkResult) checkResult {
	next := checkResult{startTimes: startsOf(a), statuses: map[string]launcher.Status{}, failures: map[string]int{}}
	next.nextCheck = m.Clock.Now().Add(recheckInterval)
	if !m.readAddresses(ctx, a) {
		next.cluster.IsUnknown = true
		return next
	}

	next.cluster = m.Checker.Inspect(ctx, a, last.cluster)
	hasPassed := next.cluster.Outage == nil && !next.cluster.IsUnknown
	for _, member := range next.cluster.Members {
		hasPassed = hasPassed && member.Condition == renderer.Healthy
	}

	for _, i := range slices.DeleteFunc(a.Instances(), func(i *inventory.Instance) bool { return !needsExternalCheck(i) }) {
		status := m.Checker.Probe(ctx, i).Status
		hasPassed = hasPassed && status.IsReady()
		if status == launcher.Unhealthy {
			next.failures[i.Name] = last.failures[i.Name] + 1
		}
		if isUnconfirmed := status == launcher.Unhealthy && next.failures[i.Name] < m.failureThreshold; isUnconfirmed {
			status = launcher.Starting // neither healthy nor unhealthy yet
		}
		next.statuses[i.Name] = status
	}

	if hasPassed {
		next.nextCheck = m.Clock.Now().Add(checkInterval)
	}
	return next
}

// readAddresses fills in the IP addresses of the App's running instances that a check has to connect to, and reports whether it succeeded.
// readProject omits the addresses, because reading them for all instances in every poll would be too expensive.
func (m *Monitor) readAddresses(ctx context.Context, a inventory.App) bool {
	reader := inventory.Reader{Incus: m.Incus, Clock: m.Clock}
	for _, i := range a.Instances() {
		needsAddress := m.Checker.ShouldInspect(a) || len(redundancy.CheckOf(i.Config).Probes) > 0
		if !i.Running() || !needsAddress {
			continue
		}
		// Use a static address if there is one. Reading the instance's state costs the server more than the check itself.
		if fixed := inventory.FixedAddress(i.Devices); fixed.IsValid() {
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

// externalStatus returns the status of a running instance according to the checks in this file, or "" if they don't cover the instance.
func (m *Monitor) externalStatus(i *inventory.Instance) string {
	last := m.checkResults[i.Tags.App]
	member, isMember := last.cluster.Members[i.Name]
	switch {
	case last.cluster.Outage != nil:
		return statusClusterDown
	case !isMember:
		return string(last.statuses[i.Name])
	case member.Condition == renderer.Healthy:
		return string(launcher.Healthy)
	case member.IsStarting:
		return string(launcher.Starting)
	case member.Condition == renderer.CatchingUp:
		return statusCatchingUp
	}
	return statusNotReplicating
}

// The statuses of cluster members. They are only displayed; the corresponding alerts come from redundancyAlerts.
const (
	statusClusterDown    = "cluster unhealthy"
	statusCatchingUp     = "catching up"
	statusNotReplicating = "not replicating"
)

// redundancyAlerts returns the alerts about the redundancy of one App, keyed by subject. It also marks in result the scopes that the last check could not
// decide, which keeps the open alerts with those scopes from being resolved.
func (m *Monitor) redundancyAlerts(a inventory.App, result pollResult) map[string]Alert {
	found := m.checkResults[a.Name].cluster
	scope := "checks of " + a.Name
	result.unknownScopes[scope] = found.IsUnknown || len(a.Unreachable()) > 0

	for _, i := range a.Instances() {
		member, isMember := found.Members[i.Name]
		_, isReported := m.state.Open["member "+i.Name] // the subject that package redundancy gives to a member's problem
		hasUnreportedProblem := isMember && member.Condition != renderer.Healthy && !isReported
		if found.IsUnknown || hasUnreportedProblem {
			result.unknownScopes[membersScope(i.Node)] = true
		}
		result.unknownScopes[scope] = result.unknownScopes[scope] || member.IsStarting
	}

	alerts := map[string]Alert{}
	for _, p := range redundancy.Evaluate(a, found) {
		alert := Alert{Kind: alertKind(p.Kind), Text: p.Brief(), Scopes: []string{ownerScope(a.Name), scope}, grace: problemGrace[p.Kind], details: p.String()}
		alerts[p.Subject] = alert
	}
	return alerts
}

// membersScope returns the scope that keeps the alert for an offline node open until the cluster members on that node are healthy or have their own
// alerts. Without it, a receiver would briefly show that all is well.
func membersScope(node string) string { return "members on " + node }

// mergeCrowdedAlerts merges the alerts of all Apps that have most of their members on one node into a single alert. Draining a node affects every database
// cluster in the same way, and one report is enough for that.
func (m *Monitor) mergeCrowdedAlerts(result pollResult) {
	const subject = "placement"
	var merged Alert
	for _, key := range slices.Sorted(maps.Keys(result.alerts)) {
		if alert := result.alerts[key]; alert.Kind == alertKind(redundancy.Crowded) {
			scopes := merged.Scopes
			merged = alert
			merged.Scopes = append(scopes, alert.Scopes...)
			delete(result.alerts, key)
		}
	}
	if merged.Kind == "" {
		return
	}

	merged.Text = "a cluster has lost its redundancy, because one node has most of its members. `homelabops status` tells more"
	result.alerts[subject] = merged

	// Add the current scopes to the open alert, so that it can't end while an apply is moving any of these clusters.
	if open, isOpen := m.state.Open[subject]; isOpen {
		open.Scopes = slices.Compact(slices.Sorted(slices.Values(append(open.Scopes, merged.Scopes...))))
		m.state.Open[subject] = open
	}
}

// runExternalChecksOnce is for a command that polls only once. It has no time budget, and a single failure makes an instance unhealthy.
func (m *Monitor) runExternalChecksOnce(ctx context.Context, p project) {
	m.failureThreshold = 1
	m.runExternalChecks(ctx, p, math.MaxInt64)
}
