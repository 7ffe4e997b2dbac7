// Package dataloss protects against configuration changes that would separate a workload from its data. Evaluate decides whether a changed mount
// would leave data behind, and EvaluateStart whether a volume in shared storage holds the expected data. The package does no I/O: its callers read
// the files and write the messages.
//
// Reading files is slow, so Evaluate starts without evidence, and returns a verdict such as ReadOld if it needs more; see Resolve.
package dataloss

// Kind is the type of storage behind a path.
type Kind int

// Values of Kind.
const (
	RootDisk Kind = iota // nothing is mounted at the path
	Volume               // a volume that the provider manages
	External             // a volume that the user manages
	Folder               // a folder of the server
	Share                // an NFS or SMB share
	Shared               // a folder in the stack's shared_storage
)

// Change describes a path in a workload whose storage is about to change, so that the workload will see different files there.
type Change struct {
	IsOfApp  bool // the workload is an App, and not a service of a stack
	From, To Kind // the storage before and after the change

	WasReadOnly  bool   // the old mount was read-only
	IsWholeMount bool   // both the old and the new mount are at the path itself, and not at a parent folder
	IsSetAside   bool   // the old volume stays mounted, at a different path
	Import       Import // whether import_from copies the old data
	Target       Target // whether the new storage may hold stale data
}

// Import describes whether the argument import_from copies the old data into the new volume.
type Import int

// The values of Import.
const (
	NoImport Import = iota
	Imported
	Misplaced // the old folder is copied, but its files would end up at a different path
)

// Target is the state of the new volume or folder.
type Target int

// The values of Target.
const (
	InUse      Target = iota // nothing suggests stale data, or the target doesn't exist yet
	Unused                   // no instance mounts the target
	Outdated                 // the target's data is known to be older than the old mount's
	Unfinished               // the target contains only the leftovers of an import by a failed update
)

// Evidence holds the results of the caller's reads so far.
type Evidence struct {
	Old, New Content // the content of the old and the new mount
	// Copy is HasFiles if the file that was found in the old mount is not lost, because the Compose project puts an identical copy into the new mount.
	Copy Content
}

// Content describes whether a mount contains files.
type Content int

// The values of Content.
const (
	Unread Content = iota // not read yet
	Empty
	HasFiles
	Unreadable // Incus 6.0 can't list the files of a volume
)

// Verdict is the result of Evaluate and EvaluateStart.
type Verdict int

// Values of Verdict.
const (
	Safe Verdict = iota

	// These verdicts ask the caller to fill in a field of Evidence and to evaluate again.
	ReadOld
	ReadNew
	ReadCopy

	// These verdicts allow the change, with a warning.
	WarnFolderLeft // the files of a read-only folder are not copied to the new volume
	WarnOtherFiles // the new volume has files, but they may not be a current copy
	WarnExisting   // the services will start on files that they have not used before
	WarnEmpty      // the services will start without their previous data
	WarnToCopy     // the user must copy the data, and nothing verifies that
	CheckInApply   // the user must copy the data, and the apply fails if the new folder is empty

	// These verdicts reject the change.
	RefuseEmpty     // the new storage is empty, although there was data
	RefuseOutdated  // the new storage has an older version of the data
	RefuseMisplaced // the import would put the files at the wrong path
	RefuseDropped   // the data would no longer be mounted
	RefuseForeign   // the folder's Mark (an ID that the provider writes into it) belongs to a different volume
	RefuseUnmarked  // the folder has files, but lacks the expected Mark
)

// Evaluate returns the verdict on a change, given the evidence that has been read so far.
func Evaluate(c Change, e Evidence) Verdict {
	if c.IsOfApp {
		return evaluateApp(c, e)
	}
	return evaluateService(c, e)
}

// evaluateApp is Evaluate for an App. It has fewer cases than evaluateService, because an App has neither import_from nor project files, and its
// apply doesn't inspect the server's folders.
func evaluateApp(c Change, e Evidence) Verdict {
	switch {
	case c.WasReadOnly, c.IsSetAside: // the App has written nothing there, or can still reach its data
		return Safe
	case c.To == Folder: // nothing can check what the folder contains
		return WarnToCopy
	case c.To != Volume: // the remaining cases apply only to a move to a managed volume
		return Safe
	case e.Old == Unread:
		return ReadOld
	// There is no data to lose. An unreadable old mount is assumed to have data only if the change replaces that whole mount.
	case e.Old == Empty, e.Old == Unreadable && !c.IsWholeMount:
		return Safe
	case e.New == Unread:
		return ReadNew
	case e.New == Empty:
		return RefuseEmpty
	case c.From == Folder: // the new volume has files or is unreadable
		return WarnOtherFiles
	}
	return Safe
}

// evaluateService is Evaluate for a service of a stack.
func evaluateService(c Change, e Evidence) Verdict {
	if verdict, isDecided := evaluateWithoutEvidence(c); isDecided {
		return verdict
	}

	switch {
	case e.Old == Unread:
		return ReadOld
	case e.Old != HasFiles: // empty or unreadable: there is no evidence of data to lose
		return Safe
	case c.To == RootDisk:
		return RefuseDropped
	case c.Target == Outdated:
		return RefuseOutdated
	case c.To != Volume: // a plan can't read the server's folders
		return CheckInApply
	}
	return evaluateNewVolume(c, e)
}

// evaluateWithoutEvidence decides those changes of a service whose verdict doesn't depend on any files.
func evaluateWithoutEvidence(c Change) (_ Verdict, isDecided bool) {
	// A read-only mount holds no data that the service has written. Shared storage is the exception, because another service may write to it.
	hasNoOwnData := c.WasReadOnly && c.From != Shared && c.To != Shared
	switch {
	case hasNoOwnData && c.From == Folder && c.To == Volume && c.Import == NoImport:
		return WarnFolderLeft, true
	case hasNoOwnData, c.To == External, c.Import == Imported: // there is nothing to lose, the user manages the new volume, or the data is copied
		return Safe, true
	case c.Import == Misplaced:
		return RefuseMisplaced, true
	case c.To == Share:
		return WarnToCopy, true
	}
	return Safe, false // undecided, so the verdict has no meaning
}

// evaluateNewVolume decides a change in which a service's old mount has files, and the new mount is a managed volume.
func evaluateNewVolume(c Change, e Evidence) Verdict {
	isFilled := e.New == HasFiles && c.Target != Unfinished
	switch {
	case e.New == Unread:
		return ReadNew
	case isFilled && c.Target == Unused: // no instance has kept these files up to date
		return WarnOtherFiles
	case isFilled, e.New == Unreadable: // there is no evidence that the data is missing
		return Safe
	case e.Copy == Unread:
		return ReadCopy
	case e.Copy == HasFiles: // the new volume is empty, but the Compose project puts the same file there
		return Safe
	}
	return RefuseEmpty
}
