package rollout

import "github.com/homelabops/terraform-provider-homelabops/internal/server/plan"

// preparation comes before each strategy. It leaves the Apps running.
var preparation = []stage[*run]{
	{readPoint, once}, {planPruning, once}, {unlessJoint(resumeUpstreams), inTurn}, {(*run).prepare, inTurn}, {getImages, once}, {resolveUpgrade, once},
	{surveyPages, once}, {meterWork, once},
}

// strategy is how a group of Apps gets from one state to the next. Its stages take the steps that plan/steps.go gives each replica.
type strategy struct {
	Prepare []stage[*run]      // leaves the Apps running
	Stop    []stage[*run]      // ends with the instances stopped, and can be undone
	Save    []stage[*run]      // takes the restore point
	Start   []stage[*run]      // ends with the new instances in service, and can be undone
	Commit  []stage[*run]      // can't be undone
	Back    []stage[*rollback] // undoes Stop, Save and Start, however far they have come

	PlansAgain bool // Commit leaves a new plan, which another strategy carries out
}

// byReplica is for changes in place, for a rolling update, and for an App whose replicas each protect their own data. They never stop all at once.
var byReplica = strategy{
	Prepare: []stage[*run]{{undoLeftovers, once}},
	Start:   []stage[*run]{{resizeAll, inTurn}, {closeRoutes, once}, {(*run).forward, alongUpstreams}, {awaitRolledPages, together}},
	Commit:  []stage[*run]{{(*run).checkUnsettled, inTurn}, {(*run).commit, regardless}, {prune, once}},
	Back:    []stage[*rollback]{{removeNew, backward}, {resumeOld, inTurn}},
}

// recreate stops the instances for one restore point, but for those with plan.Request.KeepsRunning. It is for Apps whose data belongs together,
// and for a return to a restore point.
var recreate = strategy{
	Prepare: []stage[*run]{{undoLeftovers, once}},
	Stop: []stage[*run]{
		{createAll, inTurn}, {resizeAll, inTurn}, {chooseDisks, inTurn}, {clearPoint, once}, {enableEarlySnapshots, once},
		{admitNewPorts, once}, {sampleUsualWork, once}, {closeRoutes, once}, {closePorts, together},
		{ifStopping(stopAll), againstUpstreams}, {suspendAll, together}, {adoptFiles, inTurn},
	},
	Save: []stage[*run]{{takePoint, once}},
	Start: []stage[*run]{
		{startOwned, once}, {copyFolders, inTurn}, {shareVolumes, inTurn},
		{renameAll, together}, {noteHandover, inTurn}, {startAll, alongUpstreams}, {promoteAll, together},
		{keepIfKilled, once}, {openPorts, together}, {settleAll, together}, {awaitKeptPages, together}, {(*run).checkStillRunning, together},
	},
	Commit: []stage[*run]{{recordCommit, once}, {closeJournal, once}, {(*run).commit, regardless}, {prune, once}},
	Back: []stage[*rollback]{
		{keepIfWritten, once}, {revokeKeeping, once}, {closePortsAgain, inTurn}, {removeNew, backward}, {stopAgain, againstUpstreams},
		{restorePoint, once}, {resumeOwned, once}, {reopenRunning, together}, {resumeOld, alongUpstreams}, {deletePoint, once},
	},
}

// withoutData is recreate for Apps that can't touch data. The others of their group keep running.
var withoutData = strategy{
	Prepare: []stage[*run]{{undoLeftovers, once}},
	Stop: []stage[*run]{
		{createAll, inTurn}, {resizeAll, inTurn}, {admitNewPorts, once}, {sampleUsualWork, once},
		{closeRoutes, once}, {closePorts, together}, {ifStopping(stopAll), againstUpstreams}, {suspendAll, together},
	},
	Start: []stage[*run]{
		{renameAll, together}, {startAll, alongUpstreams}, {promoteAll, together},
		{keepIfKilled, once}, {openPorts, together}, {settleAll, together}, {awaitKeptPages, together}, {(*run).checkStillRunning, together},
	},
	Commit: []stage[*run]{{recordCommit, once}, {(*run).commit, regardless}, {prune, once}},
	Back:   []stage[*rollback]{{revokeKeeping, once}, {ifStopping(closePortsAgain), inTurn}, {removeNew, backward}, {resumeOld, alongUpstreams}},
}

// majorUpgrade converts the data of one replica, the writer. The new plan has the other replicas.
var majorUpgrade = strategy{
	Prepare: []stage[*run]{{beginUpgrade, once}},
	Start:   []stage[*run]{{upgradeWriter, once}},
	Commit:  []stage[*run]{{commitUpgrade, once}},
	Back:    []stage[*rollback]{{undoUpgrade, once}},

	PlansAgain: true,
}

// reform returns a cluster to a restore point: a new cluster forms on that data, beside the old one. No client reaches it before the commit.
var reform = strategy{
	Start:  []stage[*run]{{formBeside, once}, {keepIfKilled, once}},
	Commit: []stage[*run]{{commitReturn, once}, {(*run).commit, once}},
	Back:   []stage[*rollback]{{revokeKeeping, once}, {removeNew, once}, {resumeOld, once}},
}

// strategyOf returns the strategy for the plans of a group.
func strategyOf(g *group) strategy {
	switch first := g.runs[0]; {
	case first.plan.Strategy == plan.MajorUpgrade:
		return majorUpgrade
	case first.plan.Reforms():
		return reform
	case !g.isJoint():
		return byReplica
	case first.want.LeavesData():
		return withoutData
	}
	return recreate
}
