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

// What an estimate assumes where no earlier update has measured it.
const (
	usualHandover = 2 * time.Second
	usualLaunch   = time.Second      // Incus starts an instance; this also covers the fraction that app.KeyStartup lacks
	usualUpgrade  = 10 * time.Second // pg_upgrade --link and the statistics of a small catalog
	bytesPerSec   = 100 << 20        // of a copy
)

// Estimate is the expected downtime of a rollout that succeeds.
type Estimate struct {
	Time   time.Duration
	Policy plan.Policy // with the longest HealthyDeadline

	Clients Clients

	parts   []string
	unknown []string // what Time leaves out
}

func (e *Estimate) add(d time.Duration, format string, args ...any) {
	if d > 0 {
		e.Time, e.parts = e.Time+d, append(e.parts, inSeconds(d)+" "+fmt.Sprintf(format, args...))
	}
}

// Add adds a part that the engine doesn't know.
func (e *Estimate) Add(d time.Duration, purpose string) { e.add(d, "%s", purpose) }

func inSeconds(d time.Duration) string { return retry.Text(max(d.Round(time.Second), time.Second)) }

// About returns the time for a title, such as "about 14s".
func (e Estimate) About() string {
	if len(e.unknown) > 0 {
		return "more than " + inSeconds(e.Time)
	}
	return "about " + inSeconds(e.Time)
}

// String explains the estimate.
func (e Estimate) String() string {
	lines := slices.Clone(e.parts)
	for _, text := range slices.Compact(slices.Sorted(slices.Values(e.unknown))) {
		lines = append(lines, "an unknown time "+text)
	}

	limit := e.Policy.HealthyDeadline
	if e.Policy.FollowsWork {
		limit = max(limit, verdict.WritingLimit)
	}
	text := fmt.Sprintf("Expected: %s. A migration can take up to %s.", strings.Join(lines, "; "), retry.Text(limit))

	if e.Clients.Waits {
		text += " " + app.ClientsWait
	}
	if e.Clients.AtOnce {
		text += " Without min_healthy_time, they reach the new version as soon as it listens."
	}
	if len(e.Clients.Errors) > 0 {
		text += "\n\n" + strings.Join(e.Clients.Errors, " ")
	}
	return text
}

// Downtime estimates how long clients can't use an App, or the Apps of a stack in the order in which they start. For an App whose replicas stop
// one after the other, it is the time of the slowest.
func Downtime(ctx context.Context, changes []PlannedChange) Estimate {
	var e Estimate
	handover, measured := lastHandover(changes)
	if changes[0].Want.LeavesData() {
		changes = slices.DeleteFunc(slices.Clone(changes), func(c PlannedChange) bool { return !c.Plan.Has(plan.Replace) })
		e.add(usualLaunch, "to stop")
	} else if measured {
		e.add(handover, "to stop, as last time")
	} else {
		e.add(usualHandover, "to stop")
	}
	var slowest start
	starts := map[string]start{}
	for _, c := range changes {
		c.addData(ctx, &e, measured)
		var s start
		for _, name := range c.Want.App.Named() {
			if starts[name].software > s.software {
				s = starts[name]
			}
		}
		var own start
		if !c.Want.KeepsRunning {
			own = c.start()
		}
		s.software, s.gate = s.software+own.software, own.gate // a dependent starts at the first passing check
		starts[c.Want.App.Name] = s
		if s.total() > slowest.total() {
			slowest = s
		}
		if c.Want.Rollout.HealthyDeadline > e.Policy.HealthyDeadline {
			e.Policy = c.Want.Rollout
		}
		if !measured && len(c.Plan.Owned) > 0 {
			e.unknown = append(e.unknown, "to restart "+inventory.Joined(c.Plan.Owned))
		}
	}
	e.add(slowest.software, "to start")
	e.add(slowest.gate, "for rollout.min_healthy_time")
	e.Clients = clientsOf(changes, e)
	return e
}

// start is how long it takes until an App and its upstreams get clients.
type start struct{ software, gate time.Duration }

func (s start) total() time.Duration { return s.software + s.gate }

func (c PlannedChange) start() start {
	s, count := start{software: usualLaunch}, 0
	for _, t := range c.Plan.Tasks {
		if t = c.refreshed(t); t.Action != plan.Remove {
			count++
		}
		if t.Current != nil {
			seconds, _ := strconv.Atoi(t.Current.Config[app.KeyStartup]) // earlier releases have not measured it
			s.software = max(s.software, usualLaunch+time.Duration(seconds)*time.Second)
		}
	}
	a, rounds := c.Want.App, min(count, 1)
	if c.Want.Endpoint != nil || len(a.Ports) > 0 || c.Plan.Strategy == plan.MajorUpgrade || (a.IsService() && a.Config[app.KeyEnds] != app.MustEnd) {
		s.gate = c.Want.Rollout.MinHealthyTime // other clients reach the instance as soon as it listens
	}
	if c.Want.LeavesData() || (a.SharesRestorePoints() && !c.Plan.Has(plan.Create, plan.Replace)) || count == 0 {
		s.gate = 0
	}
	if parallel := max(c.Want.Rollout.Parallel(c.Want.Replicas, count), 1); c.Plan.Joint || a.SharesRestorePoints() {
		rounds = (count + parallel - 1) / parallel
	}
	return start{s.software * time.Duration(rounds), s.gate}
}

// lastHandover returns app.KeyHandover of the newest instance that has it.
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

// addData adds the copies and the upgrade of the replica with the most data. measured reports whether the estimate has the snapshots.
func (c PlannedChange) addData(ctx context.Context, e *Estimate, measured bool) {
	var most int64
	upgrades := c.Plan.Strategy == plan.MajorUpgrade
	for _, t := range c.Plan.Tasks {
		if t = c.refreshed(t); t.Current == nil || c.Want.LeavesData() {
			continue
		}
		var bytes int64
		for device, mounted := range t.Current.Mounts {
			slow, moves := fleet.Find(c.Site.Pools, mounted.Pool).Driver == "dir", t.MovesData(device)
			switch {
			case moves && c.Volumes.CopiesAhead:
				e.unknown = append(e.unknown, "to copy what changes during the first copy")
			case moves, upgrades && slow:
				used := c.Volumes.Usage(ctx, t.Current.LocationOf(device), mounted.Volume)
				if bytes += max(used, 0); used < 0 {
					e.unknown = append(e.unknown, "to copy volume "+mounted.Volume+", whose pool reports no size")
				}
			case slow && !measured:
				e.unknown = append(e.unknown, "to copy volume "+mounted.Volume+" into its snapshot")
			case slow:
				e.unknown = append(e.unknown, "to copy what volume "+mounted.Volume+" has gained since the last update")
			}
		}
		most = max(most, bytes)
	}
	e.add(time.Duration(float64(most)/bytesPerSec*float64(time.Second)), "to copy %s at 100 MiB/s", humanize.IBytes(uint64(most)))
	if upgrades {
		e.add(usualUpgrade, "to upgrade the data, and longer with many tables or with indexes to rebuild. The apply logs the time of its rehearsal")
	}
}
