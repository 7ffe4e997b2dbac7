package dataloss

// Readers find the pieces of Evidence. None may return Unread without an error.
type Readers struct {
	Old, New, Copy func() (Content, error)
}

// Resolve returns the final verdict on a change. It reads only the evidence that Evaluate asks for.
func Resolve(c Change, read Readers) (v Verdict, err error) {
	var e Evidence
	for err == nil {
		switch v = Evaluate(c, e); v {
		case ReadOld:
			e.Old, err = read.Old()
		case ReadNew:
			e.New, err = read.New()
		case ReadCopy:
			e.Copy, err = read.Copy()
		default:
			return v, nil
		}
	}
	return Safe, err
}

// ContentIf returns HasFiles or Empty.
func ContentIf(hasFiles bool) Content {
	if hasFiles {
		return HasFiles
	}
	return Empty
}
