package recovery

import "github.com/homelabops/terraform-provider-homelabops/internal/server/backup"

// This file decides, without I/O, whether a folder of the server gets the files that it lacks. No restore overwrites a file.

// folderAction reports whether a group without instances restores one folder.
type folderAction int

const (
	leaveFolder   folderAction = iota
	mentionFolder              // it stays as it is, with a warning
	fillFolder
	refuseFolder // the user has to say what happens
)

// folderState is a folder of the server, compared with a backup.
type folderState struct {
	backup.Gap      // zero if it is vacant
	vacant     bool // see backup.Agent.Vacant
}

func (f folderState) isLost() bool { return f.vacant || f.IsMost() }

// actionFor decides about a folder. withVolumes is set if the volumes come from the same backup.
//
// Latest may stay in a configuration, and `apply -replace` is no recovery: it must not bring back the files that were deleted since last night.
func (s situation) actionFor(folder folderState, from backup.Snapshot, withVolumes bool) folderAction {
	ofThisServer := from.Origin == s.origin
	isCopy := ofThisServer && from.Owner != s.owner // the original may be using the folder
	isRecovery := withVolumes || (!ofThisServer && len(s.data) == 0)
	asked := s.Restores() || withVolumes

	switch {
	case !asked && folder.isLost():
		return refuseFolder
	case !asked:
		return leaveFolder
	case folder.isLost():
		return fillFolder
	case !isCopy && (isRecovery || s.Restore != Latest):
		return fillFolder
	case folder.Missing > 0:
		return mentionFolder
	}
	return leaveFolder
}

// needsRepository reports whether a group must not start if it can't compare its folders with a backup.
func (s situation) needsRepository(anyVacant bool) bool {
	if anyVacant {
		return true
	}
	if s.Restore == Latest {
		return len(s.data) == 0
	}
	return s.Restores()
}
