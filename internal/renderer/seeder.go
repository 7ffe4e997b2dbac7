package renderer

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Seeder is implemented by Clustered App types that can be backed up and restored from the snapshot of a single member. A restore forms a new cluster: one
// replica gets the volume from the backup, and the other replicas copy the data from that replica.
type Seeder interface {
	// Source describes how to back up the App.
	Source(a App) Source
	// Found founds the cluster: it starts the member that has the data, if Join alone can't do that. The engine calls it when a cluster is formed, after
	// all instances have started and before the first Join. It must be idempotent. c.Self is empty.
	Found(ctx context.Context, c Cluster) error
}

// Source describes where a cluster's data is, and from which member a backup may take it.
type Source struct {
	// Path is the folder with a member's data, and must be on a volume. It is empty if the App can't be started from one member's data.
	Path string
	// Logs is a folder below Path whose size doesn't reflect the amount of data, such as a write-ahead log. One element of the path may be "*".
	Logs string
	// Command tests whether a member can be backed up: it exits with status 0 if the member has all acknowledged writes. It runs as root, and must not
	// disturb the cluster.
	Command []string
	// Environment overrides variables of the instance for Command.
	Environment map[string]string
	// Passes lists texts in the output of Command that count as success, whatever its exit status.
	Passes []string
	// Archive is the name of the setting with which the members write to an archive outside the App, or "" if they don't. Two clusters must never write to
	// the same archive.
	Archive string
}

// Auditor is implemented by App types whose deployed instances may have a known weakness, such as a software version that can lose data.
type Auditor interface {
	// Audit returns a warning if a running instance has such a weakness. It returns none if it can't tell.
	Audit(ctx context.Context, machine Machine, instance string) app.Warnings
}
