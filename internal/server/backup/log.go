package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the status of the uploads of a PostgreSQL App's write-ahead log (WAL), and the agent's commands for that log.

// LogTag is the restic tag of the snapshots with WAL.
const LogTag = "homelab-ops-wal"

// CommitDelay is how long an acknowledged commit may take to reach the disk, so an upload has all commits only up to this long before it. With
// synchronous_commit = off, PostgreSQL takes up to 0.6 s by default.
const CommitDelay = time.Second

// LogStatus is the part of a Status that only the uploads of WAL have. In such a Status, Began is the time of the last attempt, and LastSuccess is the
// time up to which the repository has all commits. Its JSON names are stored, and must not change.
type LogStatus struct {
	Needed      wal.LSN   `json:"needed,omitempty"`      // the servers must keep the WAL from here on
	NewestWrite time.Time `json:"newest_write,omitzero"` // the last commit in the repository
	// NeedsBackupSince is set while no backup exists on which the uploaded WAL could be replayed.
	NeedsBackupSince time.Time `json:"needs_backup,omitzero"`
	Surplus          int       `json:"surplus,omitempty"` // the number of snapshots that are no longer needed, but could not be deleted
	Off              string    `json:"off,omitempty"`     // why the App's WAL is not uploaded
}

// LogStatus returns the latest status of the uploads of an owner's WAL, by any of the agents.
func (all Agents) LogStatus(owner string) Status { return all.latest(logPrefix)[owner] }

// SetLogStatus records the status of the uploads of an owner's WAL.
func (a Agent) SetLogStatus(ctx context.Context, owner string, s Status) error {
	return a.writeStatus(ctx, logPrefix+owner, s)
}

const (
	// logOverdue is how long the repository may be behind before that is a problem. It leaves time for a failover, and for a restart of the repository.
	logOverdue = 5 * time.Minute
	// maxSurplus is a week of uploads. Each thousand snapshots add seconds to every backup and every listing.
	maxSurplus = 10_000
)

// LogWarnings returns warnings if the repository lacks recent writes of a PostgreSQL App, or can't replay them. instances are those of the App.
func (all Agents) LogWarnings(owner string, instances []incus.Instance, now time.Time) (warnings app.Warnings) {
	s := all.LogStatus(owner)
	running := slices.DeleteFunc(slices.Clone(instances), func(raw incus.Instance) bool { return !raw.Running() || !pgwal.IsArchived(raw) })
	if len(running) == 0 || s.Began.IsZero() || s.Log.Off != "" {
		return nil
	}

	// A database that has only just started has missed no upload while it was off.
	since := s.LastSuccess
	firstStart := slices.MinFunc(running, func(a, b incus.Instance) int { return a.LastUsedAt.Compare(b.LastUsedAt) }).LastUsedAt
	if firstStart.After(since) && (s.Error == "" || since.IsZero()) {
		since = firstStart
	}

	switch {
	case now.Sub(since) > logOverdue:
		cause := s.Error
		if cause == "" {
			cause = "No agent has found a primary since then. Check the database, and the backup agent on its node."
		}
		text := fmt.Sprintf("its write-ahead log is not being uploaded, so the loss of the servers would cost all later writes. Last upload: %s.\n\n%s",
			When(s.LastSuccess), cause)
		warnings = append(warnings, app.Warning{Title: LogBehindTitle, Brief: "lacks the writes since " + When(s.LastSuccess), Text: text})
	case !s.Log.NeedsBackupSince.IsZero() && now.Sub(s.Log.NeedsBackupSince) > logOverdue:
		text := fmt.Sprintf("its write-ahead log has begun again at %s, and no backup has been completed since. Until then, later writes can't be restored. %s",
			When(s.Log.NeedsBackupSince), all[0].Advice())
		warnings = append(warnings, app.Warning{Title: LogGapTitle, Brief: "has a gap in the write-ahead log", Text: text})
	}
	if s.Log.Surplus > maxSurplus {
		text := fmt.Sprintf("the agent can't delete %d uploads of its write-ahead log that later ones contain, and they slow down all backups. See %s",
			s.Log.Surplus, app.ManualURL+"guides/point-in-time.md#if-the-repository-is-append-only")
		warnings = append(warnings, app.Warning{Title: LogSurplusTitle, Brief: "has too many uploads of the write-ahead log", Text: text})
	}
	return warnings
}

// UploadLog uploads the newest WAL of an App now, even if the database is idle, so that the repository shows that there was no later write. It does
// nothing unless the App has a running primary. needed is the moment that the caller wants to reach, or zero for the newest write.
func (all Agents) UploadLog(ctx context.Context, clock retry.Clock, owner string, needed time.Time) error {
	if all.LogStatus(owner).Began.IsZero() { // it is no PostgreSQL, or its agents are from an earlier release
		return nil
	}
	if age := clock.Now().Sub(needed); age >= 0 && age < CommitDelay {
		if err := clock.Sleep(ctx, CommitDelay); err != nil {
			return err
		}
	}

	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	var uploads errgroup.Group
	for _, a := range all {
		if a.isInService() { // only the agent on the primary's node has work to do
			uploads.Go(func() error {
				_, err := a.Run(ctx, "upload-log", owner)
				return err
			})
		}
	}
	return uploads.Wait()
}

// ReplayTarget says how far PostgreSQL has to replay the WAL that FetchLog has downloaded. The agent reports it as JSON.
type ReplayTarget struct {
	Timeline uint32  `json:"timeline"`
	Record   wal.LSN `json:"record"` // the start of the last record to replay; 0 if the backup already has the wanted data
}

// FetchLog downloads the WAL that leads from the backup s to the choice. volumes are the folders in which the agent has its restored volumes.
// The WAL goes into the folder target, as an archive that PostgreSQL can read.
func (a Agent) FetchLog(ctx context.Context, s Snapshot, c Choice, target string, volumes []string) (r ReplayTarget, err error) {
	c.ID = s.ID
	err = a.query(ctx, &r, append([]string{"fetch-log", c.String(), target}, volumes...)...)
	return r, err
}
