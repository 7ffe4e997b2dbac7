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

// This file performs one poll: it reads the project from Incus, and calls each check to collect the problems that exist right now. It also contains
// the checks for nodes and storage pools.

// A grace period is how long a problem must last before it is reported.
const (
	// deadGrace is longer than a restart by Incus or by the user.
	deadGrace = 25 * time.Second
	// bootGrace applies to an instance that its node has yet to start after booting.
	bootGrace = 5 * time.Minute
	// lockGrace makes a second poll confirm the problem, because an apply may have ended between reading the instances and reading its lock.
	lockGrace = PollInterval / 2
	// backupGrace gives a backup agent time to start a run that it missed while the server was off.
	backupGrace = time.Minute
	// incusDownGrace is longer than an upgrade of Incus.
	incusDownGrace = time.Minute
)

// pollResult holds the findings of one poll.
type pollResult struct {
	alerts map[string]Alert // keyed by subject
	// unknownScopes is true for each scope whose state the poll could not determine. A scope is a name for something that alerts depend on,
	// such as an instance. An open alert is not resolved while one of its scopes is unknown.
	unknownScopes map[string]bool
}

// Scopes that many alerts share. Most other scopes are instance names or results of ownerScope.
const (
	scopeEverything = "(everything)"
	scopeNodes      = "(nodes)"
	scopePools      = "(pools)"
)

const ownerScopePrefix = "owner "

func ownerScope(name string) string { return ownerScopePrefix + name }

// isInconclusive reports whether the poll can't tell if the problem behind an alert still exists.
func (r pollResult) isInconclusive(alert Alert) bool {
	return r.unknownScopes[scopeEverything] || slices.ContainsFunc(alert.Scopes, func(scope string) bool { return r.unknownScopes[scope] })
}

// project is the state of the Incus project at one moment, with its instances grouped into Apps.
type project struct {
	inventory.Project
	apps  map[string][]inventory.App // keyed by owner; see ownerOf
	nodes map[string]app.NodeStatus  // empty on a standalone server, or if the nodes could not be read
	self  incus.Instance             // the monitor's own instance
}

func (m *Monitor) readProject(ctx context.Context) (p project, err error) {
	p.Project, err = inventory.ReadProject(ctx, m.Incus, inventory.NoStates)
	if err != nil {
		return p, err
	}
	own := p.Where(func(raw incus.Instance) bool { return raw.Name == m.Settings.Instance && !raw.Unreachable() })
	if len(own) > 0 {
		p.self = own[0]
	} else if m.Settings.Instance != "" { // Inspect runs without a monitor instance
		return p, fmt.Errorf("the monitor can't read its instance %s from Incus", m.Settings.Instance)
	}

	p.apps = map[string][]inventory.App{}
	reader := inventory.Reader{Incus: m.Incus, Clock: m.Clock, States: inventory.NoStates, Known: p.Project}
	// Read each App once. Skip the instances that belong to no App (""), and the monitor itself.
	isRead := map[string]bool{"": true, m.Settings.Instance: true}
	for _, raw := range p.Instances {
		name := raw.Config[app.KeyApp]
		if isRead[name] || temporary.IsInstance(raw.Name) {
			continue
		}
		isRead[name] = true

		a, err := reader.List(ctx, name)
		if err != nil && !errors.Is(err, app.ErrNewerFormat) { // an App that a later release of the provider has written is still monitored
			return p, err
		}
		owner := ownerOf(raw.Config)
		p.apps[owner] = append(p.apps[owner], a)
	}
	return p, nil
}

// ownerOf returns the name of the resource that an instance belongs to, given the instance's configuration. An apply locks the resource under this
// name.
func ownerOf(config map[string]string) string {
	// The agent of a homelabops_backup or a homelabops_docker_socket has its settings in a JSON tag. Only the name, which both kinds have, is needed.
	var agent backup.Settings
	if json.Unmarshal([]byte(config[app.KeyAgent]), &agent) == nil {
		return "backup." + agent.Name
	}
	if json.Unmarshal([]byte(config[app.KeyDockerSocket]), &agent) == nil {
		return "docker-socket." + agent.Name
	}
	// Otherwise the owner is the instance's stack, or its App. A link, the helper container for DNS and tunnels, names its owner in KeyLinkOf.
	return cmp.Or(app.StackOf(config), config[app.KeyLinkOf], config[app.KeyApp])
}

// instance returns the Incus instance with the given name, which must exist in the project.
func (p project) instance(name string) incus.Instance {
	return p.Instances[slices.IndexFunc(p.Instances, func(raw incus.Instance) bool { return raw.Name == name })]
}

// poll runs all checks once. It returns no error, because an Incus server that doesn't respond is itself an alert.
func (m *Monitor) poll(ctx context.Context) pollResult {
	result := pollResult{alerts: map[string]Alert{}, unknownScopes: map[string]bool{}}
	p, err := m.readProject(ctx)
	if err != nil {
		m.Log.Print(err)
		result.unknownScopes[scopeEverything] = true
		result.alerts["incus"] = Alert{Kind: kindIncusDown, Text: "Incus doesn't answer", grace: incusDownGrace}
		return result
	}
	m.loadState(p.self)

	// An unreachable instance is on a node that doesn't respond, so nothing is known about it.
	for _, raw := range p.Instances {
		result.unknownScopes[raw.Name] = raw.Unreachable()
		result.unknownScopes[scopeNodes] = result.unknownScopes[scopeNodes] || raw.Unreachable()
	}

	p.nodes = m.checkNodes(ctx, p, result)
	pools := m.readPoolUsage(ctx, p, result)
	m.checkPools(ctx, pools, result)
	m.checkDisks(ctx, p, pools, result)
	m.checkBackups(p, result)
	m.checkNetworks(ctx, p, result)
	m.checkFirewall(ctx, p, result)
	m.checkDockerSockets(ctx, p, result)
	m.probePages(ctx, p)
	m.runExternalChecks(ctx, p, checkBudget)
	for owner := range p.apps {
		m.checkOwner(ctx, p, owner, result)
	}
	m.mergeCrowdedAlerts(result)

	// Don't resolve an alert while its owner is locked. During `terraform apply -replace`, the owner briefly has no instance at all, so the checks
	// above don't see it.
	for _, alert := range m.state.Open {
		for _, scope := range alert.Scopes {
			if owner, isOwner := strings.CutPrefix(scope, ownerScopePrefix); isOwner && !result.unknownScopes[scope] {
				result.unknownScopes[scope] = m.isLocked(ctx, owner)
			}
		}
	}
	return result
}

// isLocked reports whether an apply or a backup may hold the lock of an owner, and so may be changing its instances.
func (m *Monitor) isLocked(ctx context.Context, owner string) bool {
	leases := lease.Leases{Profiles: lease.ProfilesOf(m.Incus), Project: m.Settings.LockProject, Clock: m.Clock}
	return leases.MayBeHeld(ctx, m.Settings.Project, owner)
}

// checkNodes raises an alert for each offline node, and returns the status of all nodes, or nil if the server is standalone or can't be read. It also
// passes the nodes to the Apps in p, which later checks rely on.
func (m *Monitor) checkNodes(ctx context.Context, p project, result pollResult) map[string]app.NodeStatus {
	const scope = "(cluster)"
	all, err := fleet.Read(ctx, m.Incus)
	result.unknownScopes[scope] = err != nil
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
		if node.Evacuated { // an evacuated node may be offline for a reboot, which is not a problem
			nodes[node.Name] = app.NodeEvacuated
		} else if node.Status == app.NodeOffline {
			alert := Alert{Kind: kindOffline, Text: "node " + node.Name + " is offline", Scopes: []string{scope, membersScope(node.Name)}, grace: deadGrace}
			alert.details = alert.Text + ". If it is lost for good, see " + app.ManualURL + "guides/operate-site.md#replace-a-dead-node"
			result.alerts["node "+node.Name] = alert
		}
	}
	return nodes
}

// resolvePercent is the usage below which the alert for a full pool or disk ends. It is lower than restore.FullPercent, so that usage that hovers
// around that threshold is reported only once.
const resolvePercent = restore.FullPercent - 3

// isFull reports whether a usage of percent counts as full. The threshold is lower if the subject already has an open alert.
func (m *Monitor) isFull(subject string, percent int) bool {
	if _, isOpen := m.state.Open[subject]; isOpen {
		return percent >= resolvePercent
	}
	return percent >= restore.FullPercent
}

// checkPools raises an alert for each storage pool that is nearly full.
func (m *Monitor) checkPools(ctx context.Context, pools []restore.PoolUsage, result pollResult) {
	for _, pool := range pools {
		switch open, isOpen := m.state.Open[pool.Name()]; {
		case !m.isFull(pool.Name(), pool.Percent()):
		case isOpen: // keep the alert as it was reported
			result.alerts[pool.Name()] = open
		default:
			result.alerts[pool.Name()] = Alert{Kind: kindFull, Text: pool.Describe(ctx, m.Incus), Scopes: []string{scopePools, scopeNodes}}
		}
	}
}

// readPoolUsage returns the usage of each storage pool in which an instance has a disk.
func (m *Monitor) readPoolUsage(ctx context.Context, p project, result pollResult) (all []restore.PoolUsage) {
	isRead := map[inventory.Location]bool{}
	for _, raw := range p.Instances {
		node := backup.Agent{Instance: raw}.Node() // the instance's node, or "" on a standalone server
		for _, location := range restore.PoolsOf(raw.ExpandedDevices, node) {
			if isRead[location] {
				continue
			}
			isRead[location] = true

			usage, err := restore.ReadPoolUsage(ctx, m.Incus, location)
			if err != nil {
				result.unknownScopes[scopePools] = true
				continue
			}
			all = append(all, usage)
		}
	}
	return all
}
