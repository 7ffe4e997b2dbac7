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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Overview is the result of one look at a project. Its JSON is the output of `homelabops status`.
type Overview struct {
	Instances []Row           `json:"instances"`
	Networks  []addresses.Use `json:"networks,omitempty"`
	Problems  []string        `json:"problems"`
}

// Row describes a replica.
type Row struct {
	Name       string    `json:"name"` // of the stack, the App or the instance
	Service    string    `json:"service"`
	Instance   string    `json:"instance"`
	Node       string    `json:"node"`
	Version    string    `json:"version"`
	Digest     string    `json:"digest"`
	Health     string    `json:"health"`
	Check      string    `json:"check_output,omitempty"` // of the last health check of an unhealthy instance
	Role       string    `json:"role,omitempty"`         // in its cluster
	Lag        *int64    `json:"lag_bytes,omitempty"`    // of a standby
	Ports      []string  `json:"ports"`
	BackedUp   bool      `json:"has_backup"`
	LastBackup time.Time `json:"last_backup,omitzero"`
}

// Inspect looks once, without a monitor. With the names of some Apps, it looks only at their owners, and also asks their pages.
func Inspect(ctx context.Context, server *incus.Client, checker redundancy.Checker, lockProject string, apps ...string) (Overview, error) {
	settings := backup.Settings{Project: server.Project(), LockProject: lockProject}
	m := New(backup.Secrets{Settings: settings}, Env{Incus: server, Clock: retry.SystemClock{}, Log: log.New(io.Discard, "", 0), Checker: checker})
	m.ledger = AlertStateOf(nil)
	p, err := m.readProject(ctx)
	if err != nil {
		return Overview{}, err
	}

	s := sight{troubles: map[string]Alert{}, unclear: map[string]bool{}}
	if len(apps) > 0 {
		p = p.only(apps)
		m.visitPages(ctx, p)
	} else {
		p.addMonitored(s)
	}
	p.nodes = m.lookAtNodes(ctx, p, s)
	m.lookAtPools(ctx, m.readGauges(ctx, p, s), s)
	m.lookAtBackups(p, s)
	m.lookAtFirewall(ctx, p, s)
	m.lookAtSockets(ctx, p, s)

	o := Overview{Instances: []Row{}, Problems: []string{}}
	if len(apps) == 0 {
		o.Networks = m.lookAtNetworks(ctx, p, s)
	}
	crashes := m.findCrashes(ctx, p)
	m.checkOnce(ctx, p)
	for _, owner := range slices.Sorted(maps.Keys(p.apps)) {
		m.lookAtOwner(ctx, p, owner, s)
		shared := p.rowOf(owner)
		for _, i := range p.replicasOf(owner) {
			row := shared.with(i)
			row.Health = m.statusOf(ctx, p, i)
			member := m.checks[i.Tags.App].cluster.Members[i.Name]
			row.Role, row.Lag = member.Role, member.Lag
			switch {
			case crashes[i.Name] && row.Health == string(launcher.Healthy): // only time can tell whether it is cured
				since := retry.Text(m.Clock.Now().Sub(i.LastStart).Round(time.Second))
				s.troubles[subjectOf(i)] = Alert{Text: i.Name + " is healthy again, but its last crash was only " + since + " ago"}
			case crashes[i.Name]:
				row.Health = string(crashing)
				s.troubles[subjectOf(i)] = Alert{Text: i.Name + " keeps crashing"}
			case row.Health == string(launcher.Unhealthy):
				row.Check = m.checkOutput(ctx, p, i)
				if t, isReported := s.troubles[subjectOf(i)]; isReported && row.Check != "" {
					t.full = t.Text + ". Its health check says: " + strings.TrimSuffix(row.Check, ".")
					s.troubles[subjectOf(i)] = t
				}
			}
			o.Instances = append(o.Instances, row)
		}
	}
	for _, raw := range p.Where(func(raw incus.Instance) bool { return raw.Unreachable() }) {
		o.Instances = append(o.Instances, Row{Instance: raw.Name, Node: raw.Location, Health: string(offline), Ports: []string{}})
	}

	for _, subject := range slices.Sorted(maps.Keys(s.troubles)) {
		if t := s.troubles[subject]; t.Kind != kind(redundancy.Behind) { // its row says so, and only time makes it a problem
			o.Problems = append(o.Problems, cmp.Or(t.full, t.Text))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.checks)) {
		for _, w := range m.checks[name].cluster.Warnings {
			o.Problems = append(o.Problems, name+": "+strings.TrimSuffix(w.Text, "."))
		}
	}
	o.Problems = append(o.Problems, p.hiddenServices()...)
	return o, ctx.Err()
}

// checkOutputLimit is the length to which the output of a health check is cut, in bytes.
const checkOutputLimit = 400

// checkOutput returns why the last health check of an instance has failed. The monitor never sends that out, because it may quote a secret.
func (m *Monitor) checkOutput(ctx context.Context, p project, i *inventory.Instance) string {
	output := m.instances().Health(ctx, p.raw(i.Name)).Output
	if needsProbe(i) {
		output = m.Checker.Probe(ctx, i).Output
	}
	return mask.Shorten(strings.TrimSpace(mask.Plain(output)), checkOutputLimit)
}

// only leaves out the workloads that have none of some Apps.
func (p project) only(apps []string) project {
	kept := map[string][]inventory.App{}
	for _, raw := range p.OfApp(apps...) {
		kept[ownerOf(raw.Config)] = p.apps[ownerOf(raw.Config)]
	}

	p.apps = kept
	p.Instances = p.Where(func(raw incus.Instance) bool {
		return kept[ownerOf(raw.Config)] != nil || isOurs(raw.Config) || raw.Unreachable()
	})
	return p
}

// addMonitored takes from a monitor what is slow to find out, and whether it can report.
func (p project) addMonitored(s sight) {
	for _, raw := range p.Where(func(raw incus.Instance) bool { return raw.Running() }) {
		ledger := AlertStateOf(raw.Config)
		for subject, t := range ledger.Open {
			if t.Kind == pageless || t.Kind == full {
				s.troubles[subject] = t
			}
		}
		for _, text := range ledger.DeliveryErrors() {
			s.troubles[raw.Name+text] = Alert{Text: raw.Name + ": " + text}
		}
	}
}

// replicasOf returns an instance for each replica of the user's software.
func (p project) replicasOf(owner string) (all []*inventory.Instance) {
	for _, a := range p.apps[owner] {
		for _, key := range a.Keys() {
			if i := cmp.Or(a.Replicas[key].Active, a.Replicas[key].Candidate); i != nil && !isOurs(i.Config) {
				all = append(all, i)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *inventory.Instance) int { return cmp.Compare(a.Tags.App, b.Tags.App) })
	return all
}

// findCrashes asks the logs, because one look sees no restart.
func (m *Monitor) findCrashes(ctx context.Context, p project) map[string]bool {
	var (
		guard   sync.Mutex
		reading sync.WaitGroup
	)
	crashes := map[string]bool{}
	turns := make(chan struct{}, parallelVisits)
	for owner := range p.apps {
		for _, i := range p.replicasOf(owner) {
			reading.Go(func() {
				turns <- struct{}{}
				found, _ := logs.FindCrashes(ctx, m.Incus, i, m.Clock.Now()) // the client may not be allowed to use SFTP
				<-turns

				guard.Lock()
				defer guard.Unlock()
				i.Crashing = found != nil && !i.Halted
				crashes[i.Name] = i.Crashing
			})
		}
	}
	reading.Wait()
	return crashes
}

// rowOf returns what the rows of an owner have in common.
func (p project) rowOf(owner string) Row {
	names := p.backups()[owner]
	if len(names) == 0 {
		return Row{Name: owner}
	}
	agents, _ := backup.AgentsIn(p.Project, nil, names[0]) // one of a later release counts as missing
	return Row{Name: owner, BackedUp: true, LastBackup: agents.Statuses()[owner].Good}
}

func (r Row) with(i *inventory.Instance) Row {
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

// BackupText returns LastBackup for a table.
func (r Row) BackupText() string {
	if !r.BackedUp {
		return "-"
	}
	return backup.When(r.LastBackup)
}
