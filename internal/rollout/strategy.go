package rollout

import "github.com/homelabops/terraform-provider-homelabops/internal/server/plan"

// This file defines the strategies by which a rollout changes a group of Apps. A strategy lists the stages of each phase. A stage pairs a function
// with the order in which it is called for the Apps, such as once for the whole group, or upstreams (dependencies) first; see stage.go. apply.go
// runs the phases.
//
// A restore point has the images and volume snapshots of the Apps at one moment. In a joint rollout, the old instances stop and then all new ones
// start together. Its journal is a record of its progress, from which a later apply recovers after an interruption. Request.LeavesData means that the
// update leaves the data untouched, because no new instance can write to it.
//
// A baseline records how the old version behaves, for comparison with the new one. "Pages" are the HTTP responses that are compared in this way.

// preparation lists the stages that run before any strategy. The Apps keep running during these stages.
var preparation = []stage[*run]{
	{releaseLeftovers, sequential},
	{prepareRestorePoint, once}, {planPruning, once}, {unlessJoint(resumeUpstreams), sequential}, {(*run).prepare, sequential},
	{getImages, once}, {resolveUpgrade, once}, {takeBaselines, once}, {setUpWorkMeter, once},
}

// strategy lists the stages of each phase of a rollout. Together, the stages run the steps that plan/steps.go assigns to each replica.
type strategy struct {
	Prepare []stage[*run]      // leaves the Apps running
	Stop    []stage[*run]      // ends with the instances stopped, and can be undone
	Save    []stage[*run]      // takes the restore point
	Start   []stage[*run]      // ends with the new instances in service, and can be undone
	Commit  []stage[*run]      // can't be undone
	Back    []stage[*rollback] // undoes Stop, Save and Start after a failure at any point

	PlansAgain bool // Commit produces a new plan, which another strategy carries out
}

// byReplica updates an App replica by replica, and never stops all instances at once. It is used for updates in place, for rolling updates, and for
// Apps in which each replica has its own restore point.
var byReplica = strategy{
	Prepare: []stage[*run]{{undoLeftovers, once}},
	Start:   []stage[*run]{{resizeAll, sequential}, {closeRoutes, once}, {(*run).forward, upstreamsFirst}, {awaitRolledPages, concurrent}},
	Commit:  []stage[*run]{{(*run).checkUnsettled, sequential}, {(*run).commit, continueOnError}, {prune, once}},
	Back:    []stage[*rollback]{{removeNew, reversed}, {resumeOld, sequential}},
}

// recreate stops all instances of the group, except those with plan.Request.KeepsRunning, and takes one restore point of all their data. It is used
// for Apps whose data must stay consistent with each other, and for restoring an earlier restore point.
var recreate = strategy{
	Prepare: []stage[*run]{{undoLeftovers, once}, {stopOutdated, sequential}},
	Stop: []stage[*run]{
		{createAll, sequential}, {resizeAll, sequential}, {chooseDisksToReset, sequential}, {clearRestorePoint, once}, {enableEarlySnapshots, once},
		{admitNewPorts, once}, {sampleBaselineWork, once}, {closeRoutes, once}, {closePorts, concurrent},
		{stopAll, upstreamsLast}, {suspendAll, concurrent}, {adoptFiles, sequential},
	},
	Save: []stage[*run]{{takeRestorePoint, once}},
	Start: []stage[*run]{
		{startOwnedUpstreams, once}, {copyFolders, sequential}, {shareVolumes, sequential},
		{renameAll, concurrent}, {measureHandover, sequential}, {startAll, upstreamsFirst}, {promoteAll, concurrent},
		{writeCommitTag, once}, {makeFinal, sequential}, {openPorts, concurrent},
		{settleAll, concurrent}, {checkHeldOut, concurrent}, {awaitKeptPages, concurrent}, {(*run).checkStillRunning, concurrent},
	},
	Commit: []stage[*run]{{propagateCommit, once}, {closeJournal, once}, {(*run).commit, continueOnError}, {prune, once}},
	Back: []stage[*rollback]{
		{preserveFailedData, once}, {revokeCommit, once}, {closePortsAgain, sequential}, {removeNew, reversed}, {stopKept, upstreamsLast},
		{restoreVolumes, once}, {releaseKept, concurrent}, {resumeOwnedUpstreams, once}, {reopenRunning, concurrent},
		{resumeOld, upstreamsFirst}, {deleteRestorePoint, once},
	},
}

// withoutData is like recreate, but takes no restore point. It is used if none of the new instances can touch data. The group's other Apps keep
// running.
var withoutData = strategy{
	Prepare: []stage[*run]{{undoLeftovers, once}},
	Stop: []stage[*run]{
		{createAll, sequential}, {resizeAll, sequential}, {admitNewPorts, once}, {sampleBaselineWork, once},
		{closeRoutes, once}, {closePorts, concurrent}, {ifStopping(stopAll), upstreamsLast}, {suspendAll, concurrent},
	},
	Start: []stage[*run]{
		{renameAll, concurrent}, {startAll, upstreamsFirst}, {promoteAll, concurrent},
		{writeCommitTag, once}, {openPorts, concurrent}, {settleAll, concurrent}, {awaitKeptPages, concurrent}, {(*run).checkStillRunning, concurrent},
	},
	Commit: []stage[*run]{{propagateCommit, once}, {(*run).commit, continueOnError}, {prune, once}},
	Back: []stage[*rollback]{
		{revokeCommit, once}, {ifStopping(closePortsAgain), sequential}, {removeNew, reversed}, {releaseKept, concurrent}, {resumeOld, upstreamsFirst},
	},
}

// majorUpgrade converts the data of a database's primary replica (the writer) to a new major version. A new plan then covers the other replicas.
var majorUpgrade = strategy{
	Prepare: []stage[*run]{{beginUpgrade, once}},
	Start:   []stage[*run]{{upgradeWriter, once}},
	Commit:  []stage[*run]{{commitUpgrade, once}},
	Back:    []stage[*rollback]{{undoUpgrade, once}},

	PlansAgain: true,
}

// reform ("form again") returns a database cluster to a restore point by forming a new cluster on that data, next to the old one. No client reaches the
// new cluster before the commit.
var reform = strategy{
	Start:  []stage[*run]{{formNewCluster, once}, {writeCommitTag, once}},
	Commit: []stage[*run]{{commitNewCluster, once}, {(*run).commit, once}},
	Back:   []stage[*rollback]{{revokeCommit, once}, {removeNew, once}, {resumeOld, once}},
}

// strategyOf returns the strategy for the plans of a group. g.runs has one entry for each App.
func strategyOf(g *group) strategy {
	switch first := g.runs[0]; {
	case first.plan.Strategy == plan.MajorUpgrade:
		return majorUpgrade
	case first.plan.ReplacesCluster():
		return reform
	case !g.isJoint():
		return byReplica
	case first.want.LeavesData():
		return withoutData
	}
	return recreate
}
