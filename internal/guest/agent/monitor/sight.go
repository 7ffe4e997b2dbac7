package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// These are how long a trouble must last to be reported.
const (
	// deadGrace outlasts a restart by Incus or by hand.
	deadGrace = 25 * time.Second
	// bootGrace is for an instance that a node has yet to start after its boot.
	bootGrace = 5 * time.Minute
	// lockGrace makes sure that an apply has not ended between the reads of the instances and of its lock.
	lockGrace = Pause / 2
	// backupGrace lets an agent begin the backup that it has missed while the server was off.
	backupGrace = time.Minute
	// silentGrace outlasts an upgrade of Incus.
	silentGrace = time.Minute
)

// sight is one look at the server.
type sight struct {
	troubles map[string]Alert // by subject
	// unclear has the scopes about which it can't tell. A trouble with one of them stays open.
	unclear map[string]bool
}

// The scopes that many troubles have. The others are the names of owners and of instances.
const (
	everything = "(everything)"
	allNodes   = "(nodes)"
	allPools   = "(pools)"
)

func ofOwner(name string) string { return "owner " + name }

func (s sight) hides(t Alert) bool {
	return s.unclear[everything] || slices.ContainsFunc(t.Scopes, func(scope string) bool { return s.unclear[scope] })
}

// project is the Apps at one moment.
type project struct {
	inventory.Project
	apps  map[string][]inventory.App // by owner
	nodes map[string]app.NodeStatus  // empty if they are unknown, and on a standalone server
	self  incus.Instance
}

func (m *Monitor) readProject(ctx context.Context) (p project, err error) {
	p.Project, err = inventory.ReadProject(ctx, m.Incus, inventory.NoStates)
	if err != nil {
		return p, err
	}
	own := p.Where(func(raw incus.Instance) bool { return raw.Name == m.Settings.Instance && !raw.Unreachable() })
	if len(own) > 0 {
		p.self = own[0]
	} else if m.Settings.Instance != "" { // Survey has none
		return p, fmt.Errorf("the monitor can't read its instance %s from Incus", m.Settings.Instance)
	}

	p.apps = map[string][]inventory.App{}
	reader := inventory.Reader{Incus: m.Incus, Clock: m.Clock, States: inventory.NoStates, Known: p.Project}
	isRead := map[string]bool{"": true, m.Settings.Instance: true}
	for _, raw := range p.Instances {
		name := raw.Config[app.KeyApp]
		if isRead[name] || temporary.IsInstance(raw.Name) {
			continue
		}
		isRead[name] = true

		a, err := reader.List(ctx, name)
		if err != nil && !errors.Is(err, app.ErrNewerFormat) {
			return p, err
		}
		owner := ownerOf(raw.Config)
		p.apps[owner] = append(p.apps[owner], a)
	}
	return p, nil
}

// ownerOf returns the name of the resource with an instance, under which an apply has its lock.
func ownerOf(config map[string]string) string {
	var agent backup.Settings
	if json.Unmarshal([]byte(config[app.KeyAgent]), &agent) == nil {
		return "backup." + agent.Name
	}
	if json.Unmarshal([]byte(config[app.KeyDockerSocket]), &agent) == nil {
		return "docker-socket." + agent.Name
	}
	return cmp.Or(app.OwnerOf(config), config[app.KeyLinkOf], config[app.KeyApp])
}

func (p project) raw(name string) incus.Instance {
	return p.Instances[slices.IndexFunc(p.Instances, func(raw incus.Instance) bool { return raw.Name == name })]
}

// look never fails: a server that doesn't answer is a trouble.
func (m *Monitor) look(ctx context.Context) sight {
	s := sight{troubles: map[string]Alert{}, unclear: map[string]bool{}}
	p, err := m.readProject(ctx)
	if err != nil {
		m.Log.Print(err)
		s.unclear[everything] = true
		s.troubles["incus"] = Alert{Kind: silent, Text: "Incus doesn't answer", grace: silentGrace}
		return s
	}
	m.load(p.self)

	for _, raw := range p.Instances {
		s.unclear[raw.Name] = raw.Unreachable()
		s.unclear[allNodes] = s.unclear[allNodes] || raw.Unreachable()
	}
	p.nodes = m.lookAtNodes(ctx, p, s)
	pools := m.readGauges(ctx, p, s)
	m.lookAtPools(ctx, pools, s)
	m.lookAtDisks(ctx, p, pools, s)
	m.lookAtBackups(p, s)
	m.lookAtNetworks(ctx, p, s)
	m.lookAtFirewall(ctx, p, s)
	m.lookAtSockets(ctx, p, s)
	m.visitPages(ctx, p)
	m.runChecks(ctx, p, checksLimit)
	for owner := range p.apps {
		m.lookAtOwner(ctx, p, owner, s)
	}
	m.mergeCrowding(s)

	for _, t := range m.ledger.Open { // the only instance of an owner is gone for a moment in `apply -replace`
		for _, scope := range t.Scopes {
			if owner, is := strings.CutPrefix(scope, ofOwner("")); is && !s.unclear[scope] {
				s.unclear[scope] = m.isLocked(ctx, owner)
			}
		}
	}
	return s
}

// isLocked reports whether an apply or a backup may be changing an owner.
func (m *Monitor) isLocked(ctx context.Context, owner string) bool {
	leases := lease.Leases{Profiles: lease.ProfilesOf(m.Incus), Project: m.Settings.LockProject, Clock: m.Clock}
	return leases.MayBeHeld(ctx, m.Settings.Project, owner)
}

// lookAtNodes also tells the Apps of a project which nodes there are.
func (m *Monitor) lookAtNodes(ctx context.Context, p project, s sight) map[string]app.NodeStatus {
	const scope = "(cluster)"
	all, err := fleet.Read(ctx, m.Incus)
	s.unclear[scope] = err != nil
	if all.Mode != fleet.Cluster {
		return nil
	}

	for _, apps := range p.apps {
		for n := range apps {
			apps[n].Locate(all)
		}
	}

	nodes := map[string]app.NodeStatus{}
	for _, node := range all.Nodes {
		nodes[node.Name] = node.Status
		if node.Evacuated { // a reboot is no trouble then
			nodes[node.Name] = app.NodeEvacuated
		} else if node.Status == app.NodeOffline {
			t := Alert{Kind: offline, Text: "node " + node.Name + " is offline", Scopes: []string{scope, membersOn(node.Name)}, grace: deadGrace}
			t.full = t.Text + ". If it is lost for good, see " + app.Manual + "guides/operate-site.md#replace-a-dead-node"
			s.troubles["node "+node.Name] = t
		}
	}
	return nodes
}

// easedPercent ends the trouble of a full pool or disk. It is below restore.FullPercent, so that one at the limit is reported once.
const easedPercent = restore.FullPercent - 3

func (m *Monitor) isFull(subject string, percent int) bool {
	if _, isOpen := m.ledger.Open[subject]; isOpen {
		return percent >= easedPercent
	}
	return percent >= restore.FullPercent
}

func (m *Monitor) lookAtPools(ctx context.Context, pools []restore.PoolUsage, s sight) {
	for _, g := range pools {
		switch open, isOpen := m.ledger.Open[g.Name()]; {
		case !m.isFull(g.Name(), g.Percent()):
		case isOpen:
			s.troubles[g.Name()] = open
		default:
			s.troubles[g.Name()] = Alert{Kind: full, Text: g.Describe(ctx, m.Incus), Scopes: []string{allPools, allNodes}}
		}
	}
}

// readGauges reads the pools that have a disk of an instance.
func (m *Monitor) readGauges(ctx context.Context, p project, s sight) (all []restore.PoolUsage) {
	isRead := map[inventory.Location]bool{}
	for _, raw := range p.Instances {
		for _, at := range restore.PoolsOf(raw.ExpandedDevices, backup.Agent{Instance: raw}.Node()) {
			if isRead[at] {
				continue
			}
			isRead[at] = true

			g, err := restore.ReadPoolUsage(ctx, m.Incus, at)
			if err != nil {
				s.unclear[allPools] = true
				continue
			}
			all = append(all, g)
		}
	}
	return all
}

// lookAtBackups tells only what has failed. The cause may quote the names of files.
func (m *Monitor) lookAtBackups(p project, s sight) {
	for owner, names := range p.backups() {
		for _, name := range names {
			agents, _ := backup.AgentsIn(p.Project, nil, name) // one of a later release counts as missing
			scopes := []string{ofOwner("backup." + name), allNodes}
			if _, err := agents.On(""); err != nil && len(agents) > 0 { // the dead agent is a trouble of its own
				s.unclear[scopes[0]] = true
				continue
			}

			warnings := agents.Warnings(owner, m.Clock.Now())
			if len(warnings) == 0 || p.isPartlyAway(owner) {
				continue
			}
			text := fmt.Sprintf("backup %s of %s %s. Last good backup: %s. `terraform plan` tells more",
				name, owner, warnings[0].Brief, backup.When(agents.Statuses()[owner].Good))
			s.troubles[fmt.Sprintf("backup %s of %s", name, owner)] = Alert{Kind: unsaved, Text: text, Scopes: scopes, grace: backupGrace}
		}
	}
}

// isPartlyAway reports whether an owner may have data on a node that doesn't answer. Incus tells only the names of its instances.
func (p project) isPartlyAway(owner string) bool {
	return slices.ContainsFunc(p.Instances, func(raw incus.Instance) bool { return raw.Unreachable() && strings.HasPrefix(raw.Name+"-", owner+"-") })
}

// backups returns the names of the homelabops_backup of each owner.
func (p project) backups() map[string][]string {
	all := map[string][]string{}
	for _, raw := range p.Instances {
		if names := app.BackupOf(raw.Config).Destinations(); len(names) > 0 && raw.Config[app.KeyPhase] == string(app.Active) {
			all[ownerOf(raw.Config)] = names
		}
	}
	return all
}
