package recovery

import "github.com/homelabops/terraform-provider-homelabops/internal/server/backup"

// This file decides whether a server folder in backup.folders gets its missing files from a backup. It does no I/O. The decision is made only for a
// group without instances, and a restore never overwrites a file.

// folderAction is the decision about one folder.
type folderAction int

const (
	leaveFolder     folderAction = iota // leave the folder as it is
	warnAboutFolder                     // leave the folder as it is, and warn that it lacks files
	restoreFolder                       // restore the missing files
	rejectFolder                        // fail, because the user must decide whether to restore
)

// folderState describes how a server folder differs from its backup.
type folderState struct {
	backup.Gap      // the missing files; zero if isVacant is set
	isVacant   bool // the folder is missing, empty, or holds an unfinished restore
}

// isLost reports whether all or most of the folder's data is missing.
func (f folderState) isLost() bool { return f.isVacant || f.IsMostlyMissing() }

// actionFor decides what to do with a folder, given the backup from which it would be restored. withVolumes is set if the group's volumes are restored
// from the same backup.
//
// A folder that lacks only some files is not always restored. backup.restore = "latest" may stay in a configuration permanently, and an ordinary
// `terraform apply -replace` must not bring back the files that were deleted on purpose since the last backup.
func (s groupState) actionFor(folder folderState, from backup.Snapshot, withVolumes bool) folderAction {
	ofThisServer := from.Origin == s.localOrigin
	isCopy := ofThisServer && from.Owner != s.owner                         // a copy beside its original (backup.from), which may still be using the folder
	isRecovery := withVolumes || (!ofThisServer && len(s.dataVolumes) == 0) // the volumes are restored too, or this is a new server without data
	restoreRequested := s.RequestsRestore() || withVolumes

	switch {
	case !restoreRequested && folder.isLost():
		return rejectFolder
	case !restoreRequested:
		return leaveFolder
	case folder.isLost():
		return restoreFolder
	case !isCopy && (isRecovery || s.Restore != Latest): // only some files are missing, but this is a recovery, or the user has named a backup
		return restoreFolder
	case folder.Missing > 0:
		return warnAboutFolder
	}
	return leaveFolder
}

// requiresFolderComparison reports whether the apply must fail if the folders can't be compared with a backup, for example because the repository is
// unreachable. Otherwise the group starts with a warning. anyVacant is set if a folder is missing, empty, or holds an unfinished restore.
func (s groupState) requiresFolderComparison(anyVacant bool) bool {
	if anyVacant {
		return true
	}
	if s.Restore == Latest { // this value may be permanent, so it signals a recovery only if the group has no data
		return len(s.dataVolumes) == 0
	}
	return s.RequestsRestore() // the user has named a backup
}
