// Package rollout applies changes to Apps. A rollout changes a group of Apps, usually of one. It reads their instances from Incus, plans the changes,
// and runs the stages of a procedure, which take each replica through its steps. A failure before the commit is rolled back.
//
// A new instance is a candidate until it is promoted and replaces the old instance. Tags are configuration keys in which the provider stores
// its own data on instances and volumes.
//
// The state has three levels: a group for the rollout, a run for each of its Apps, and a replica for each replica of an App. apply.go has the entry
// point, procedure.go the stages of a group, and plan/steps.go the steps of a replica. steps.go maps these steps to their functions, and undo.go
// those of a rollback.
//
// One write commits all Apps of a group. New members of a cluster and major upgrades commit as they go, so they can't be part of a larger group.
// A kill doesn't undo the changes in place of a group: the next plan shows them.
package rollout
