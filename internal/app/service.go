package app

import "net/netip"

// Keys of the tags of a stack's instances, volumes and network.
const (
	KeyStack   = TagPrefix + "stack"   // name of the stack
	KeyService = TagPrefix + "service" // name of the service in the Compose file
	KeyEnds    = TagPrefix + "ends"    // MayEnd or MustEnd; without it, the main process must keep running
	KeyContent = TagPrefix + "content" // digest of the files that the service gets. Unlike other tags, it changes only with a new instance.
	KeyNamed   = TagPrefix + "named"   // for volumes: the name of a named volume in Docker
	KeyData    = TagPrefix + "data"    // for volumes: the database that has last used it, such as "PostgreSQL 17.5"
	KeyCopied  = TagPrefix + "copied"  // for volumes: digests of the files that were copied from a folder, by path, as JSON
)

// KeyHistory is the tag of a volume that says which builds have last run on it, as JSON; see plan.History.
const KeyHistory = TagPrefix + "history"

// KeyImported is the tag of a volume that says from where and when import_from has filled it.
const KeyImported = TagPrefix + "imported"

// KeyImporting is the tag of a volume that import_from fills in the downtime of an update, until that update has succeeded.
const KeyImporting = TagPrefix + "importing"

// The tags of a volume that has taken the place of a folder of the server.
const (
	KeyAdopted   = TagPrefix + "adopted"    // the folder
	KeyLastWrite = TagPrefix + "last-write" // when the folder was last changed before its copy, in Unix seconds
)

// Keys of the tags of an instance of a container image.
const (
	KeyDockerEnv   = TagPrefix + "dockerenv" // "true" if the provider has given it the file /.dockerenv
	KeyRestartable = TagPrefix + "own-init"  // "true" if Incus restarts it although it may end; see launcher.Restartable
)

// Values of KeyEnds.
const (
	MayEnd  = "may"  // the instance is also healthy if its main process has ended with status 0
	MustEnd = "must" // the instance is healthy only then
)

// BridgeRange has the subnets of new bridges. Lists of trusted proxies cover it, because it is beside those of Docker, which leaves it free.
var BridgeRange = netip.MustParsePrefix("172.16.0.0/16")
