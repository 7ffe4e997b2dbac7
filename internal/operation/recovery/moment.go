package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/replay"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file restores a PostgreSQL App to a moment, or to its newest write. Such a restore is that of an earlier backup, with one more step: after the
// download, package replay takes the volumes forward with the write-ahead log (WAL).

// choiceOf parses a value of backup.restore that asks for a restore, a value of app.KeyRestoring, or the ID in the name of a restore point. The
// provider has validated the moments in them. Any other text counts as an ID, which the repository may lack.
func choiceOf(text string) backup.Choice {
	if moment := app.MomentOf(text); !moment.IsZero() {
		return backup.Choice{Moment: moment}
	}
	choice, err := backup.ParseChoice(text)
	if err != nil {
		return backup.Choice{ID: text}
	}
	return choice
}

// replays reports whether WAL is replayed on the backup.
func (opened *openedBackup) replays() bool { return opened.choice.Replays(opened.snapshot) }

// restoringTag returns the value of app.KeyRestoring for the backup's volumes, with which an interrupted restore gets the same data again.
func (opened *openedBackup) restoringTag() string {
	choice := opened.choice
	choice.IsLatest = choice.IsLatest && (opened.replays() || choice.ID != "")
	choice.ID = opened.snapshot.ID
	return choice.String()
}

// pointName returns the name of the restore point that the backup becomes.
func (opened *openedBackup) pointName() string {
	if moment := opened.choice.Moment; !moment.IsZero() {
		return app.BackupPoint(app.MomentID(moment))
	}
	return app.BackupPoint(opened.snapshot.ID)
}

// dataTime returns the time of the data that a restore leads to.
func (opened *openedBackup) dataTime() time.Time {
	if opened.replays() {
		return opened.choice.Time(opened.snapshot)
	}
	return opened.Time
}

// listFor is like listBackups, and first has an owner upload its newest WAL. Even if the choice doesn't need that WAL, the user may want a
// later moment afterwards.
func (j *Job) listFor(ctx context.Context, choice backup.Choice, owner string) (catalog, error) {
	j.uploadLog(ctx, owner, choice.Moment)
	return j.listBackups(ctx, choice.ID)
}

// UploadLogBeforeUpgrade has a PostgreSQL App upload its newest WAL if the apply is a major upgrade. The upgrade ends the period, and the user may want
// to return to the moment before it.
func (j *Job) UploadLogBeforeUpgrade(ctx context.Context) {
	isUpgraded := func(raw incus.Instance) bool {
		return pgwal.IsArchived(raw) && version.CheckStep(version.PostgreSQL, raw.Config[app.KeyVersion], j.Wants[0].App.Version).Upgrade
	}
	if slices.ContainsFunc((inventory.Project{Instances: j.live.Instances}).OfApp(j.owner()), isUpgraded) {
		j.uploadLog(ctx, j.owner(), j.Engine.Clock.Now())
	}
}

// uploadLog only logs a failure, because the periods then end at the last upload, and each restore names the time of its data.
func (j *Job) uploadLog(ctx context.Context, owner string, needed time.Time) {
	if err := j.agents.UploadLog(ctx, j.Engine.Clock, owner, needed); err != nil {
		j.Engine.Instances().Log(ctx, "could not upload the newest write-ahead log of "+owner+": "+err.Error(), nil)
	}
}

// replayLog takes the downloaded volumes forward, if the backup's choice asks for that. They are mounted in the agent, below the folder restored.
func (j *Job) replayLog(ctx context.Context, opened *openedBackup, agent backup.Agent, restored string, volumes map[string]volume.Partial) error {
	own, err := j.volumesToReplay(opened, volumes)
	if err != nil || len(own) == 0 {
		return err
	}
	host, err := j.Engine.ToolboxHostFor(ctx, j.Wants)
	if err != nil {
		return err
	}

	want := j.Wants[0]
	opened.pinBuild(&want)
	for _, raw := range j.live.Instances {
		if want.Expected.Digest != "" && raw.Config[app.KeyDigest] == want.Expected.Digest {
			want.Expected.Fingerprint = raw.Config[app.KeyImage]
		}
	}
	found, err := j.Engine.FindImage(ctx, image.Need{
		App: want.App, PinnedFingerprint: want.Expected.Fingerprint, PlannedDigest: want.Expected.Digest, FollowsTag: want.FollowTag,
	})
	if err != nil {
		return fmt.Errorf("could not get the image that replays the write-ahead log: %w", err)
	}

	c := replay.Container{
		Engine: j.Engine, Agent: agent, Host: host, Image: found, Backup: opened.snapshot, Manifest: opened.stored, Choice: opened.choice,
		LogBytes: opened.logBytes,
	}
	if err := c.With(ctx, func() error { return c.Replay(ctx, restored, own) }); err != nil {
		return fmt.Errorf("could not take backup %s forward to %s: %w", opened.snapshot.ID, app.MomentText(opened.dataTime()), err)
	}
	return nil
}

// volumesToReplay returns those of the volumes that belong to the database, or none if there is nothing to replay. A tablespace may be on any volume of
// the App, so it returns an error if only some of them are being restored.
func (j *Job) volumesToReplay(opened *openedBackup, volumes map[string]volume.Partial) (map[string]volume.Partial, error) {
	if !opened.replays() {
		return nil, nil
	}
	own := map[string]volume.Partial{}
	var others []string
	for _, v := range opened.Volumes {
		p, isRestored := volumes[v.Folder]
		switch {
		case !j.ownsVolume(v.Identity) || v.Unused:
		case isRestored:
			own[v.Folder] = p
		case hasMatch(j.desiredVolumes(), v):
			others = append(others, v.Name)
		}
	}
	if len(own) > 0 && len(others) > 0 {
		return nil, validationError("the write-ahead log has to be replayed on all volumes together, but an interrupted apply has already restored %q. "+
			"Delete the volumes that it has left, and apply again", others)
	}
	return own, nil
}

// ReleaseLog drops the replication slots of backups in a PostgreSQL App that has no backup, and so no agent that would. Each apply does that, because a
// restore point or a retained volume can bring a slot back.
func (j *Job) ReleaseLog(ctx context.Context) app.Warnings {
	if j.Wants[0].App.Type != pgwal.AppType || j.To != "" {
		return nil
	}

	live, failed := j.Engine.ReadLive(ctx, j.Wants)
	for _, raw := range live.Instances {
		if !pgwal.IsServer(raw) || !raw.Running() || raw.Config[app.KeyApp] != j.owner() {
			continue
		}
		server, err := pgwal.Find(ctx, j.Engine.Instances(), raw.Name)
		if err == nil {
			err = server.DropSlots(ctx)
		}
		if !errors.Is(err, pgwal.ErrNotReady) {
			failed = errors.Join(failed, err)
		}
	}
	if hadBackup := j.PriorPolicy.To != ""; hadBackup && failed != nil {
		return app.Warnings{app.Warningf("Cleanup incomplete", "could not drop the replication slots of its former backup: %s. "+
			"They keep WAL up to max_slot_wal_keep_size, until you drop them with pg_drop_replication_slot.", failed)}
	}
	return nil
}
