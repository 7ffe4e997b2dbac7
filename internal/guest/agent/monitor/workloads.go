package monitor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
)

// This file determines the status of each instance of an owner (a stack, an App or a single instance), and raises alerts for instances that are
// stopped, unhealthy or in a crash loop.
//
// An alert's Scopes name the things that it is about, such as an owner or an instance. While a poll can't determine the state of one of them
// (result.unknownScopes), the alert is not resolved. An alert's grace is how long the problem must last before it is reported.

// checkOwner raises the alerts for the replicas of an owner. It raises none while the owner is locked, because an apply stops instances on purpose.
// If an apply was interrupted, it raises a single alert for that instead of one for each replica.
func (m *Monitor) checkOwner(ctx context.Context, p project, owner string, result pollResult) {
	scope := ownerScope(owner)
	alerts := map[string]Alert{}
	wasInterrupted := false
	for _, a := range p.apps[owner] {
		wasInterrupted = wasInterrupted || (a.WasInterrupted() && !a.Halted()) // halted means stopped on purpose, by `running = false`
		maps.Copy(alerts, m.redundancyAlerts(a, result))
		for _, replica := range a.Replicas {
			i := replica.Active
			if i == nil {
				continue
			}

			subject := subjectOf(i)
			alert, isKnown := m.instanceAlert(ctx, p, subject, i)
			result.unknownScopes[i.Name] = !isKnown
			if alert.Kind != "" {
				alert.Scopes = []string{scope, i.Name}
				alerts[subject] = alert
			}
		}
	}
	if len(alerts) == 0 && !wasInterrupted {
		return
	}

	switch {
	case m.isLocked(ctx, owner):
		result.unknownScopes[scope] = true // keeps the owner's open alerts from being resolved
	case wasInterrupted:
		for _, a := range p.apps[owner] {
			for _, name := range a.Names() {
				result.unknownScopes[name] = true
			}
		}
		text := interruptedText(owner, p.apps[owner])
		result.alerts["update of "+owner] = Alert{Kind: kindInterrupted, Text: text, Scopes: []string{scope, scopeNodes}, grace: lockGrace}
	default:
		maps.Copy(result.alerts, alerts)
	}
}

// subjectOf returns the alert subject for an instance. It names the replica, so that an alert carries over when the instance is replaced.
func subjectOf(i *inventory.Instance) string {
	return fmt.Sprintf("replica %s of %s", i.Tags.Replica, i.Tags.App)
}

func interruptedText(owner string, apps []inventory.App) string {
	var down []string
	for _, a := range apps {
		if !a.Halted() && !slices.ContainsFunc(a.Instances(), (*inventory.Instance).Running) {
			down = append(down, a.Name)
		}
	}

	text := fmt.Sprintf("an update of %s was interrupted. ", owner)
	if len(down) > 0 {
		text += fmt.Sprintf("Not running: %s. ", inventory.Joined(down))
	}
	return text + "Run `terraform apply`"
}

// instanceAlert returns the alert for an instance, or the zero Alert if there is no problem. isKnown is false if it is too early to tell, for example
// while the instance is starting.
func (m *Monitor) instanceAlert(ctx context.Context, p project, subject string, i *inventory.Instance) (alert Alert, isKnown bool) {
	if i.Config[app.KeyRestarting] != "" && !i.Halted {
		command := strings.TrimSpace("homelabops restart " + ownerOf(i.Config) + " " + i.Config[app.KeyService])
		text := fmt.Sprintf("a restart of %s was interrupted, so it may get no requests. Run `%s`", i.Name, command)
		return Alert{Kind: kindInterrupted, Text: text, grace: lockGrace}, true
	}

	raw := p.instance(i.Name)
	minUptime, isCrashing := m.detectCrashLoop(ctx, subject, i, raw.LastUsedAt)
	crashAlert := Alert{Kind: kindCrashing, Text: i.Name + " keeps crashing", MinUptime: minUptime}
	if isCrashing && i.Running() { // its health doesn't matter, so avoid opening the health file in a crashing instance
		return crashAlert, true
	}

	switch status := m.statusOf(ctx, p, i); {
	case status == statusHalted, status == statusCompleted:
		return alert, true
	case status == statusEvacuated:
		return alert, false
	case isCrashing:
		return crashAlert, true
	case status == statusStopped, status == statusFrozen:
		alert = Alert{Kind: kindDead, Text: fmt.Sprintf("%s is %s", i.Name, status), grace: deadGrace}

		// A node that has just booted may not have started the instance yet. That can't happen on the monitor's own node, where the monitor is
		// started last.
		wasRunningBeforeBoot := raw.Config["volatile.last_state.power"] == "RUNNING"
		if wasRunningBeforeBoot && raw.Location != p.self.Location {
			alert.grace = bootGrace
		}
		return alert, true
	case status == statusWaitsForDevice, status == statusWaitsForShare:
		return Alert{Kind: kindDead, Text: i.Name + " " + status, grace: deadGrace}, true
	case launcher.JobOf(i.Config) != nil:
		return m.jobAlert(ctx, i)
	case status == string(launcher.Unhealthy):
		return Alert{Kind: kindUnhealthy, Text: i.Name + " is unhealthy"}, true
	case status == statusPageBroken:
		return m.pageAlert(i), true
	case status == string(launcher.Unknown): // either the health could not be read, or the instance has no health check
		hasHealthCheck := instance.IsWatched(raw.Config) || needsExternalCheck(i) // run inside the instance, or by the monitor
		return alert, !hasHealthCheck
	default:
		return alert, status != string(launcher.Starting)
	}
}

// The statuses of an instance that is not running. A running instance normally has a launcher.Status, which is the health that the
// launcher, the provider's init process in the instance, reports.
const (
	statusStopped   = "stopped"
	statusFrozen    = "frozen"
	statusHalted    = "stopped (running = false)"
	statusCompleted = "completed"
	statusEvacuated = "evacuated"
)

// statusPageBroken is the status of an instance that passes its health check, but has a broken web page or port; see pages.go.
const statusPageBroken = "page broken"

// statusOf returns the status of an instance as it is shown to the user.
func (m *Monitor) statusOf(ctx context.Context, p project, i *inventory.Instance) string {
	raw := p.instance(i.Name)
	switch {
	case i.Running():
		if waiting := m.waitingStatus(ctx, raw); waiting != "" {
			return waiting
		}
		if launcher.JobOf(i.Config) != nil {
			return m.jobStatus(ctx, i)
		}
		// The monitor's own check of the instance, if it runs one, takes precedence over the health that the instance reports.
		status := cmp.Or(launcher.Status(m.externalStatus(i)), m.instanceClient().Health(ctx, raw).Status)
		m.recordHealth(p, i, status)
		if status.IsReady() && m.pageAlert(i).Kind != "" {
			return statusPageBroken
		}
		return string(status)
	case i.Halted:
		return statusHalted
	case i.Frozen():
		return statusFrozen
	case p.nodes[i.Node] == app.NodeEvacuated:
		return statusEvacuated
	case m.hasCompleted(ctx, raw):
		return statusCompleted
	}
	return statusStopped
}

// The statuses of a running instance whose program has not started, because the launcher is waiting for a device or a network share.
const (
	statusWaitsForDevice = "waits for a device"
	statusWaitsForShare  = "waits for a share"
)

// waitingStatus returns statusWaitsForDevice or statusWaitsForShare, or "" if the instance is not waiting.
func (m *Monitor) waitingStatus(ctx context.Context, raw incus.Instance) string {
	if m.launchedAt[raw.Name].Equal(raw.LastUsedAt) { // the program is known to have been launched since the instance's last start (LastUsedAt)
		return ""
	}

	switch waitsFor, err := m.instanceClient().WaitsFor(ctx, raw); {
	case strings.HasPrefix(waitsFor, launcher.WaitsForDevice):
		return statusWaitsForDevice
	case waitsFor != "":
		return statusWaitsForShare
	case err == nil && m.Clock.Now().Sub(raw.LastUsedAt) > launchWindow:
		m.launchedAt[raw.Name] = raw.LastUsedAt
	}
	return ""
}

// launchWindow is how long after its start an instance may still begin to wait. After that, waitingStatus stops checking until the next start.
const launchWindow = 5 * time.Minute

// exitResult caches how the run of an instance that began at start has ended.
type exitResult struct {
	start  time.Time
	failed bool
}

// hasCompleted reports whether a stopped instance is a job that is allowed to exit and has not failed. An unknown exit status counts as success,
// because a reboot may delete the record of it.
func (m *Monitor) hasCompleted(ctx context.Context, raw incus.Instance) bool {
	// The tag KeyExitPolicy has three cases. If it is missing, the instance is no job. With MustEnd, a stopped instance always counts as completed. With
	// MayEnd, its exit status decides.
	if ends := raw.Config[app.KeyExitPolicy]; ends != app.MayEnd {
		return ends == app.MustEnd
	}
	if known, has := m.exits[raw.Name]; has && known.start.Equal(raw.LastUsedAt) {
		return !known.failed
	}

	failure, known, err := m.Incus.GetInstanceExit(ctx, raw.Name)
	if err == nil && known {
		m.exits[raw.Name] = exitResult{raw.LastUsedAt, failure != ""}
	}
	return failure == ""
}

// maxRestarts is how many restarts of an instance are remembered for detecting a crash loop.
const maxRestarts = 3

// startHistory records the restarts of an instance that this process has observed.
type startHistory struct {
	created, last time.Time   // when the instance was created, and when it last started
	restarts      []time.Time // the last maxRestarts restarts at most
}

// detectCrashLoop records lastStart, the latest start time of an instance, and reports whether the instance is in a crash loop. If so, minUptime
// is how long it must keep running for the loop to count as over.
func (m *Monitor) detectCrashLoop(ctx context.Context, subject string, i *inventory.Instance, lastStart time.Time) (minUptime time.Duration, isCrashing bool) {
	history, isKnown := m.starts[subject]
	isSameInstance := history.created.Equal(i.Created)

	// A start by an apply is not a crash. An apply records in the tag KeyStarted when it started the instance, and i.Restarted is nil unless there was a
	// later start. Only an instance with a log volume has that tag. For the others, a new start counts as an apply's if an apply holds the owner's lock.
	startedByApply := i.Config[app.KeyStarted] != "" && i.Restarted == nil
	if i.Config[app.KeyStarted] == "" && isSameInstance && !lastStart.Equal(history.last) {
		startedByApply = m.isLocked(ctx, ownerOf(i.Config))
	}
	switch {
	case !isSameInstance, startedByApply:
		history.restarts = nil
	case !lastStart.Equal(history.last):
		history.restarts = append(history.restarts[max(len(history.restarts)+1-maxRestarts, 0):], lastStart)
	}
	m.starts[subject] = startHistory{i.Created, lastStart, history.restarts}

	until, isCrashing := logs.CrashLoopEnd(history.restarts)
	if isCrashing {
		minUptime = until.Sub(lastStart)
	} else if open := m.state.Open[subject]; open.Kind == kindCrashing && !startedByApply && (isSameInstance || !isKnown) {
		// The monitor itself has restarted and lost the history, so use the value in the stored alert.
		minUptime = open.MinUptime
	}
	return minUptime, minUptime > 0 && m.Clock.Now().Sub(lastStart) < minUptime // the elapsed time can be negative if the node's clock is ahead
}
