package dataloss

// Start is what a stack knows about a volume on which its services are to run. Judge asks what a change leaves behind, and EvaluateStart what it finds.
type Start struct {
	Mark      Mark // of its latest data
	WasUsed   bool // the stack has run on this very volume or folder
	WasMarked bool // and has given it Mark
	WasLeft   bool // the stack has moved on from this folder
	GetsCopy  bool // the user was told to bring the data of another mount

	CopyIsMarked bool // that data is a whole folder with a mark, so its copy has one too

	MayBeEmpty bool   // start_empty
	Restores   bool   // a backup fills it, and the cluster may be a new one
	Accepts    string // accept_data
}

// Found is what the volume has now.
type Found struct {
	Content   Content
	IsMissing bool
	Mark      Mark // zero for none
}

// EvaluateStart returns Safe, WarnExisting, WarnEmpty, RefuseEmpty, RefuseOutdated, RefuseForeign or RefuseUnmarked.
func EvaluateStart(s Start, found Found) Verdict {
	isOwn := found.Mark.Vouches(s.Mark)
	isOutdated := !isOwn && (found.Mark.ID == s.Mark.ID || s.WasLeft)
	isForeign := found.Mark.ID != "" && found.Mark.ID != s.Mark.ID
	isAccepted := s.Accepts == found.Mark.String()
	hasLostMark := s.WasMarked && !isOwn
	isNoCopy := s.CopyIsMarked && !isOwn
	mayStartOver := s.MayBeEmpty || s.Restores

	switch {
	case found.Content == Unreadable:
		return Safe
	case isForeign && !isAccepted && !s.Restores:
		return RefuseForeign
	case found.Content == Empty:
		isLost := hasLostMark || (s.WasUsed && found.IsMissing)
		return judgeEmpty(s, isLost && !isForeign)
	case isAccepted:
		return Safe
	case isOutdated:
		return RefuseOutdated
	case (hasLostMark || isNoCopy) && !mayStartOver:
		return RefuseUnmarked
	case hasLostMark, isNoCopy, !s.WasUsed && !s.GetsCopy:
		return WarnExisting
	}
	return Safe
}

func judgeEmpty(s Start, isLost bool) Verdict {
	switch {
	case !isLost, s.Restores:
		return Safe
	case s.MayBeEmpty: // the line may be left from an earlier change
		return WarnEmpty
	}
	return RefuseEmpty
}
