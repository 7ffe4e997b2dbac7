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

// This file looks at the instances of a stack, an App or an instance.

// lookAtOwner is quiet while an apply has the owner's lock. After an apply that has not ended, that is the only trouble.
func (m *Monitor) lookAtOwner(ctx context.Context, p project, owner string, s sight) {
	scope := ofOwner(owner)
	troubles := map[string]Alert{}
	wasInterrupted := false
	for _, a := range p.apps[owner] {
		wasInterrupted = wasInterrupted || (a.WasInterrupted() && !a.Halted())
		maps.Copy(troubles, m.redundancyTroubles(a, s))
		for _, replica := range a.Replicas {
			i := replica.Active
			if i == nil {
				continue
			}

			subject := subjectOf(i)
			t, isClear := m.troubleOf(ctx, p, subject, i)
			s.unclear[i.Name] = !isClear
			if t.Kind != "" {
				t.Scopes = []string{scope, i.Name}
				troubles[subject] = t
			}
		}
	}
	if len(troubles) == 0 && !wasInterrupted {
		return
	}

	switch {
	case m.isLocked(ctx, owner):
		s.unclear[scope] = true
	case wasInterrupted:
		for _, a := range p.apps[owner] {
			for _, name := range a.Names() {
				s.unclear[name] = true
			}
		}
		text := interruptedText(owner, p.apps[owner])
		s.troubles["update of "+owner] = Alert{Kind: interrupted, Text: text, Scopes: []string{scope, allNodes}, grace: lockGrace}
	default:
		maps.Copy(s.troubles, troubles)
	}
}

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

// troubleOf returns the zero Alert for an instance that is well. isClear is false if it is neither, as while it starts.
func (m *Monitor) troubleOf(ctx context.Context, p project, subject string, i *inventory.Instance) (t Alert, isClear bool) {
	raw := p.raw(i.Name)
	calm, crashes := m.keepsCrashing(ctx, subject, i, raw.LastUsedAt)
	loop := Alert{Kind: crashing, Text: i.Name + " keeps crashing", Calm: calm}
	if crashes && i.Running() { // its health doesn't matter, so no file is opened in it
		return loop, true
	}

	switch status := m.statusOf(ctx, p, i); {
	case status == halted, status == completed:
		return t, true
	case status == evacuated:
		return t, false
	case crashes:
		return loop, true
	case status == stopped, status == frozen:
		t = Alert{Kind: dead, Text: fmt.Sprintf("%s is %s", i.Name, status), grace: deadGrace}
		if raw.Config["volatile.last_state.power"] == "RUNNING" && raw.Location != p.self.Location { // on its own node, the monitor starts last
			t.grace = bootGrace
		}
		return t, true
	case status == lacksDevice, status == lacksShare:
		return Alert{Kind: dead, Text: i.Name + " " + status, grace: deadGrace}, true
	case status == string(launcher.Unhealthy):
		return Alert{Kind: sick, Text: i.Name + " is unhealthy"}, true
	case status == pageBroken:
		return m.pageTrouble(i), true
	case status == string(launcher.Unknown): // its status could not be read, unless it has none
		return t, !instance.IsWatched(raw.Config) && !needsProbe(i)
	default:
		return t, status != string(launcher.Starting)
	}
}

// The statuses of an instance that doesn't run. An instance that runs has a launcher.Status.
const (
	stopped   = "stopped"
	frozen    = "frozen"
	halted    = "stopped (running = false)"
	completed = "completed"
	evacuated = "evacuated"
)

// pageBroken takes the place of the status of an instance that passes its own check.
const pageBroken = "page broken"

func (m *Monitor) statusOf(ctx context.Context, p project, i *inventory.Instance) string {
	raw := p.raw(i.Name)
	switch {
	case i.Running():
		if lack := m.lackOf(ctx, raw); lack != "" {
			return lack
		}
		status := cmp.Or(launcher.Status(m.checkedStatus(i)), m.instances().Health(ctx, raw).Status)
		m.noteHealth(p, i, status)
		if status.IsReady() && m.pageTrouble(i).Kind != "" {
			return pageBroken
		}
		return string(status)
	case i.Halted:
		return halted
	case i.Frozen():
		return frozen
	case p.nodes[i.Node] == app.NodeEvacuated:
		return evacuated
	case m.hasCompleted(ctx, raw):
		return completed
	}
	return stopped
}

// The statuses of an instance whose launcher holds the program back.
const (
	lacksDevice = "waits for a device"
	lacksShare  = "waits for a share"
)

// lackOf returns one of these statuses, or nothing.
func (m *Monitor) lackOf(ctx context.Context, raw incus.Instance) string {
	if m.launched[raw.Name].Equal(raw.LastUsedAt) {
		return ""
	}

	switch lack, err := m.instances().WaitsFor(ctx, raw); {
	case strings.HasPrefix(lack, launcher.WaitsForDevice):
		return lacksDevice
	case lack != "":
		return lacksShare
	case err == nil && m.Clock.Now().Sub(raw.LastUsedAt) > launchLimit:
		m.launched[raw.Name] = raw.LastUsedAt
	}
	return ""
}

// launchLimit is how long after its start an instance may begin to wait.
const launchLimit = 5 * time.Minute

// exit is how one start of an instance has ended.
type exit struct {
	start  time.Time
	failed bool
}

// hasCompleted reports whether a stopped instance is a job that has not failed. A reboot may delete the record of its exit.
func (m *Monitor) hasCompleted(ctx context.Context, raw incus.Instance) bool {
	if ends := raw.Config[app.KeyEnds]; ends != app.MayEnd {
		return ends == app.MustEnd
	}
	if known, has := m.exits[raw.Name]; has && known.start.Equal(raw.LastUsedAt) {
		return !known.failed
	}

	failure, known, err := m.Incus.GetInstanceExit(ctx, raw.Name)
	if err == nil && known {
		m.exits[raw.Name] = exit{raw.LastUsedAt, failure != ""}
	}
	return failure == ""
}

// starts are the restarts of an instance that this process has seen.
type starts struct {
	created, last time.Time
	restarts      []time.Time
}

// keepsCrashing notes the latest start of an instance. If that keeps crashing, it returns how long it must run for that to be over.
func (m *Monitor) keepsCrashing(ctx context.Context, subject string, i *inventory.Instance, last time.Time) (calm time.Duration, crashes bool) {
	known, isKnown := m.starts[subject]
	isSame := known.created.Equal(i.Created)
	byApply := i.Config[app.KeyStarted] != "" && i.Restarted == nil
	if i.Config[app.KeyStarted] == "" && isSame && !last.Equal(known.last) { // only an instance with a log has that tag
		byApply = m.isLocked(ctx, ownerOf(i.Config))
	}
	switch {
	case !isSame, byApply:
		known.restarts = nil
	case !last.Equal(known.last):
		known.restarts = append(known.restarts[max(len(known.restarts)-2, 0):], last)
	}
	m.starts[subject] = starts{i.Created, last, known.restarts}

	until, crashes := logs.CrashLoopEnd(known.restarts)
	if crashes {
		calm = until.Sub(last)
	} else if open := m.ledger.Open[subject]; open.Kind == crashing && !byApply && (isSame || !isKnown) { // the monitor itself was restarted
		calm = open.Calm
	}
	return calm, calm > 0 && m.Clock.Now().Sub(last) < calm // the clock of its node may be ahead
}
