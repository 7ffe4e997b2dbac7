package launcher

// The toolbox is a temporary helper container that has no image and contains only the launcher. The provider mounts volumes or folders of the server
// into it, and runs the subcommands in this file to inspect and copy their files.

// Toolbox is the path of the launcher in the toolbox container. Under this name, the launcher idles as process 1, and offers the subcommands below.
const Toolbox = "/sbin/init"

// Subcommands of the toolbox. Each takes one path as its argument.
const (
	Access = "access" // prints Unreadable, Unwritable or nothing
	Nodes  = "nodes"  // prints the relative path of each character device and each symbolic link below the folder
	Mkdir  = "mkdir"  // creates the folder and its parents
	Enter  = "enter"  // makes a mounted folder the container's root, after which no other subcommand can run
	Clear  = "clear"  // deletes the content of the folder
	Empty  = "empty"  // prints "empty" if the path doesn't exist, or contains nothing but folders
	Copy   = "copy"   // copies the folder Source into the folder, and prints Progress as JSON lines
	Unpack = "unpack" // like Copy, but extracts a tar archive from standard input
)

// Readlink is the toolbox subcommand that prints the target of a symbolic link. It prints nothing for any other path.
const Readlink = "readlink"

// Subcommands of the toolbox for volumes in shared storage.
const (
	Await   = "await"   // waits until the server has mounted a share at the path
	Missing = "missing" // prints "missing" if the path doesn't exist
	Provide = "provide" // like Mkdir, but makes the last folder writable for all users
	Rmdir   = "rmdir"   // removes an empty folder
	Mark    = "mark"    // creates a folder with the same owner and mode as its parent; see MarkPrefix
	Marks   = "marks"   // prints the names in the folder that begin with MarkPrefix, or Unreadable if it can't be read
)

// MarkPrefix is the name prefix of the empty folder that stores a dataloss.Mark, which identifies the data in a shared volume. A mark is a folder
// rather than a file, so that a volume that contains only a mark still counts as empty. The prefix is part of app.Format.
const MarkPrefix = ".homelab-ops-mark-"

// Source is the folder that Copy reads.
const Source = "/source"

// Output of the subcommand Access.
const (
	Unreadable = "unreadable"
	Unwritable = "unwritable"
)

// Progress is the status that Copy and Unpack report.
type Progress struct {
	Entries int64 `json:"entries"`
	Bytes   int64 `json:"bytes"`
	Total   int64 `json:"total,omitempty"`   // in bytes; 0 if unknown
	Devices int64 `json:"devices,omitempty"` // number of device files, which an unprivileged container can't create
	Newest  int64 `json:"newest,omitempty"`  // the latest modification time, in Unix seconds

	// Number and size of the files that also have a hard link outside the source. Their copies lose that link.
	Unlinked      int64 `json:"unlinked,omitempty"`
	UnlinkedBytes int64 `json:"unlinked_bytes,omitempty"`

	// These fields concern user and group IDs that are beyond the container's ID range.
	UnmappedCount int64    `json:"beyond,omitempty"`       // number of entries whose copy has lost such an ID
	UnmappedNames []string `json:"beyond_names,omitempty"` // names of the first few of these entries
	Unreadable    string   `json:"unreadable,omitempty"`   // the entry at which Copy failed, because only such an ID may read it
}
