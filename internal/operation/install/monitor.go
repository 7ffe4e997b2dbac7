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

// Monitor is a homelabops_monitor. A cluster has one: if its node dies, the receiver misses its heartbeat.
type Monitor struct {
	Engine             *rollout.Engine
	Name               string
	App                renderer.App // only what the user writes
	PingURL, NotifyURL string
	NewURLs            []string // the arguments whose URLs get a greeting
}

// Unreachable is the state of a monitor whose node is offline or evacuated.
const Unreachable = "unreachable"

// Instance returns the name of its instance.
func (m Monitor) Instance() string { return "monitor-" + m.Name }

// site reads the place of the monitor. It stays on its node, and a new one takes the first that is online. The error is inventory.ErrOffline if its
// node is not.
func (m Monitor) site(ctx context.Context) (site, error) {
	s := site{settings: backup.Settings{Name: m.Name, Instance: m.Instance()}}
	project, err := inventory.ReadProject(ctx, m.Engine.Incus, inventory.NoStates)
	if err != nil {
		return s, err
	}
	nodes, err := fleet.Read(ctx, m.Engine.Incus.UseTarget(""))
	if err != nil {
		return s, err
	}

	for _, raw := range project.Instances {
		settings := settingsOf(raw, app.KeyMonitor)
		if settings.Name == m.Name || (raw.Name == m.Instance() && raw.Unreachable()) {
			s.agents = append(s.agents, backup.Agent{Instance: raw, Settings: settings})
			s.node = s.agents[0].Node()
		}
		if err := app.CheckFormat("monitor "+settings.Name, settings.Format); err != nil && settings.Name == m.Name {
			return s, err
		}
	}

	at := slices.IndexFunc(nodes.Nodes, func(node fleet.Node) bool { return node.Online() && (s.node == "" || s.node == node.Name) })
	if at < 0 {
		return s, fmt.Errorf("%w: the monitor is on node %s. Bring the node back, or remove it from the cluster", inventory.ErrOffline, s.node)
	}
	s.architecture = nodes.Nodes[at].Architecture
	if nodes.Mode == fleet.Cluster {
		s.node = nodes.Nodes[at].Name
	}
	err = s.locate(ctx, m.Engine)
	return s, err
}

// Check returns inventory.ErrRefused if the server can't run the monitor.
func (m Monitor) Check(ctx context.Context) error {
	_, err := m.checkedSite(ctx)
	return err
}

func (m Monitor) checkedSite(ctx context.Context) (site, error) {
	s, err := m.site(ctx)
	if err != nil {
		return s, err
	}
	return s, checkSites(ctx, m.Engine, []site{s})
}

// Read returns the state of the monitor, and why its receivers get nothing.
func (m Monitor) Read(ctx context.Context) (state string, warnings app.Warnings, err error) {
	s, err := m.site(ctx)
	if errors.Is(err, inventory.ErrOffline) {
		return Unreachable, app.Warnings{app.Warningf("Monitor doesn't run", "its node %s is not online.", s.node)}, nil
	}
	if err != nil {
		return "", nil, err
	}

	for _, a := range s.served() {
		ledger := monitor.AlertStateOf(a.Config)
		for _, text := range ledger.DeliveryErrors() {
			warnings = append(warnings, app.Warning{Title: "Monitor can't report", Text: text + ". Check the URL, and the network of the monitor."})
		}
	}
	trusted, err := trustedBy(ctx, m.Engine)
	return s.state(trusted), warnings, err
}

// Apply replaces the monitor. Errors contain a *rollout.Failure.
func (m Monitor) Apply(ctx context.Context) (warnings app.Warnings, err error) {
	locked, ctx, release, err := m.installer().lock(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	m.Engine = locked.engine

	s, err := m.checkedSite(ctx)
	if err != nil {
		return nil, locked.failure("start it", err)
	}
	prepare := func(s site) (plan.Request, error) {
		want, err := m.prepare(ctx, s)
		return want, locked.failure("start it", err)
	}
	if _, warnings, err = locked.replace(ctx, []site{s}, prepare, nil); err != nil {
		return warnings, err
	}

	complaints, unknown := m.awaitGreetings(ctx)
	if unknown != nil {
		complaints = []string{fmt.Sprint("could not check that its receivers answer: ", unknown)}
	}
	for _, text := range complaints {
		warnings = append(warnings, app.Warningf("Greeting failed", "%s. The monitor runs and keeps trying, but you may not hear of a problem. "+
			"Check the URL, and the network of the monitor. `incus exec %s -- status` shows whether it still fails.", text, m.Instance()))
	}
	return warnings, nil
}

// awaitGreetings returns why the receivers of a new monitor have got no greeting.
func (m Monitor) awaitGreetings(ctx context.Context) (complaints []string, err error) {
	ctx, stop := context.WithTimeout(ctx, 2*time.Minute)
	defer stop()
	result, err := m.Engine.Incus.ExecInstance(ctx, m.Instance(), incus.ExecPost{Command: []string{monitor.Program, monitor.Greeted}})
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
	ledger := monitor.AlertStateOf(raw.Config)
	maps.DeleteFunc(ledger.Outboxes, func(_ string, box *monitor.Outbox) bool { return box == nil || box.Greeted })
	return ledger.DeliveryErrors(), nil
}

// prepare returns the request for a new monitor. That starts last and stops first, so that a reboot is no trouble.
func (m Monitor) prepare(ctx context.Context, s site) (plan.Request, error) {
	secrets, err := trust(ctx, m.Engine, s.settings)
	if err != nil {
		return plan.Request{}, err
	}
	secrets.PingURL = m.PingURL
	secrets.NotifyURL = m.NotifyURL
	secrets.NewURLs = m.NewURLs

	a := m.App
	a.Description = monitor.Description(m.Name)
	a.Config = map[string]string{inventory.StartPriorityKey: "-1000", inventory.StopPriorityKey: "1000"}
	return s.request(a, monitor.Program, app.KeyMonitor, secrets)
}

// Destroy deletes the monitor and its certificate.
func (m Monitor) Destroy(ctx context.Context) error {
	s, err := m.site(ctx)
	if err != nil {
		return m.installer().failure("delete it", err)
	}
	return m.installer().delete(ctx, []site{s}, nil)
}

func (m Monitor) installer() installer {
	return installer{engine: m.Engine, kind: "monitor", name: m.Name, tag: app.KeyMonitor}
}
