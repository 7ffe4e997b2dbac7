package life

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file has what happens to the nodes of a cluster, and the rules for that.

// Cluster is a Server with the Nodes.
type Cluster interface {
	// TakeAway returns when the cluster has noticed that a node is absent, and back when the node serves again.
	TakeAway(node string, how Absence) (back func())
	// Join adds a node.
	Join(node string)
}

// Absence is how a node is absent.
type Absence string

// The absences.
const (
	Dies       Absence = "dies"
	IsCutOff   Absence = "is cut off"
	Evacuated  Absence = "is evacuated"
	Maintained Absence = "is evacuated and reboots"
)

var nodeEvents = []event{(*life).drainNode, (*life).moveAround, (*life).missNode, (*life).giveUpNode, (*life).joinNode}

// drainNode follows the recipe for maintenance. What stays on the node must have been named.
func (l *life) drainNode() bool {
	node := pick(l, Nodes...)
	l.t.Logf("%s is drained", node)
	l.settle(Command{})
	l.drained = []string{node}
	if l.oneIn(4) {
		l.applyOnce(Command{KillAt: 1 + l.dice.IntN(45)})
	}
	l.settle(Command{})

	said := l.applyOnce(Command{}).String()
	for _, i := range l.look().instances {
		isNamed := strings.Contains(said, i.Name+" stays on node "+node) || strings.Contains(said, i.Config[app.KeyService]+" stays on node "+node)
		if i.Location == node && i.Running() && !isNamed {
			l.t.Fatalf("%s still runs on %s, and the plan doesn't say so:\n%s", i.Name, node, said)
		}
	}

	l.whileAway(node, Maintained)
	l.drained = nil
	l.settle(Command{})
	return true
}

// missNode has a nightly apply while a node is absent.
func (l *life) missNode() bool {
	l.settle(Command{})
	l.whileAway(pick(l, Nodes...), pick(l, Dies, IsCutOff, Evacuated, Maintained))
	return true
}

// whileAway: an apply without a change succeeds, and a node that returns serves again without another one.
func (l *life) whileAway(node string, how Absence) {
	l.t.Logf("%s %s", node, how)
	before := l.look()
	back := l.server.(Cluster).TakeAway(node, how)
	l.applyWithoutNode()
	back()
	l.runsAsBefore(before, l.look())
}

// giveUpNode drains a dead node, which then returns. The user restores no backup, so no write may be lost.
func (l *life) giveUpNode() bool {
	node, how := pick(l, Nodes...), pick(l, Dies, IsCutOff)
	l.settle(Command{})
	l.t.Logf("%s %s, and is drained", node, how)
	back := l.server.(Cluster).TakeAway(node, how)
	l.drained = []string{node}
	l.applyWithoutNode()

	back()
	l.drained = nil
	l.settle(Command{})
	return true
}

// applyWithoutNode is applyOnce while the judge can't see all volumes.
func (l *life) applyWithoutNode() {
	l.server.Wait(lockTime)
	run := l.server.Apply(Command{Resources: l.resources(), Drained: l.drained})
	l.t.Logf("  apply without the node: %s", run.outcome())
	l.noSecretIsShown(run)
	if run.failed() {
		l.t.Fatalf("a node that is absent has made the apply fail:\n%s", run)
	}
}

// moveAround moves the data of a stack twice.
func (l *life) moveAround() bool {
	if l.home.find("shop") == nil {
		l.t.Log("shop is added")
		l.home.put(&catalog[placeOf("shop")])
		l.fallback["shop"] = l.home.find("shop").clone()
		l.settle(Command{})
	}
	for range 2 {
		before, w := l.home.clone(), l.home.find("shop")
		l.drawEdit(w, []edit{moveData})
		l.try(before, Command{Target: w.key()})
	}
	return true
}

func (l *life) joinNode() bool {
	if l.joined {
		return false
	}
	l.t.Log("a node joins")
	l.settle(Command{})
	l.joined = true
	l.server.(Cluster).Join("m4")
	l.settle(Command{})
	return true
}
