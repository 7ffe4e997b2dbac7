package renderer

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Seeder is a Clustered type whose data can be restored from a snapshot of one member. A restore forms a new cluster: one replica gets the
// volume from the backup, and the others copy the data from it.
type Seeder interface {
	// Source says how a backup of the App is taken.
	Source(a App) Source
	// Found is called once when a cluster forms, after all instances have started and before the first Join. It starts the member that has the
	// data, if that takes more than Join does. It must be idempotent. Cluster.Self is empty.
	Found(ctx context.Context, c Cluster) error
}

// Source describes the data of a cluster for its backups.
type Source struct {
	// Path is the folder with a member's data. It must be on a volume. It is empty if the App can't start on the data of a member.
	Path string
	// Logs is a folder below Path whose size says nothing about the amount of data, such as a write-ahead log. One element may be "*".
	Logs string
	// Command exits with 0 in a member that has all acknowledged writes. It runs as root, and must not disturb the cluster.
	Command []string
	// Archive names the setting with which the members write to an archive outside the App; empty for none. Two clusters must not share one.
	Archive string
}

// Auditor is a type whose deployed instances may have a known weakness, such as a release of its software that can lose data, or a script
// from an earlier provider.
type Auditor interface {
	// Audit returns a warning if a running instance has such a weakness. It returns none if it can't tell.
	Audit(ctx context.Context, machine Machine, instance string) app.Warnings
}

// ReplaceAdvice tells the user how to get new instances without another change.
const ReplaceAdvice = "The next update that replaces the instances fixes this. To replace them now, add any variable to environment"
