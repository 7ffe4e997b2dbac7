package preflight

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file estimates the downtime of an update for the plan's output. The estimate is the sum of the times to stop the old instances, copy or
// upgrade their data, start the new instances and pass the health gate. Earlier updates record their timings in instance tags.
//
// The "handover" is the time from the stop of an old instance to the start of its successor. The output calls it the time "to stop". An App's upstreams
// are the Apps that it depends on.

// Default timings, for steps that no earlier update has measured.
const (
	defaultHandoverTime = 2 * time.Second  // from the stop of the old instance to the start of the new one
	defaultLaunchTime   = time.Second      // for Incus to start an instance; also makes up for app.KeyStartup being in whole seconds
	defaultUpgradeTime  = 10 * time.Second // pg_upgrade --link and the statistics of a small catalog
	copyBytesPerSec     = 100 << 20        // speed of copying a volume
)

// Estimate is the expected downtime of a rollout that succeeds.
type Estimate struct {
	Time   time.Duration
	Policy plan.Policy // the rollout policy of the App with the longest HealthyDeadline

	Clients Clients // what clients experience during the downtime

	knownSteps   []string // describes each step that Time includes, such as "2s to stop"
	unknownSteps []string // describes each step of unknown duration, which Time leaves out
}

func (e *Estimate) add(d time.Duration, format string, args ...any) {
	if d > 0 {
		e.Time, e.knownSteps = e.Time+d, append(e.knownSteps, inSeconds(d)+" "+fmt.Sprintf(format, args...))
	}
}

// Add adds a step that only the caller knows about. purpose completes the step's description, as in "to dump and load the databases".
func (e *Estimate) Add(d time.Duration, purpose string) { e.add(d, "%s", purpose) }

func inSeconds(d time.Duration) string { return retry.Text(max(d.Round(time.Second), time.Second)) }

// Summary returns the estimated time in a form that suits a title, such as "about 14s".
func (e Estimate) Summary() string {
	if len(e.unknownSteps) > 0 {
		return "more than " + inSeconds(e.Time)
	}
	return "about " + inSeconds(e.Time)
}

// String lists the steps of the estimate, and says what clients experience.
func (e Estimate) String() string {
	lines := slices.Clone(e.knownSteps)
	for _, text := range slices.Compact(slices.Sorted(slices.Values(e.unknownSteps))) {
		lines = append(lines, "an unknown time "+text)
	}

	limit := e.Policy.HealthyDeadline
	if e.Policy.FollowsWork { // the user has set no deadline, so it is extended while the instance makes progress
		limit = max(limit, verdict.WritingLimit)
	}
	text := fmt.Sprintf("Expected: %s. A migration can take up to %s.", strings.Join(lines, "; "), retry.Text(limit))

	if e.Clients.SomeWait {
		text += " " + app.ClientsWait
	}
	if e.Clients.SkipHealthGate {
		text += " Without min_healthy_time, they reach the new version as soon as it listens."
	}
	if len(e.Clients.Errors) > 0 {
		text += "\n\n" + strings.Join(e.Clients.Errors, " ")
	}
	return text
}

// Downtime estimates how long clients can't use an App. changes holds either one App, or the services of a stack in their start order. If an App's
// replicas stop one after the other, the estimate is the downtime of the slowest replica.
func Downtime(ctx context.Context, changes []PlannedChange) Estimate {
	var e Estimate
	handover, hasMeasuredHandover := lastHandover(changes)
	if changes[0].Want.LeavesData() { // the update touches no data, so only the replaced services stop
		changes = slices.DeleteFunc(slices.Clone(changes), func(c PlannedChange) bool { return !c.Plan.Has(plan.Replace) })
		e.add(defaultLaunchTime, "to stop")
	} else if hasMeasuredHandover {
		e.add(handover, "to stop, as last time")
	} else {
		e.add(defaultHandoverTime, "to stop")
	}

	// An App starts after its upstreams, so the total start time is that of the longest chain of dependencies.
	var slowest startupTime
	startupByApp := map[string]startupTime{}
	for _, c := range changes {
		c.addDataSteps(ctx, &e, hasMeasuredHandover)

		var chain startupTime
		upstreamNames := c.Want.App.Named()
		for _, name := range upstreamNames {
			if startupByApp[name].software > chain.software {
				chain = startupByApp[name]
			}
		}

		var own startupTime
		if !c.Want.KeepsRunning { // otherwise the update doesn't stop the App
			own = c.estimateStartup()
		}
		// An App waits for the first passing check of its upstreams, but not for the rest of their health gates.
		chain.software, chain.gate = chain.software+own.software, own.gate
		startupByApp[c.Want.App.Name] = chain
		if chain.total() > slowest.total() {
			slowest = chain
		}

		if c.Want.Rollout.HealthyDeadline > e.Policy.HealthyDeadline {
			e.Policy = c.Want.Rollout
		}
		// Upstreams whose data is rolled back together with the App must stop for the snapshots too.
		if stoppedUpstreams := c.Plan.Owned; !hasMeasuredHandover && len(stoppedUpstreams) > 0 {
			e.unknownSteps = append(e.unknownSteps, "to restart "+inventory.Joined(stoppedUpstreams))
		}
	}

	e.add(slowest.software, "to start")
	e.add(slowest.gate, "for rollout.min_healthy_time")
	e.Clients = predictClients(changes, e)
	return e
}

// startupTime is the time from the start of an App until it gets clients.
type startupTime struct {
	software time.Duration // until the first health check passes
	gate     time.Duration // from then until the health gate lets clients in
}

func (s startupTime) total() time.Duration { return s.software + s.gate }

// estimateStartup estimates the startup time of the App without its upstreams, from the times recorded on its current instances.
func (c PlannedChange) estimateStartup() startupTime {
	startup, replicas := startupTime{software: defaultLaunchTime}, 0
	// A task is the plan for one replica. refreshed gives it the replica's instance (Current) as it is on the server now.
	for _, t := range c.Plan.Tasks {
		if t = c.refreshed(t); t.Action != plan.Remove {
			replicas++
		}
		if t.Current != nil {
			seconds, _ := strconv.Atoi(t.Current.Config[app.KeyStartup]) // 0 for an instance from an earlier release of the provider
			startup.software = max(startup.software, defaultLaunchTime+time.Duration(seconds)*time.Second)
		}
	}

	// The health gate is downtime only if it holds clients back. Otherwise they reach the instance as soon as it listens.
	a := c.Want.App
	isOneOffJob := a.Config[app.KeyExitPolicy] == app.MustEnd
	isLongRunningService := a.IsService() && !isOneOffJob
	if c.Want.Endpoint != nil || len(a.Ports) > 0 || c.Plan.Strategy == plan.MajorUpgrade || isLongRunningService {
		startup.gate = c.Want.Rollout.MinHealthyTime
	}
	stopsWithOtherApps := a.SharesRestorePoints() // their data is snapshotted at the same moment
	onlyRestarts := stopsWithOtherApps && !c.Plan.Has(plan.Create, plan.Replace)
	if c.Want.LeavesData() || onlyRestarts || replicas == 0 {
		startup.gate = 0
	}

	// Replicas that were all stopped together start again in batches.
	rounds := min(replicas, 1)
	stopsAllReplicas := c.Plan.Joint || stopsWithOtherApps // in a joint update, the old instances stop, and then the new ones start together
	if parallel := max(c.Want.Rollout.Parallel(c.Want.Replicas, replicas), 1); stopsAllReplicas {
		rounds = (replicas + parallel - 1) / parallel
	}
	return startupTime{startup.software * time.Duration(rounds), startup.gate}
}

// lastHandover returns the most recently measured time from the stop of an old instance to the start of its successor (app.KeyHandover).
func lastHandover(changes []PlannedChange) (handover time.Duration, measured bool) {
	var newest time.Time
	for _, c := range changes {
		for _, i := range c.Seen.Instances() {
			if d, err := time.ParseDuration(i.Config[app.KeyHandover]); err == nil && d > 0 && !i.Created.Before(newest) {
				handover = d
				newest = i.Created
				measured = true
			}
		}
	}
	return handover, measured
}

// addDataSteps adds to e the time to copy the volumes of the replica with the most data, and the time for a major upgrade. hasMeasuredHandover says
// whether e already includes a measured handover time, which covers the snapshots of the last update.
func (c PlannedChange) addDataSteps(ctx context.Context, e *Estimate, hasMeasuredHandover bool) {
	var maxBytes int64
	isMajorUpgrade := c.Plan.Strategy == plan.MajorUpgrade
	for _, t := range c.Plan.Tasks {
		if t = c.refreshed(t); t.Current == nil || c.Want.LeavesData() {
			continue
		}

		var bytes int64
		for device, mounted := range t.Current.Mounts {
			snapshotsAreCopies := fleet.Find(c.Site.Pools, mounted.Pool).Driver == "dir"
			isMoved := t.MovesData(device) // to another pool or node
			switch {
			case isMoved && c.Volumes.CanCopyAhead: // most of the data is copied while the old instance still serves
				e.unknownSteps = append(e.unknownSteps, "to copy what changes during the first copy")
			case isMoved, isMajorUpgrade && snapshotsAreCopies:
				used := c.Volumes.Usage(ctx, t.Current.LocationOf(device), mounted.Volume)
				if bytes += max(used, 0); used < 0 {
					e.unknownSteps = append(e.unknownSteps, "to copy volume "+mounted.Volume+", whose pool reports no size")
				}
			case snapshotsAreCopies && !hasMeasuredHandover:
				e.unknownSteps = append(e.unknownSteps, "to copy volume "+mounted.Volume+" into its snapshot")
			case snapshotsAreCopies: // the measured handover includes the copy, but at the volume's earlier size
				e.unknownSteps = append(e.unknownSteps, "to copy what volume "+mounted.Volume+" has gained since the last update")
			}
		}
		maxBytes = max(maxBytes, bytes)
	}

	e.add(time.Duration(float64(maxBytes)/copyBytesPerSec*float64(time.Second)), "to copy %s at 100 MiB/s", humanize.IBytes(uint64(maxBytes)))
	if isMajorUpgrade {
		e.add(defaultUpgradeTime, "to upgrade the data, and longer with many tables or with indexes to rebuild. The apply logs the time of its rehearsal")
	}
}
