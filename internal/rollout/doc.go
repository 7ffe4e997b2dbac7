// Package rollout applies changes to Apps. A rollout changes a group of Apps, usually of one: it reads their instances from Incus, plans the
// changes, and takes the steps of Forward for each replica. If all succeed, it takes the steps of Commit. Otherwise it takes those of Back.
//
// A new instance is a candidate until it is promoted and replaces the old instance. Tags are configuration keys in which the provider stores
// its own data on instances and volumes.
//
// apply.go has the calls of a Rollout, strategy.go the stages of a group, and plan/steps.go the steps of a replica. steps.go maps the steps of Forward
// and Commit to their functions, and undo.go those of Back.
//
// One write commits all Apps of a group. New members of a cluster and major upgrades commit as they go, so they can't be part of a larger group.
// A kill doesn't undo the changes in place of a group: the next plan shows them.
package rollout
