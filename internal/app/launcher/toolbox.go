package launcher

// Toolbox is the path of the launcher in a container without an image. Under this name it does nothing as process 1, and has the commands below.
const Toolbox = "/sbin/init"

// The commands of the toolbox. Each takes a path.
const (
	Access = "access" // prints Unreadable, Unwritable or nothing
	Nodes  = "nodes"  // prints the relative path of each character device and each link in a folder
	Mkdir  = "mkdir"
	Enter  = "enter"  // makes a mounted folder the root of the container. No further command can run.
	Clear  = "clear"  // deletes all that is in a folder
	Empty  = "empty"  // prints Empty if the path is missing, or there are only folders at and below it
	Copy   = "copy"   // copies the folder Source into a folder, and prints lines of Progress as JSON
	Unpack = "unpack" // the same for the tar file on its input
)

// Readlink is one more of them. It prints the target of a symbolic link, and nothing for any other path.
const Readlink = "readlink"

// These are for shared storage.
const (
	Await   = "await"   // waits until the server has mounted a share there
	Missing = "missing" // prints Missing if the path doesn't exist
	Provide = "provide" // like Mkdir, but all users can write to the last folder
	Rmdir   = "rmdir"
	Mark    = "mark"  // creates a folder with the owner and the mode of its parent
	Marks   = "marks" // prints each name in a folder that begins with MarkPrefix, or else Unreadable
)

// MarkPrefix begins the name of an empty folder that stands for a dataloss.Mark. It is no file, so a volume with only a mark counts as empty.
// It is part of app.Format.
const MarkPrefix = ".homelab-ops-mark-"

// Source is the folder that Copy reads.
const Source = "/source"

// The answers to Access.
const (
	Unreadable = "unreadable"
	Unwritable = "unwritable"
)

// Progress says how far a copy has come.
type Progress struct {
	Entries int64 `json:"entries"`
	Bytes   int64 `json:"bytes"`
	Total   int64 `json:"total,omitempty"`   // in bytes; 0 if unknown
	Devices int64 `json:"devices,omitempty"` // device files, which an unprivileged container can't create
	Newest  int64 `json:"newest,omitempty"`  // the latest time of modification, in Unix seconds

	// These are about the files that have a hard link outside the source.
	Unlinked      int64 `json:"unlinked,omitempty"`
	UnlinkedBytes int64 `json:"unlinked_bytes,omitempty"`

	// These are about the user and group IDs beyond the container's range.
	Beyond      int64    `json:"beyond,omitempty"`       // entries that have lost such an ID
	BeyondNames []string `json:"beyond_names,omitempty"` // the first of them
	Unreadable  string   `json:"unreadable,omitempty"`   // the entry at which Copy has failed, because only such an ID may read it
}
