// Package monitor is the program of a homelabops_monitor. It looks at the instances of a project, and reports each trouble when it begins and when
// it ends. It writes nothing but a note on its own instance, and listens on no port.
//
// sight.go finds the troubles of one moment. news.go decides, without I/O, which of them are news. receivers.go sends these.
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

// Program is the path of the agent's program in a monitor. Under this name, it has the commands of this package.
const Program = "/usr/local/bin/status"

const (
	// Pause is the time between two looks.
	Pause = 10 * time.Second
	// lookLimit keeps a server that hangs from silencing the monitor.
	lookLimit = time.Minute
)

// Env holds the dependencies of a monitor.
type Env struct {
	Incus  *incus.Client
	Clock  retry.Clock
	Web    http.RoundTripper // for the receivers; see NewTransport
	Lookup Lookup
	Log    *log.Logger
	// Checker runs the checks that instances can't run themselves. The default is that of NewChecker.
	Checker redundancy.Checker
}

// Monitor is one process of a monitor.
type Monitor struct {
	backup.Secrets
	Env
	receivers []receiver

	ledger *AlertState // nil until the note was read
	saved  string      // the note, as far as this process knows it
	starts map[string]starts
	exits  map[string]exit
	visits map[string]*visits // by instance
	disks  map[string]*disks  // likewise

	checks       map[string]checked // by App
	probeRetries int

	wasSick map[string]bool // the instances that have failed a check, and have not passed one since

	launched map[string]time.Time // the start of each instance whose program is known to run
}

// New returns a process of the monitor that has some secrets.
func New(secrets backup.Secrets, env Env) *Monitor {
	if env.Checker.Types == nil {
		env.Checker = NewChecker(env.Incus, env.Clock)
	}
	return &Monitor{
		checks: map[string]checked{}, probeRetries: probeRetries,
		Secrets: secrets, Env: env, receivers: receiversOf(secrets),
		starts: map[string]starts{}, exits: map[string]exit{}, launched: map[string]time.Time{}, wasSick: map[string]bool{},
	}
}

// Command runs a command of Program.
func (m *Monitor) Command(ctx context.Context, words []string, output io.Writer) error {
	switch strings.Join(words, " ") {
	case "":
		return m.printStatus(ctx, output)
	case "ready": // its health check
		_, err := m.readProject(ctx)
		return err
	case Greeted:
		return m.awaitGreetings(ctx)
	case "serve":
		m.Greet(ctx)
		for {
			m.Round(ctx)
			if m.Clock.Sleep(ctx, Pause) != nil {
				return nil
			}
		}
	}
	return errors.New("usage: status")
}

// Round looks once, and tells the receivers what they don't know yet.
func (m *Monitor) Round(ctx context.Context) {
	looking, stop := context.WithTimeout(ctx, lookLimit)
	defer stop()
	seen := m.look(looking)
	if looking.Err() != nil {
		seen.unclear[everything] = true
	}
	if ctx.Err() != nil || m.ledger == nil { // without its note, it would repeat reports
		return
	}

	ctx = context.WithoutCancel(ctx) // a report that is sent must also be recorded
	for _, r := range m.ledger.note(seen, m.Clock.Now()) {
		m.Log.Print(r.Text)
		for _, to := range m.receivers {
			m.ledger.queue(to.argument(), r)
		}
	}
	m.save(ctx)

	for _, to := range m.receivers {
		m.deliver(ctx, to)
	}
}

// load reads the ledger once. A new instance inherits the note of the one that it replaces.
func (m *Monitor) load(self incus.Instance) {
	if m.ledger != nil {
		return
	}

	m.saved = self.Config[ledgerKey]
	m.ledger = AlertStateOf(self.Config)
	maps.DeleteFunc(m.ledger.Outboxes, func(argument string, _ *Outbox) bool {
		return !slices.ContainsFunc(m.receivers, func(to receiver) bool { return to.argument() == argument })
	})

	for _, to := range m.receivers {
		if m.ledger.Outboxes[to.argument()] != nil {
			continue
		}
		for _, text := range m.ledger.Problems() { // a new receiver would get only their ends
			m.ledger.queue(to.argument(), Report{Text: text, Left: len(m.ledger.Open)})
		}
	}

	for _, argument := range m.NewURLs {
		if box := m.ledger.outbox(argument); box.NewTo != m.Settings.Certificate {
			*box = Outbox{Reports: box.Reports, NewTo: m.Settings.Certificate}
		}
	}
}

// save writes the ledger if it has changed. The database of Incus takes it even if the pool is full. After an error, the next call tries again.
func (m *Monitor) save(ctx context.Context) {
	text := m.ledger.text()
	if text == m.saved {
		return
	}

	ctx, stop := context.WithTimeout(ctx, Pause)
	defer stop()
	if m.instances().Tag(ctx, m.Settings.Instance, Description(m.Settings.Name), map[string]string{ledgerKey: text}) == nil {
		m.saved = text
	}
}

// Description returns that of a monitor's instance.
func Description(name string) string { return "monitor " + name }

func (m *Monitor) instances() *instance.Client {
	return &instance.Client{Incus: m.Incus, Clock: m.Clock, Log: func(context.Context, string, map[string]any) {}}
}
