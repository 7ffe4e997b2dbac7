// Package monitor is the program of a homelabops_monitor. It polls the instances of an Incus project, and notifies the user when a problem begins and
// when it ends. It listens on no port, and writes nothing except its own state, which it keeps in a configuration key of its instance. `homelabops
// status` uses the same checks through Inspect.
//
// An Alert is a problem with one subject, such as a replica, a node or a disk, and a Report is the message about its beginning or its end. An owner
// is the stack, App or other resource that an instance belongs to. An apply holds the owner's lock while it changes the instances, and the monitor
// raises no alerts for them during that time.
//
// In each round, poll.go collects the current alerts, transitions.go decides which of them have begun or ended, and receivers.go sends the reports.
package monitor

import (
	"context"
	"errors"
	"io"
	"log"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Program is the path of the agent binary in a monitor's container. When started under this name, the binary runs the commands of this package.
const Program = "/usr/local/bin/status"

const (
	// PollInterval is the interval between two rounds.
	PollInterval = 10 * time.Second
	// pollTimeout limits one poll, so that a hanging Incus server can't silence the monitor.
	pollTimeout = time.Minute
)

// Env holds the dependencies of a monitor.
type Env struct {
	Incus     *incus.Client
	Clock     retry.Clock
	Transport http.RoundTripper // sends the requests to the receivers; see NewTransport
	Lookup    Lookup
	Log       *log.Logger
	// Checker runs the health checks that instances can't run themselves. It defaults to the result of NewChecker.
	Checker redundancy.Checker
}

// Monitor holds the state of one monitor process.
type Monitor struct {
	backup.Secrets
	Env
	receivers []receiver

	state      *AlertState             // nil until loadState has read it from the monitor's instance
	savedState string                  // the encoded state that was last read or written
	starts     map[string]startHistory // keyed by the replica's alert subject, such as "replica 0 of web"
	exits      map[string]exitResult   // keyed by instance name
	jobs       map[string]jobReading   // keyed by instance name
	pages      map[string]*pageState   // keyed by instance name
	disks      map[string]*diskState   // keyed by instance name

	checkResults     map[string]checkResult // keyed by App name
	failureThreshold int                    // how many failed external checks in a row make an instance unhealthy

	// wasUnhealthy holds the instances that have failed a health check and have not passed one since.
	wasUnhealthy map[string]bool

	// launchedAt maps an instance to its start time once its program is known to be running, rather than waiting for a device or a share.
	launchedAt map[string]time.Time
}

// New returns a Monitor for the given settings and secrets.
func New(secrets backup.Secrets, env Env) *Monitor {
	if env.Checker.Types == nil {
		env.Checker = NewChecker(env.Incus, env.Clock)
	}
	return &Monitor{
		checkResults: map[string]checkResult{}, jobs: map[string]jobReading{}, failureThreshold: defaultFailureThreshold,
		Secrets: secrets, Env: env, receivers: receiversOf(secrets),
		starts: map[string]startHistory{}, exits: map[string]exitResult{}, launchedAt: map[string]time.Time{}, wasUnhealthy: map[string]bool{},
	}
}

// Command runs the command that Program was started with. Without arguments, it prints the status of the project.
func (m *Monitor) Command(ctx context.Context, args []string, output io.Writer) error {
	switch strings.Join(args, " ") {
	case "":
		return m.printStatus(ctx, output)
	case "ready": // the health check of the monitor's own instance
		_, err := m.readProject(ctx)
		return err
	case GreetedCommand:
		return m.awaitGreetings(ctx)
	case "serve":
		m.Greet(ctx) // sends a test message, called a greeting, to each new receiver
		for {
			m.Round(ctx)
			if m.Clock.Sleep(ctx, PollInterval) != nil {
				return nil
			}
		}
	}
	return errors.New("usage: status")
}

// Round polls the project once, updates the alerts, and sends the pending reports to the receivers.
func (m *Monitor) Round(ctx context.Context) {
	pollCtx, stop := context.WithTimeout(ctx, pollTimeout)
	defer stop()
	result := m.poll(pollCtx)
	if pollCtx.Err() != nil { // the poll is incomplete, so an alert that it lacks must not count as ended
		result.unknownScopes[scopeEverything] = true
	}
	if ctx.Err() != nil || m.state == nil { // without the stored state, the monitor would repeat reports that it has already sent
		return
	}

	ctx = context.WithoutCancel(ctx) // once a report is sent, that must be recorded even during shutdown
	for _, r := range m.state.update(result, m.Clock.Now()) {
		m.Log.Print(r.Text)
		for _, to := range m.receivers {
			m.state.queue(to.argument(), r)
		}
	}
	m.saveState(ctx)

	for _, to := range m.receivers {
		m.deliver(ctx, to)
	}
}

// loadState reads the alert state from the monitor's own instance, unless it is already loaded, and adapts it to the configured receivers. When a
// monitor is replaced, the new instance inherits the state of the old one.
func (m *Monitor) loadState(self incus.Instance) {
	if m.state != nil {
		return
	}

	m.savedState = self.Config[stateKey]
	m.state = AlertStateOf(self.Config)

	// Each receiver has an outbox with its pending reports, keyed by the argument that configures it, such as "notify_url". Drop the outboxes of
	// receivers that are no longer configured.
	maps.DeleteFunc(m.state.Outboxes, func(argument string, _ *Outbox) bool {
		return !slices.ContainsFunc(m.receivers, func(to receiver) bool { return to.argument() == argument })
	})

	// Tell a new receiver about the open alerts. Otherwise it would only hear that they have ended.
	for _, to := range m.receivers {
		if m.state.Outboxes[to.argument()] != nil {
			continue
		}
		for _, text := range m.state.Problems() {
			m.state.queue(to.argument(), Report{Text: text, OpenAlerts: len(m.state.Open)})
		}
	}

	// m.NewURLs names the receivers whose URL differs from the previous monitor's. An outbox also records whether its URL was tested, why it fails, and
	// its IP addresses. None of that holds for the new URL, so keep only the pending reports. To do so only once, and not after each restart, record this
	// monitor instance in the outbox, by the fingerprint of its certificate.
	for _, argument := range m.NewURLs {
		if box := m.state.outbox(argument); box.FirstUsedBy != m.Settings.Certificate {
			*box = Outbox{Reports: box.Reports, FirstUsedBy: m.Settings.Certificate}
		}
	}
}

// saveState writes the alert state to the monitor's instance if it has changed. The state goes into Incus's database, so this works even if the
// storage pool is full. After an error, the next call tries again.
func (m *Monitor) saveState(ctx context.Context) {
	text := m.state.encode()
	if text == m.savedState {
		return
	}

	ctx, stop := context.WithTimeout(ctx, PollInterval)
	defer stop()
	if m.instanceClient().Tag(ctx, m.Settings.Instance, Description(m.Settings.Name), map[string]string{stateKey: text}) == nil {
		m.savedState = text
	}
}

// Description returns the Incus description for the instance of the monitor with the given name.
func Description(name string) string { return "monitor " + name }

func (m *Monitor) instanceClient() *instance.Client {
	return &instance.Client{Incus: m.Incus, Clock: m.Clock, Log: func(context.Context, string, map[string]any) {}}
}
