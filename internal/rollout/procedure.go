package rollout

import "github.com/homelabops/terraform-provider-homelabops/internal/server/plan"

// preparation has the stages that run before any procedure, while the Apps keep running.
var preparation = []stage[*group]{
	each(sequential, releaseLeftovers),
	once(prepareRestorePoint),
	once(planPruning),
	each(sequential, unlessJoint(resumeUpstreams)),
	each(sequential, (*run).prepare),
	once((*group).tryPortsInToolbox),
	once(getImages),
	each(sequential, useImage),
	each(sequential, beginChanges),
	each(sequential, resolveUpgrade),
	each(sequential, recoverCluster),
	once(takeBaselines),
	once(setUpWorkMeter),
}

// procedure is one way to change a group of Apps. Its stages take the replicas through the parts of their steps (plan.Part), and do what concerns
// the whole group in between. apply.go runs the lists in this order.
type procedure struct {
	Prepare []stage[*group]         // leaves the Apps running
	Stop    []stage[*group]         // ends with the old instances stopped
	Save    []stage[*group]         // takes the restore point
	Start   []stage[*group]         // ends with the new instances in service
	Commit  []stage[*group]         // deletes what a rollback would have needed
	Back    []stage[*groupRollback] // undoes Stop, Save and Start after a failure, except for the replicas that are final or have committed

	PlansAgain bool // Commit produces a new plan, which another procedure carries out
}

// procedureOf returns the procedure for the plans of a group.
func procedureOf(g *group) procedure {
	switch first := g.first(); {
	case first.plan.Strategy == plan.MajorUpgrade:
		return convertPrimary
	case first.plan.ReplacesCluster():
		return newClusterBesideOld
	case !g.isJoint():
		return byReplica
	case first.want.LeavesData():
		return jointWithoutData
	}
	return jointWithRestorePoint
}

// byReplica takes one replica after the other through all its steps, and so never stops all instances at once.
var byReplica = procedure{
	Prepare: []stage[*group]{once(undoLeftovers)},
	Start:   []stage[*group]{each(sequential, resizeAll), once(closeRoutes), each(upstreamsFirst, (*run).forward), each(concurrent, awaitRolledPages)},
	Commit:  []stage[*group]{each(sequential, (*run).checkUnsettled), each(continueOnError, (*run).commit), once(prune)},
	Back:    []stage[*groupRollback]{eachBack(reversed, removeNew), eachBack(sequential, resumeOld)},
}

// jointWithRestorePoint stops the instances of a group, except those that keep running, and takes one restore point of all their data. It is for Apps
// whose data must stay consistent with each other, and for a return to an earlier restore point.
var jointWithRestorePoint = procedure{
	Prepare: []stage[*group]{once(undoLeftovers), each(sequential, decideWhoKeepsRunning)},
	Stop: []stage[*group]{
		once(assignRolloutID),
		each(sequential, createAll), // plan.Preparing
		each(sequential, resizeAll),
		each(sequential, chooseDisksToReset),
		once(clearRestorePoint),
		once(startDowntimeClock),
		once(enableEarlySnapshots), // lets stopAll take the snapshots as soon as the last program has exited
		once(admitNewPorts),
		once(sampleBaselineWork),
		once(closeRoutes),
		each(concurrent, closePorts),
		each(upstreamsLast, stopAll), // plan.Stopping
		each(concurrent, suspendAll), // plan.Releasing
		each(sequential, adoptFiles),
	},
	Save: []stage[*group]{once(takeRestorePoint)},
	Start: []stage[*group]{
		once(startOwnedUpstreams),
		each(sequential, copyFolders),
		each(sequential, shareVolumes),
		each(concurrent, renameAll), // plan.Renaming
		each(sequential, measureHandover),
		each(upstreamsFirst, startAll), // plan.Starting and plan.Checking
		each(concurrent, promoteAll),   // plan.Promoting
		once(writeCommitTag),           // from here on, a later apply keeps the new version
		each(sequential, makeFinal),    // from here on, this apply keeps it too; see plan.Policy.IsFinalOnceOpen
		each(concurrent, openPorts),    // plan.Switching
		each(concurrent, settleAll),    // plan.Settling
		each(concurrent, checkHeldOut),
		each(concurrent, awaitKeptPages),
		each(concurrent, (*run).checkStillRunning),
	},
	Commit: []stage[*group]{once(propagateCommit), once(closeJournal), each(continueOnError, (*run).commit), once(prune)},
	Back: []stage[*groupRollback]{
		once(preserveFailedData),
		once(revokeCommit),
		eachBack(sequential, closePortsAgain),
		eachBack(reversed, removeNew),
		eachBack(upstreamsLast, stopKept),
		once(restoreVolumes),
		eachBack(concurrent, releaseKept),
		once(resumeOwnedUpstreams),
		eachBack(concurrent, reopenRunning),
		eachBack(upstreamsFirst, resumeOld),
		once(deleteRestorePoint),
	},
}

// jointWithoutData is like jointWithRestorePoint, for new instances that can't touch data. The group's other Apps keep running.
var jointWithoutData = procedure{
	Prepare: []stage[*group]{once(undoLeftovers)},
	Stop: []stage[*group]{
		once(assignRolloutID), each(sequential, createAll), each(sequential, resizeAll), once(admitNewPorts), once(sampleBaselineWork),
		once(closeRoutes), each(concurrent, closePorts), each(upstreamsLast, stopUnlessRunningOn), each(concurrent, suspendAll),
	},
	Start: []stage[*group]{
		each(concurrent, renameAll), each(upstreamsFirst, startAll), each(concurrent, promoteAll), once(writeCommitTag), each(concurrent, openPorts),
		each(concurrent, settleAll), each(concurrent, awaitKeptPages), each(concurrent, (*run).checkStillRunning),
	},
	Commit: []stage[*group]{once(propagateCommit), each(continueOnError, (*run).commit), once(prune)},
	Back: []stage[*groupRollback]{
		once(revokeCommit), eachBack(sequential, closePortsAgainUnlessRunningOn), eachBack(reversed, removeNew), eachBack(concurrent, releaseKept),
		eachBack(upstreamsFirst, resumeOld),
	},
}

// convertPrimary converts the data of a database's primary replica (the writer) to a new major version. A new plan then covers the other replicas.
var convertPrimary = procedure{
	Prepare: []stage[*group]{each(sequential, beginUpgrade)},
	Start:   []stage[*group]{each(sequential, upgradeWriter)},
	Commit:  []stage[*group]{each(sequential, commitUpgrade)},
	Back:    []stage[*groupRollback]{once(undoUpgrade)},

	PlansAgain: true,
}

// newClusterBesideOld returns a database cluster to a restore point by forming a new cluster on that data. No client reaches the new cluster before
// the commit.
var newClusterBesideOld = procedure{
	Start:  []stage[*group]{once(assignRolloutID), each(sequential, formNewCluster), once(writeCommitTag)},
	Commit: []stage[*group]{each(sequential, commitNewCluster), each(sequential, (*run).commit)},
	Back:   []stage[*groupRollback]{once(revokeCommit), eachBack(sequential, removeNew), eachBack(sequential, resumeOld)},
}
