// Package dataloss decides whether a changed mount would leave data behind, and whether a volume has the right data. It does no I/O: its
// callers read the files, and word the messages.
//
// Reading files is slow. So a verdict may ask for one more piece of evidence; see Resolve.
package dataloss

// Kind is the type of storage behind a path.
type Kind int

// The kinds.
const (
	RootDisk Kind = iota // no mount
	Volume               // that the provider manages
	External             // a volume that the user manages
	Folder               // of the server
	Share                // NFS or SMB
	Shared               // a folder in shared_storage
)

// Change is a path at which a workload gets other files.
type Change struct {
	IsOfApp  bool // and not of a service of a stack
	From, To Kind

	WasReadOnly  bool
	IsWholeMount bool // the old and the new mount are both at the path itself
	IsSetAside   bool // the old volume gets another path
	Import       Import
	Target       Target
}

// Import reports whether import_from fills the new volume.
type Import int

// The values of Import.
const (
	NoImport Import = iota
	Imported
	Misplaced // it copies the old folder, but its files arrive at another path
)

// Target is the state of the new volume or folder.
type Target int

// The values of Target.
const (
	InUse      Target = iota // nothing suggests stale data, or it doesn't exist yet
	Unused                   // no instance mounts it
	Outdated                 // its data is known to be older than that of the old mount
	Unfinished               // it has only what the import of a failed update has left
)

// Evidence holds the results of the caller's reads so far.
type Evidence struct {
	Old, New Content
	// Copy is HasFiles if the Compose project puts an identical copy of the file that was found in the old mount into the new one.
	Copy Content
}

// Content reports whether there are files.
type Content int

// The values of Content.
const (
	Unread Content = iota
	Empty
	HasFiles
	Unreadable // Incus 6.0 can't look into a volume
)

// Verdict is the result of Evaluate.
type Verdict int

// The verdicts.
const (
	Safe Verdict = iota

	ReadOld
	ReadNew
	ReadCopy

	WarnFolderLeft // the new volume doesn't get the files of a folder that was only read
	WarnOtherFiles // the new volume has files, which may be no current copy
	WarnExisting   // the services start on files that they have not run on before
	WarnEmpty      // the services start without the data that they have had
	WarnToCopy     // nothing checks that the user copies the data
	CheckInApply   // the user must copy the data, and the apply refuses an empty folder

	RefuseEmpty
	RefuseOutdated
	RefuseMisplaced
	RefuseDropped  // the data would have no mount
	RefuseForeign  // it has the mark of another volume
	RefuseUnmarked // it has files, but has lost its mark
)

// Evaluate returns the verdict on a change.
func Evaluate(c Change, e Evidence) Verdict {
	if c.IsOfApp {
		return judgeApp(c, e)
	}
	return judgeService(c, e)
}

// judgeApp has fewer ways to check, because an App has no import_from and no project files, and its apply looks at no folder.
func judgeApp(c Change, e Evidence) Verdict {
	switch {
	case c.WasReadOnly, c.IsSetAside:
		return Safe
	case c.To == Folder:
		return WarnToCopy
	case c.To != Volume:
		return Safe
	case e.Old == Unread:
		return ReadOld
	case e.Old == Empty, e.Old == Unreadable && !c.IsWholeMount:
		return Safe
	case e.New == Unread:
		return ReadNew
	case e.New == Empty:
		return RefuseEmpty
	case c.From == Folder:
		return WarnOtherFiles
	}
	return Safe
}

func judgeService(c Change, e Evidence) Verdict {
	if verdict, isDecided := withoutReading(c); isDecided {
		return verdict
	}

	switch {
	case e.Old == Unread:
		return ReadOld
	case e.Old != HasFiles:
		return Safe
	case c.To == RootDisk:
		return RefuseDropped
	case c.Target == Outdated:
		return RefuseOutdated
	case c.To != Volume: // a plan can't look at the server's folders
		return CheckInApply
	}
	return judgeNewVolume(c, e)
}

// withoutReading has the changes of a service whose verdict doesn't depend on any files.
func withoutReading(c Change) (_ Verdict, isDecided bool) {
	// Another service may write the folder in shared storage that this one only reads.
	hasNoOwnData := c.WasReadOnly && c.From != Shared && c.To != Shared
	switch {
	case hasNoOwnData && c.From == Folder && c.To == Volume && c.Import == NoImport:
		return WarnFolderLeft, true
	case hasNoOwnData, c.To == External, c.Import == Imported:
		return Safe, true
	case c.Import == Misplaced:
		return RefuseMisplaced, true
	case c.To == Share:
		return WarnToCopy, true
	}
	return Safe, false
}

// judgeNewVolume decides about a service whose old mount has files.
func judgeNewVolume(c Change, e Evidence) Verdict {
	isFilled := e.New == HasFiles && c.Target != Unfinished
	switch {
	case e.New == Unread:
		return ReadNew
	case isFilled && c.Target == Unused:
		return WarnOtherFiles
	case isFilled, e.New == Unreadable:
		return Safe
	case e.Copy == Unread:
		return ReadCopy
	case e.Copy == HasFiles:
		return Safe
	}
	return RefuseEmpty
}
