package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file lists and opens backups. The origin of a backup is the server and the project that have made it.

// openedBackup is a backup whose manifest has been read. The Apps and volumes in the manifest are renamed for the group that restores it.
type openedBackup struct {
	backup.Manifest
	stored         backup.Manifest // before the renaming
	choice         backup.Choice   // says how much of a database's write-ahead log is replayed on the backup
	logBytes       uint64          // the estimated size of that log
	snapshot       backup.Snapshot
	newest         backup.Snapshot  // the newest backup of the same owner
	beforeRecovery *backup.Snapshot // see lastBeforeRecovery
}

// String describes the backup for messages, with its ID, owner, time and size.
func (opened *openedBackup) String() string {
	text := fmt.Sprintf("backup %s of %s (%s, %s)", opened.snapshot.ID, opened.snapshot.Owner, backup.When(opened.Time), describeSize(opened.snapshot))
	if opened.replays() {
		text += " with its write-ahead log up to " + app.MomentText(opened.dataTime())
	}
	return text
}

// exclusionsClause returns a clause that lists what was excluded from the backup and what else it lacks, to append to a sentence about it. It returns ""
// if there is nothing.
func (opened *openedBackup) exclusionsClause() (clause string) {
	if len(opened.Excluded()) > 0 {
		clause += ", without what was excluded: " + strings.Join(opened.Excluded(), ", ")
	}
	if len(opened.snapshot.Lacks) > 0 {
		clause += ". That backup lacks " + strings.Join(opened.snapshot.Lacks, ", ")
	}
	return clause
}

// pinBuild makes a request use the image build that wrote the backup's data, if the request has the same image. It also sets the number of start
// attempts: a program that needed more than one when the backup was made gets more than one again.
func (opened *openedBackup) pinBuild(want *plan.Request) {
	saved, _ := opened.App(want.App.Name)
	want.Start.IsRestored = true
	want.Start.Tries = plan.TriesAfter(saved.Retried)
	if saved.Digest != "" && want.HasImage(saved.Image) {
		want.Expected.Fingerprint = "" // forget the Incus image that the plan has chosen
		want.Expected.Digest = saved.Digest
	}
}

// listBackups lists the backups, except those that are known to be incomplete. A damaged backup makes the full listing fail, so that the latest backup
// can't be determined. In that case, listBackups still looks up the backup with the given id, unless id is empty.
func (j *Job) listBackups(ctx context.Context, id string) (catalog, error) {
	all, err := j.agents.List(ctx)
	if err != nil && id != "" {
		all, err = j.agents.List(ctx, id)
	}
	return slices.DeleteFunc(all, func(s backup.Snapshot) bool { return !s.Complete && !s.Unverified }), err
}

// localOrigin returns the value that identifies this server and project in backups, or "" if no agent is running.
func (j *Job) localOrigin() string {
	agent, err := j.agents.On(anyNode)
	if err != nil {
		return ""
	}
	return agent.Settings.Origin()
}

// validationError returns an error that matches inventory.ErrRefused.
func validationError(format string, args ...any) error { return inventory.Refusal(format, args...).Err }

// openBackup reads the manifest of a backup, and adapts it to the group's current names.
func (j *Job) openBackup(ctx context.Context, c catalog, s backup.Snapshot, choice backup.Choice) (*openedBackup, error) {
	stored, err := j.readManifest(ctx, s)
	if err != nil {
		return nil, err
	}

	a := j.Wants[0].App
	restoredUpstreams := maps.Clone(a.Uses())
	maps.DeleteFunc(restoredUpstreams, func(_, name string) bool { return !a.Restore[name] })
	newestFirst := c.ownedBy(s.Owner)
	opened := &openedBackup{
		Manifest: stored.For(j.owner(), restoredUpstreams), stored: stored,
		snapshot: s, newest: newestFirst[0], beforeRecovery: lastBeforeRecovery(s, newestFirst),
		choice: choice, logBytes: choice.BytesToReplay(s, newestFirst),
	}
	// The backup of a clustered App has the volume of one member, the seed, which goes to the first replica.
	opened.Volumes, err = assignSeedVolume(opened.Volumes, j.Wants[0].DesiredState, j.clusterSource)
	return opened, err
}

// readManifest reads the manifest of a backup, without what the configuration overrides.
func (j *Job) readManifest(ctx context.Context, s backup.Snapshot) (backup.Manifest, error) {
	m, err := j.agents.Manifest(ctx, s)
	if err != nil {
		return m, err
	}

	m.Time = s.Time          // the two differ for a backup of release 025ea623 or earlier, and all messages must show the same time
	if j.UsesCurrentBuilds { // backup.pin_images = false: forget the builds that wrote the data
		for n := range m.Apps {
			m.Apps[n].Digest = ""
		}
	}
	for n, folder := range m.Folders {
		if folder.Shared { // the path of the shared storage or the name of the stack may have changed
			m.Folders[n].Path = cmp.Or(j.SharedFolder, folder.Path)
		}
	}
	return m, nil
}

// lastBeforeRecovery returns the last backup of the lost server, if s was made by a server that was recovered after it. Otherwise it returns nil.
func lastBeforeRecovery(s backup.Snapshot, newestFirst catalog) *backup.Snapshot {
	others := newestFirst.where(func(other backup.Snapshot) bool { return other.Origin != s.Origin })
	if len(others) == 0 || !s.RecoveredAt.After(others[0].Time) {
		return nil
	}
	return &others[0]
}
