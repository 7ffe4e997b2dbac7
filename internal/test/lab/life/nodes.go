package life

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file contains the events and invariants for the nodes of a cluster: draining, outages, moving data and adding a node.

// Cluster is implemented by a Server that consists of the Nodes.
type Cluster interface {
	// TakeAway makes a node unavailable, and returns once the cluster has noticed. Calling back restores the node and waits until it serves again.
	TakeAway(node string, how Absence) (back func())
	// Join adds a node.
	Join(node string)
}

// Absence is the way in which a node becomes unavailable.
type Absence string

// The kinds of node outage.
const (
	Dies       Absence = "dies"
	IsCutOff   Absence = "is cut off"
	Evacuated  Absence = "is evacuated"
	Maintained Absence = "is evacuated and reboots"
)

var nodeEvents = []event{(*life).drainNode, (*life).moveDataTwice, (*life).applyDuringOutage, (*life).drainDeadNode, (*life).joinNode}

// drainNode follows the procedure for node maintenance: drain the node, evacuate and reboot it, and remove it from drain_nodes again. The plan must
// mention every instance that keeps running on the drained node.
func (l *life) drainNode() bool {
	node := pick(l, Nodes...)
	l.t.Logf("%s is drained", node)
	l.applyUntilSuccess(Command{})
	l.drained = []string{node}
	if l.oneIn(4) {
		l.applyOnce(Command{KillAt: 1 + l.rng.IntN(45)})
	}
	l.applyUntilSuccess(Command{})

	output := l.applyOnce(Command{}).String()
	for _, i := range l.observe().instances {
		isNamed := strings.Contains(output, i.Name+" stays on node "+node) || strings.Contains(output, i.Config[app.KeyService]+" stays on node "+node)
		if i.Location == node && i.Running() && !isNamed {
			l.t.Fatalf("%s still runs on %s, and the plan doesn't say so:\n%s", i.Name, node, output)
		}
	}

	l.checkOutage(node, Maintained)
	l.drained = nil
	l.applyUntilSuccess(Command{})
	return true
}

// applyDuringOutage runs an apply without changes while a random node is unavailable.
func (l *life) applyDuringOutage() bool {
	l.applyUntilSuccess(Command{})
	l.checkOutage(pick(l, Nodes...), pick(l, Dies, IsCutOff, Evacuated, Maintained))
	return true
}

// checkOutage takes a node out of service and brings it back. It checks that an apply without changes succeeds in between, and that the node's instances
// then serve again without another apply.
func (l *life) checkOutage(node string, how Absence) {
	l.t.Logf("%s %s", node, how)
	before := l.observe()
	back := l.server.(Cluster).TakeAway(node, how)
	l.applyWithoutNode()
	back()
	l.checkRunsAsBefore(before, l.observe())
}

// drainDeadNode drains a node that is offline, and then brings the node back. The user restores no backup, so no write may be lost.
func (l *life) drainDeadNode() bool {
	node, how := pick(l, Nodes...), pick(l, Dies, IsCutOff)
	l.applyUntilSuccess(Command{})
	l.t.Logf("%s %s, and is drained", node, how)
	back := l.server.(Cluster).TakeAway(node, how)
	l.drained = []string{node}
	l.applyWithoutNode()

	back()
	l.drained = nil
	l.applyUntilSuccess(Command{})
	return true
}

// applyWithoutNode runs an apply that must succeed while a node is unavailable. Unlike applyOnce, it skips most invariants, because the volumes on that
// node cannot be read.
func (l *life) applyWithoutNode() {
	l.server.Wait(lockTTL)
	run := l.server.Apply(Command{Resources: l.resources(), Drained: l.drained})
	l.t.Logf("  apply without the node: %s", run.outcome())
	l.checkNoSecretShown(run)
	if run.failed() {
		l.t.Fatalf("a node that is absent has made the apply fail:\n%s", run)
	}
}

// moveDataTwice moves the data of the stack shop to another node, twice. It adds the stack first if necessary.
func (l *life) moveDataTwice() bool {
	if l.home.find("shop") == nil {
		l.t.Log("shop is added")
		l.home.put(&catalog[catalogIndex("shop")])
		l.fallback["shop"] = l.home.find("shop").clone()
		l.applyUntilSuccess(Command{})
	}
	for range 2 {
		before, w := l.home.clone(), l.home.find("shop")
		l.applyRandomEdit(w, []edit{moveData})
		l.tryChange(before, Command{Target: w.key()})
	}
	return true
}

// joinNode adds a fourth node to the cluster, at most once.
func (l *life) joinNode() bool {
	if l.nodeJoined {
		return false
	}
	l.t.Log("a node joins")
	l.applyUntilSuccess(Command{})
	l.nodeJoined = true
	l.server.(Cluster).Join("m4")
	l.applyUntilSuccess(Command{})
	return true
}
