package install

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Monitor is the desired state of a homelabops_monitor, an agent that sends heartbeats to PingURL and alerts to NotifyURL. One agent is enough for a
// cluster: if its node dies, the receiver notices the missing heartbeats.
type Monitor struct {
	Engine             *rollout.Engine
	Name               string
	App                renderer.App // only the fields that the user configures
	PingURL, NotifyURL string
	NewURLs            []string // the names of the URL arguments that are new, and so get a greeting (a first test message)
}

// Unreachable is the state of a monitor whose node is offline or evacuated.
const Unreachable = "unreachable"

// Instance returns the name of the monitor's instance.
func (m Monitor) Instance() string { return "monitor-" + m.Name }

// placement returns where the monitor runs. An existing monitor stays on its node, and a new monitor goes to the first online node. It returns
// inventory.ErrOffline if the monitor's node is not online.
func (m Monitor) placement(ctx context.Context) (placement, error) {
	// The types backup.Settings and backup.Agent serve for all kinds of agents.
	p := placement{settings: backup.Settings{Name: m.Name, Instance: m.Instance()}}
	project, err := inventory.ReadProject(ctx, m.Engine.Incus, inventory.NoStates)
	if err != nil {
		return p, err
	}
	nodes, err := fleet.Read(ctx, m.Engine.Incus.UseTarget(""))
	if err != nil {
		return p, err
	}

	for _, raw := range project.Instances {
		settings := settingsOf(raw, app.KeyMonitor)
		// The server doesn't show the settings of an instance on an offline node, so recognize such an instance by its name.
		if settings.Name == m.Name || (raw.Name == m.Instance() && raw.Unreachable()) {
			p.existingAgents = append(p.existingAgents, backup.Agent{Instance: raw, Settings: settings})
			p.node = p.existingAgents[0].Node()
		}
		// Reject a monitor whose settings are stored in a format that this release can't use.
		if err := app.CheckFormat("monitor "+settings.Name, settings.Format); err != nil && settings.Name == m.Name {
			return p, err
		}
	}

	at := slices.IndexFunc(nodes.Nodes, func(node fleet.Node) bool { return node.Online() && (p.node == "" || p.node == node.Name) })
	if at < 0 {
		return p, fmt.Errorf("%w: the monitor is on node %s. Bring the node back, or remove it from the cluster", inventory.ErrOffline, p.node)
	}
	p.architecture = nodes.Nodes[at].Architecture
	if nodes.Mode == fleet.Cluster {
		p.node = nodes.Nodes[at].Name
	}
	err = p.readConnectionSettings(ctx, m.Engine)
	return p, err
}

// Check returns inventory.ErrRefused if the server can't run the monitor.
func (m Monitor) Check(ctx context.Context) error {
	_, err := m.validatedPlacement(ctx)
	return err
}

func (m Monitor) validatedPlacement(ctx context.Context) (placement, error) {
	p, err := m.placement(ctx)
	if err != nil {
		return p, err
	}
	return p, checkAPIAccess(ctx, m.Engine, []placement{p})
}

// Read returns the state of the monitor, and warnings if it can't deliver its messages.
func (m Monitor) Read(ctx context.Context) (state string, warnings app.Warnings, err error) {
	p, err := m.placement(ctx)
	if errors.Is(err, inventory.ErrOffline) {
		return Unreachable, app.Warnings{app.Warningf("Monitor doesn't run", "its node %s is not online.", p.node)}, nil
	}
	if err != nil {
		return "", nil, err
	}

	for _, a := range p.activeAgents() {
		alerts := monitor.AlertStateOf(a.Config)
		for _, text := range alerts.DeliveryErrors() {
			warnings = append(warnings, app.Warning{Title: "Monitor can't report", Text: text + ". Check the URL, and the network of the monitor."})
		}
	}
	trusted, err := trustedFingerprints(ctx, m.Engine) // the client certificates that the server accepts
	return p.state(trusted), warnings, err
}

// Apply creates or replaces the monitor, and warns if its greetings were not delivered. Errors contain a *rollout.Failure.
func (m Monitor) Apply(ctx context.Context) (warnings app.Warnings, err error) {
	locked, ctx, release, err := m.installer().lock(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	m.Engine = locked.engine // this engine holds the lock

	p, err := m.validatedPlacement(ctx)
	if err != nil {
		return nil, locked.failure("start it", err)
	}

	prepare := func(p placement) (plan.Request, error) {
		want, err := m.prepare(ctx, p)
		return want, locked.failure("start it", err)
	}
	if _, warnings, err = locked.replace(ctx, []placement{p}, prepare, nil); err != nil {
		return warnings, err
	}

	failures, checkErr := m.awaitGreetings(ctx)
	if checkErr != nil {
		failures = []string{fmt.Sprint("could not check that its receivers answer: ", checkErr)}
	}
	for _, text := range failures {
		warnings = append(warnings, app.Warningf("Greeting failed", "%s. The monitor runs and keeps trying, but you may not hear of a problem. "+
			"Check the URL, and the network of the monitor. `incus exec %s -- status` shows whether it still fails.", text, m.Instance()))
	}
	return warnings, nil
}

// awaitGreetings waits until the new monitor has tried to send its greetings, and returns the error message of each one that failed.
func (m Monitor) awaitGreetings(ctx context.Context) (failures []string, err error) {
	ctx, stop := context.WithTimeout(ctx, 2*time.Minute)
	defer stop()
	result, err := m.Engine.Incus.ExecInstance(ctx, m.Instance(), incus.ExecPost{Command: []string{monitor.Program, monitor.GreetedCommand}})
	if err != nil {
		return nil, err
	}
	if result.ExitCode != 0 {
		return nil, errors.New(strings.TrimSpace(string(result.Stderr)))
	}

	raw, _, err := m.Engine.Incus.GetInstance(ctx, m.Instance())
	if err != nil {
		return nil, err
	}
	alerts := monitor.AlertStateOf(raw.Config)
	// The monitor stores the delivery state of each URL, called its outbox, in its own config. Report only the errors of URLs that have not accepted a
	// greeting.
	maps.DeleteFunc(alerts.Outboxes, func(_ string, box *monitor.Outbox) bool { return box == nil || box.IsGreeted })
	return alerts.DeliveryErrors(), nil
}

// prepare registers a new certificate, and returns the request for a new monitor. The monitor starts last and stops first, so that a reboot of the
// server raises no alerts.
func (m Monitor) prepare(ctx context.Context, p placement) (plan.Request, error) {
	secrets, err := issueCertificate(ctx, m.Engine, p.settings)
	if err != nil {
		return plan.Request{}, err
	}
	secrets.PingURL = m.PingURL
	secrets.NotifyURL = m.NotifyURL
	secrets.NewURLs = m.NewURLs

	a := m.App
	a.Description = monitor.Description(m.Name)
	a.Config = map[string]string{inventory.StartPriorityKey: "-1000", inventory.StopPriorityKey: "1000"}
	return p.request(a, monitor.Program, app.KeyMonitor, secrets)
}

// Destroy deletes the monitor and its certificate.
func (m Monitor) Destroy(ctx context.Context) error {
	p, err := m.placement(ctx)
	if err != nil {
		return m.installer().failure("delete it", err)
	}
	return m.installer().delete(ctx, []placement{p}, nil)
}

func (m Monitor) installer() installer {
	return installer{engine: m.Engine, kind: "monitor", name: m.Name, settingsKey: app.KeyMonitor}
}
