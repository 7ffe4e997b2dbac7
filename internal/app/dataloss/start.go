package dataloss

// This file decides whether a stack's services may start on a volume in shared storage. Whereas Evaluate looks at the data that a change leaves
// behind, EvaluateStart looks at the data that the services will find. It compares the Mark in the volume's folder with the expected one.
//
// A mark is stored in the folder. Its ID identifies the volume, and its serial increases whenever the data moves, so an older copy has a lower serial.

// Start holds a stack's expectations of a volume that its services are about to run on.
type Start struct {
	Mark      Mark // the mark of the volume's latest data
	WasUsed   bool // the stack has already run on this same volume or folder
	WasMarked bool // in addition to WasUsed, the stack has written Mark there
	WasLeft   bool // the stack used this folder in the past, and then moved to another one
	GetsCopy  bool // the user was told to copy the data of another mount here

	CopyIsMarked bool // the data to copy is a whole folder with a mark, so the copy must have the mark too

	MayBeEmpty     bool   // the user has set start_empty
	RestoresBackup bool   // a backup will be restored into the volume, possibly on a new cluster
	AcceptedMark   string // the value of accept_data: a mark that the user accepts although it is not the expected one
}

// Found describes the current state of the volume's folder.
type Found struct {
	Content   Content
	IsMissing bool // the folder doesn't exist
	Mark      Mark // zero if the folder has no mark
}

// EvaluateStart decides whether the services may start on the data that was found. It returns Safe, WarnExisting, WarnEmpty, RefuseEmpty,
// RefuseOutdated, RefuseForeign or RefuseUnmarked.
func EvaluateStart(s Start, found Found) Verdict {
	hasExpectedMark := found.Mark.IsSameOrNewer(s.Mark)                         // the same volume, with the same or a later serial
	isOutdated := !hasExpectedMark && (found.Mark.ID == s.Mark.ID || s.WasLeft) // an older copy of the volume
	isForeign := found.Mark.ID != "" && found.Mark.ID != s.Mark.ID              // the data of a different volume
	isAccepted := s.AcceptedMark == found.Mark.String()
	hasLostMark := s.WasMarked && !hasExpectedMark
	copyLacksMark := s.CopyIsMarked && !hasExpectedMark
	mayStartOver := s.MayBeEmpty || s.RestoresBackup

	switch {
	case found.Content == Unreadable:
		return Safe
	case isForeign && !isAccepted && !s.RestoresBackup:
		return RefuseForeign
	case found.Content == Empty:
		isLost := hasLostMark || (s.WasUsed && found.IsMissing)
		return evaluateEmpty(s, isLost && !isForeign)
	case isAccepted:
		return Safe
	case isOutdated:
		return RefuseOutdated
	case (hasLostMark || copyLacksMark) && !mayStartOver:
		return RefuseUnmarked
	case hasLostMark, copyLacksMark, !s.WasUsed && !s.GetsCopy: // a missing mark that is tolerated, or files that the stack has never used
		return WarnExisting
	}
	return Safe
}

// evaluateEmpty returns the verdict on an empty folder. isLost is set if the folder should have contained the stack's data.
func evaluateEmpty(s Start, isLost bool) Verdict {
	switch {
	case !isLost, s.RestoresBackup:
		return Safe
	case s.MayBeEmpty: // still warn, because start_empty may be left over from an earlier change
		return WarnEmpty
	}
	return RefuseEmpty
}
