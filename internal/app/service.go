package app

import "net/netip"

// This file defines the tags for stacks. A stack is a deployed Compose file, and each of its services runs as an App.

// Keys of the tags of a stack's instances, volumes and network.
const (
	KeyStack      = TagPrefix + "stack"   // name of the stack
	KeyService    = TagPrefix + "service" // name of the service in the Compose file
	KeyExitPolicy = TagPrefix + "ends"    // MayEnd or MustEnd; without this tag, the main process must keep running
	KeyContent    = TagPrefix + "content" // digest of the files that the service receives; unlike other tags, it changes only with a new instance
	KeyDockerName = TagPrefix + "named"   // for volumes: the name that Docker would give this named volume
	KeyDatabase   = TagPrefix + "data"    // for volumes: the database software that last used the volume, such as "PostgreSQL 17.5"
	KeyCopied     = TagPrefix + "copied"  // for volumes: digests of the files that were copied from a folder, by path, as JSON
)

// KeyHistory is the volume tag that lists the image builds that have most recently run on the volume, as JSON; see plan.History.
const KeyHistory = TagPrefix + "history"

// KeyImported is the volume tag that records from where, and when, the argument import_from has copied data into the volume.
const KeyImported = TagPrefix + "imported"

// KeyImporting marks a volume that import_from fills during the downtime of an update. The tag is removed when that update has succeeded.
const KeyImporting = TagPrefix + "importing"

// Keys of the tags of a volume that has replaced ("adopted") a folder of the server.
const (
	KeyAdopted   = TagPrefix + "adopted"    // path of the folder
	KeyLastWrite = TagPrefix + "last-write" // time of the last change to the folder before it was copied, in Unix seconds
)

// Keys of the tags of an instance of a container image.
const (
	KeyDockerEnv   = TagPrefix + "dockerenv" // "true" if the provider has created the file /.dockerenv in the instance
	KeySecrets     = TagPrefix + "secrets"   // for a service: whether a file in the instance lists its secrets; see instance.ListSecrets
	KeyRestartable = TagPrefix + "own-init"  // "true" if Incus restarts the instance although its program may end, for `restart: on-failure`
)

// Values of KeyExitPolicy.
const (
	MayEnd  = "may"  // the instance is also healthy if its main process has exited with status 0
	MustEnd = "must" // the instance is healthy only after its main process has exited with status 0
)

// BridgeRange is the address range from which new bridges get their subnets. It is next to Docker's ranges, so applications' lists of trusted proxies
// tend to cover it, but Docker itself doesn't use it.
var BridgeRange = netip.MustParsePrefix("172.16.0.0/16")
