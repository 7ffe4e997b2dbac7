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
var preparation = []stage[*group]{
	each(sequential, releaseLeftovers),
	once(prepareRestorePoint), once(planPruning), each(sequential, unlessJoint(resumeUpstreams)), each(sequential, (*run).prepare),
	once((*group).tryPortsInToolbox), once(getImages), each(sequential, useImage),
	each(sequential, resolveUpgrade), once(takeBaselines), once(setUpWorkMeter),
}

// strategy lists the stages of each phase of a rollout. Together, the stages run the steps that plan/steps.go assigns to each replica.
type strategy struct {
	Prepare []stage[*group]         // leaves the Apps running
	Stop    []stage[*group]         // ends with the instances stopped, and can be undone
	Save    []stage[*group]         // takes the restore point
	Start   []stage[*group]         // ends with the new instances in service, and can be undone
	Commit  []stage[*group]         // can't be undone
	Back    []stage[*groupRollback] // undoes Stop, Save and Start after a failure at any point

	PlansAgain bool // Commit produces a new plan, which another strategy carries out
}

// byReplica updates an App replica by replica, and never stops all instances at once. It is used for updates in place, for rolling updates, and for
// Apps in which each replica has its own restore point.
var byReplica = strategy{
	Prepare: []stage[*group]{once(undoLeftovers)},
	Start:   []stage[*group]{each(sequential, resizeAll), once(closeRoutes), each(upstreamsFirst, (*run).forward), each(concurrent, awaitRolledPages)},
	Commit:  []stage[*group]{each(sequential, (*run).checkUnsettled), each(continueOnError, (*run).commit), once(prune)},
	Back:    []stage[*groupRollback]{eachBack(reversed, removeNew), eachBack(sequential, resumeOld)},
}

// recreate stops all instances of the group, except those with plan.Request.KeepsRunning, and takes one restore point of all their data. It is used
// for Apps whose data must stay consistent with each other, and for restoring an earlier restore point.
var recreate = strategy{
	Prepare: []stage[*group]{once(undoLeftovers), each(sequential, stopOutdated)},
	Stop: []stage[*group]{
		once(assignRolloutID), each(sequential, createAll), each(sequential, resizeAll), each(sequential, chooseDisksToReset), once(clearRestorePoint), once(startDowntimeClock), once(enableEarlySnapshots),
		once(admitNewPorts), once(sampleBaselineWork), once(closeRoutes), each(concurrent, closePorts),
		each(upstreamsLast, stopAll), each(concurrent, suspendAll), each(sequential, adoptFiles),
	},
	Save: []stage[*group]{once(takeRestorePoint)},
	Start: []stage[*group]{
		once(startOwnedUpstreams), each(sequential, copyFolders), each(sequential, shareVolumes),
		each(concurrent, renameAll), each(sequential, measureHandover), each(upstreamsFirst, startAll), each(concurrent, promoteAll),
		once(writeCommitTag), each(sequential, makeFinal), each(concurrent, openPorts),
		each(concurrent, settleAll), each(concurrent, checkHeldOut), each(concurrent, awaitKeptPages), each(concurrent, (*run).checkStillRunning),
	},
	Commit: []stage[*group]{once(propagateCommit), once(closeJournal), each(continueOnError, (*run).commit), once(prune)},
	Back: []stage[*groupRollback]{
		once(preserveFailedData), once(revokeCommit), eachBack(sequential, closePortsAgain), eachBack(reversed, removeNew), eachBack(upstreamsLast, stopKept),
		once(restoreVolumes), eachBack(concurrent, releaseKept), once(resumeOwnedUpstreams), eachBack(concurrent, reopenRunning),
		eachBack(upstreamsFirst, resumeOld), once(deleteRestorePoint),
	},
}

// withoutData is like recreate, but takes no restore point. It is used if none of the new instances can touch data. The group's other Apps keep
// running.
var withoutData = strategy{
	Prepare: []stage[*group]{once(undoLeftovers)},
	Stop: []stage[*group]{
		once(assignRolloutID), each(sequential, createAll), each(sequential, resizeAll), once(admitNewPorts), once(sampleBaselineWork),
		once(closeRoutes), each(concurrent, closePorts), each(upstreamsLast, stopUnlessKept), each(concurrent, suspendAll),
	},
	Start: []stage[*group]{
		each(concurrent, renameAll), each(upstreamsFirst, startAll), each(concurrent, promoteAll),
		once(writeCommitTag), each(concurrent, openPorts), each(concurrent, settleAll), each(concurrent, awaitKeptPages), each(concurrent, (*run).checkStillRunning),
	},
	Commit: []stage[*group]{once(propagateCommit), each(continueOnError, (*run).commit), once(prune)},
	Back: []stage[*groupRollback]{
		once(revokeCommit), eachBack(sequential, closePortsAgainUnlessKept), eachBack(reversed, removeNew), eachBack(concurrent, releaseKept), eachBack(upstreamsFirst, resumeOld),
	},
}

// majorUpgrade converts the data of a database's primary replica (the writer) to a new major version. A new plan then covers the other replicas.
var majorUpgrade = strategy{
	Prepare: []stage[*group]{each(sequential, beginUpgrade)},
	Start:   []stage[*group]{each(sequential, upgradeWriter)},
	Commit:  []stage[*group]{each(sequential, commitUpgrade)},
	Back:    []stage[*groupRollback]{once(undoUpgrade)},

	PlansAgain: true,
}

// reform ("form again") returns a database cluster to a restore point by forming a new cluster on that data, next to the old one. No client reaches the
// new cluster before the commit.
var reform = strategy{
	Start:  []stage[*group]{once(assignRolloutID), each(sequential, formNewCluster), once(writeCommitTag)},
	Commit: []stage[*group]{each(sequential, commitNewCluster), each(sequential, (*run).commit)},
	Back:   []stage[*groupRollback]{once(revokeCommit), eachBack(sequential, removeNew), eachBack(sequential, resumeOld)},
}

// strategyOf returns the strategy for the plans of a group. g.runs has one entry for each App.
func strategyOf(g *group) strategy {
	switch first := g.first(); {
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
