package monitor

import (
	"cmp"
	"context"
	"io"
	"log"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file implements `homelabops status`. It runs the monitor's checks once in the user's own process, so it works without a homelabops_monitor.
// Grace periods don't apply: every problem is listed at once.
//
// An owner is a stack, or an App or instance outside a stack. Each check adds its alerts to a pollResult, keyed by their subject, such as an instance.

// Overview is the status of a project. Its JSON form is the output of `homelabops status`.
type Overview struct {
	Instances []Row           `json:"instances"`
	Networks  []addresses.Use `json:"networks,omitempty"`
	Problems  []string        `json:"problems"`
}

// Row describes one replica.
type Row struct {
	Name        string    `json:"name"` // name of the stack, App or instance
	Service     string    `json:"service"`
	Instance    string    `json:"instance"`
	Node        string    `json:"node"`
	Version     string    `json:"version"`
	Digest      string    `json:"digest"`
	Health      string    `json:"health"`
	CheckOutput string    `json:"check_output,omitempty"` // output of the last health check, if the instance is unhealthy
	Role        string    `json:"role,omitempty"`         // the replica's role in a database cluster
	Lag         *int64    `json:"lag_bytes,omitempty"`    // replication lag of a standby
	Job         *JobRow   `json:"job,omitempty"`
	Ports       []string  `json:"ports"`
	HasBackup   bool      `json:"has_backup"`
	LastBackup  time.Time `json:"last_backup,omitzero"`
	// For PostgreSQL, the repository has all writes up to BackedUpUntil, of which NewestWrite is the last.
	BackedUpUntil time.Time `json:"backed_up_until,omitzero"`
	NewestWrite   time.Time `json:"newest_write,omitzero"`
	LogNote       string    `json:"log_note,omitempty"` // why the repository has no such writes
}

// Inspect returns the current status of a project. If apps is not empty, it covers only the owners of those Apps, and also probes their web pages.
func Inspect(ctx context.Context, server *incus.Client, checker redundancy.Checker, lockProject string, apps ...string) (Overview, error) {
	settings := backup.Settings{Project: server.Project(), LockProject: lockProject}
	m := New(backup.Secrets{Settings: settings}, Env{Incus: server, Clock: retry.SystemClock{}, Log: log.New(io.Discard, "", 0), Checker: checker})
	m.state = AlertStateOf(nil) // an empty state, with no open alerts
	p, err := m.readProject(ctx)
	if err != nil {
		return Overview{}, err
	}

	result := pollResult{alerts: map[string]Alert{}, unknownScopes: map[string]bool{}}
	if len(apps) > 0 {
		p = p.restrictTo(apps)
		m.probePages(ctx, p)
	} else {
		p.addMonitorAlerts(result)
	}
	p.nodes = m.checkNodes(ctx, p, result)
	m.checkPools(ctx, m.readPoolUsage(ctx, p, result), result)
	m.checkBackups(p, result)
	m.checkFirewall(ctx, p, result)
	m.checkDockerSockets(ctx, p, result)

	overview := Overview{Instances: []Row{}, Problems: []string{}}
	if len(apps) == 0 {
		overview.Networks = m.checkNetworks(ctx, p, result)
	}
	crashes := m.findCrashes(ctx, p)
	m.runExternalChecksOnce(ctx, p)

	for _, owner := range slices.Sorted(maps.Keys(p.apps)) {
		m.checkOwner(ctx, p, owner, result)
		shared := p.ownerRow(owner)
		for _, inst := range p.replicasOf(owner) {
			row := shared.withInstance(inst)
			row.Health = m.statusOf(ctx, p, inst)
			member := m.checkResults[inst.Tags.App].cluster.Members[inst.Name] // zero unless the App is a database cluster
			row.Role, row.Lag = member.Role, member.Lag
			row.Job = m.jobRow(ctx, inst)

			switch {
			case crashes[inst.Name] && row.Health == string(launcher.Healthy): // it is too early to tell whether the crashes have stopped
				since := retry.Text(m.Clock.Now().Sub(inst.LastStart).Round(time.Second))
				result.alerts[subjectOf(inst)] = Alert{Text: inst.Name + " is healthy again, but its last crash was only " + since + " ago"}
			case crashes[inst.Name]:
				row.Health = string(kindCrashing)
				result.alerts[subjectOf(inst)] = Alert{Text: inst.Name + " keeps crashing"}
			case row.Health == string(launcher.Unhealthy):
				row.CheckOutput = m.checkOutput(ctx, p, inst)
				if alert, isReported := result.alerts[subjectOf(inst)]; isReported && row.CheckOutput != "" {
					alert.details = alert.Text + ". Its health check says: " + strings.TrimSuffix(row.CheckOutput, ".")
					result.alerts[subjectOf(inst)] = alert
				}
			}
			overview.Instances = append(overview.Instances, row)
		}
	}
	for _, raw := range p.Where(func(raw incus.Instance) bool { return raw.Unreachable() }) {
		overview.Instances = append(overview.Instances, Row{Instance: raw.Name, Node: raw.Location, Health: string(kindOffline), Ports: []string{}})
	}

	for _, subject := range slices.Sorted(maps.Keys(result.alerts)) {
		// Replication lag is shown in the replica's row. It is a problem only if it lasts, which a single poll can't tell.
		if alert := result.alerts[subject]; alert.Kind != alertKind(redundancy.Behind) {
			overview.Problems = append(overview.Problems, cmp.Or(alert.details, alert.Text))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.checkResults)) {
		for _, w := range m.checkResults[name].cluster.Warnings {
			overview.Problems = append(overview.Problems, name+": "+strings.TrimSuffix(w.Text, "."))
		}
	}
	overview.Problems = append(overview.Problems, p.incompleteBackups()...)
	overview.Problems = append(overview.Problems, p.hiddenServices()...)
	return overview, ctx.Err()
}

// checkOutputLimit is the length in bytes to which the output of a health check is truncated.
const checkOutputLimit = 400

// checkOutput returns the output of an instance's failed health check. It is only for Inspect: the monitor never sends this output to a receiver,
// because it may contain a secret.
func (m *Monitor) checkOutput(ctx context.Context, p project, i *inventory.Instance) string {
	output := m.instanceClient().Health(ctx, p.instance(i.Name)).Output
	if needsExternalCheck(i) { // the instance doesn't run its checks itself
		output = m.Checker.Probe(ctx, i).Output
	}
	return mask.Shorten(m.quote(ctx, i.Name, output), checkOutputLimit)
}

// quote hides the secrets of an instance in its output, because the status may end up in the log of a CI job or in a bug report.
func (m *Monitor) quote(ctx context.Context, instance, output string) string {
	secrets := &mask.Mask{}
	secrets.LearnWith(func(ctx context.Context, name string) bool {
		raw, _, err := m.Incus.GetInstance(ctx, name)
		if err == nil && raw.Config[app.KeyStack] == "" {
			return m.instanceClient().LearnAppSecrets(ctx, raw)
		}
		return m.instanceClient().LearnSecrets(ctx, name)
	})
	return secrets.Message(mask.Quote(secrets.In(ctx), instance, output))
}

// restrictTo returns the project reduced to the owners of the given Apps. The provider's helper instances and unreachable instances are kept.
func (p project) restrictTo(apps []string) project {
	kept := map[string][]inventory.App{}
	for _, raw := range p.OfApp(apps...) {
		kept[ownerOf(raw.Config)] = p.apps[ownerOf(raw.Config)]
	}

	p.apps = kept
	p.Instances = p.Where(func(raw incus.Instance) bool {
		return kept[ownerOf(raw.Config)] != nil || isHelper(raw.Config) || raw.Unreachable()
	})
	return p
}

// addMonitorAlerts copies alerts from the stored state of the project's running monitors: those for broken pages and full disks, which are slow to
// detect, and the monitors' failures to deliver reports.
func (p project) addMonitorAlerts(result pollResult) {
	for _, raw := range p.Where(func(raw incus.Instance) bool { return raw.Running() }) {
		state := AlertStateOf(raw.Config)
		for subject, alert := range state.Open {
			if alert.Kind == kindBrokenPage || alert.Kind == kindFull {
				result.alerts[subject] = alert
			}
		}
		for _, text := range state.DeliveryErrors() {
			result.alerts[raw.Name+text] = Alert{Text: raw.Name + ": " + text}
		}
	}
}

// replicasOf returns one instance for each replica of an owner: the active instance, or else the candidate that an update has created. It leaves out
// the provider's helper instances.
func (p project) replicasOf(owner string) (all []*inventory.Instance) {
	for _, a := range p.apps[owner] {
		for _, key := range a.Keys() {
			if i := cmp.Or(a.Replicas[key].Active, a.Replicas[key].Candidate); i != nil && !isHelper(i.Config) {
				all = append(all, i)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *inventory.Instance) int { return cmp.Compare(a.Tags.App, b.Tags.App) })
	return all
}

// findCrashes reports for each instance whether it is in a crash loop, and sets the instance's field Crashing. It reads the instances' logs, because
// a single poll can't observe restarts.
func (m *Monitor) findCrashes(ctx context.Context, p project) map[string]bool {
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	crashes := map[string]bool{}
	slots := make(chan struct{}, maxParallelProbes)
	for owner := range p.apps {
		for _, i := range p.replicasOf(owner) {
			wg.Go(func() {
				slots <- struct{}{}
				found, _ := logs.FindCrashes(ctx, m.Incus, i, m.Clock.Now()) // ignore errors, because the client may not be allowed to use SFTP
				<-slots

				mu.Lock()
				defer mu.Unlock()
				i.Crashing = found != nil && !i.Halted // Halted: stopped on purpose, with running = false
				crashes[i.Name] = i.Crashing
			})
		}
	}
	wg.Wait()
	return crashes
}

// ownerRow returns a Row with the fields that all replicas of an owner share.
func (p project) ownerRow(owner string) Row {
	names := p.backupNamesByOwner()[owner]
	if len(names) == 0 {
		return Row{Name: owner}
	}
	// The error is about a backup agent from a later release of the provider. Such an agent counts as missing.
	agents, _ := backup.AgentsIn(p.Project, nil, names[0])
	row := Row{Name: owner, HasBackup: true, LastBackup: agents.Statuses()[owner].LastSuccess}
	switch s := agents.LogStatus(owner); {
	case !slices.ContainsFunc(p.OfApp(owner), pgwal.IsArchived):
	case s.Log.Off != "":
		row.LogNote = "it can return only to whole backups, because " + s.Log.Off
	case !s.Log.NeedsBackupSince.IsZero():
		row.LogNote = "its write-ahead log has begun again at " + backup.When(s.Log.NeedsBackupSince) + ", and waits for a backup"
	default:
		row.BackedUpUntil, row.NewestWrite = s.LastSuccess, s.Log.NewestWrite
	}
	return row
}

// withInstance returns a copy of r with the fields that describe the instance i.
func (r Row) withInstance(i *inventory.Instance) Row {
	r.Service = i.Config[app.KeyService]
	r.Instance = i.Name
	r.Node = i.Node
	r.Version = i.Tags.Version
	r.Digest = i.Tags.Digest
	r.Ports = []string{}
	for _, port := range app.PortsOf(i.Config) {
		r.Ports = append(r.Ports, port.String())
	}
	return r
}

// LogText says how recent the writes in the repository are. It returns "" for an App without a write-ahead log.
func (r Row) LogText(now time.Time) string {
	if r.BackedUpUntil.IsZero() {
		return r.LogNote
	}
	age := func(at time.Time) string { return retry.Text(max(now.Sub(at), time.Second).Round(time.Second)) }
	text := "the repository has all writes until " + age(r.BackedUpUntil) + " ago"
	if !r.NewestWrite.IsZero() {
		text += ", and the newest of them is " + age(r.NewestWrite) + " old"
	}
	return text
}

// BackupText formats LastBackup for a table.
func (r Row) BackupText() string {
	if !r.HasBackup {
		return "-"
	}
	return backup.When(r.LastBackup)
}
