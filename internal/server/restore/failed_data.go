package restore

// This file decides what a rollback does with the data that a failed version has written. There are two ways to roll data back: a journal, which
// restores all volumes of a stack or of an App with restore = true together, and the rollback of a single replica. Both use DecideFailedData.

// FailedRun describes how a failed version has used the data that its rollback would restore.
type FailedRun struct {
	// HasRun is set if the failed version may have run on that data. Clients can reach a version before it passes its health gate, for example
	// through a proxy, so any start counts.
	HasRun bool
	// UserDiscards is set by rollout.keep_failed_data = false.
	UserDiscards bool
	// OnOtherNode is set if the failed version has run on a copy of the data on another node. The rollback of the move keeps that copy.
	OnOtherNode bool

	// Inherited is set if there was no old instance, and the failed version started on data that a deleted App or stack had left.
	Inherited bool
	// Served is set if this apply has sent clients to the failed version.
	Served bool
	// Joint is set if a journal restores the data.
	Joint bool
}

// FailedDataAction is what a rollback does with the data of a failed version.
type FailedDataAction int

// The actions.
const (
	// DiscardFailedData restores the earlier data, and takes no restore point first.
	DiscardFailedData FailedDataAction = iota
	// SaveFailedData takes a restore point, and then restores the earlier data.
	SaveFailedData
	// LeaveFailedData restores nothing, so the next version starts on the data of the failed one.
	LeaveFailedData
)

// DecideFailedData returns what a rollback does with the data of a failed version.
func DecideFailedData(f FailedRun) FailedDataAction {
	// A single replica gets clients only after it has passed its health gate, so its data is sound. And with inherited data, there is no old version
	// that would need the earlier data back. This doesn't apply to a journal, which restores all volumes or none, because they have to be consistent
	// with each other.
	if f.Inherited && f.Served && !f.Joint {
		return LeaveFailedData
	}

	if !f.HasRun || f.UserDiscards || f.OnOtherNode {
		return DiscardFailedData
	}
	return SaveFailedData
}
