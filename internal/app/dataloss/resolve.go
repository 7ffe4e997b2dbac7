package dataloss

// Readers holds a function for each field of Evidence, which reads the files and returns the field's value. A function must not return Unread without
// an error, or Resolve would call it forever.
type Readers struct {
	Old, New, Copy func() (Content, error)
}

// Resolve returns the final verdict on a change. It calls Evaluate repeatedly, and reads only the evidence that Evaluate asks for.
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

// ContentIf returns HasFiles if hasFiles is true, and Empty otherwise.
func ContentIf(hasFiles bool) Content {
	if hasFiles {
		return HasFiles
	}
	return Empty
}
