package backups

import (
	"context"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/archive"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
)

// This file uploads the write-ahead log (WAL) of PostgreSQL between backups. Once a minute, each agent makes the servers on its node keep the WAL that the
// repository lacks. The agent on the primary's node also uploads that WAL. The agents share their progress through their statuses.

const (
	// LogInterval is the time between two uploads. Together with the duration of an upload, it is how many writes the loss of all servers can cost.
	LogInterval = time.Minute
	// logBackupDelay is the time until the second attempt to make the backup that the WAL needs. The delay doubles with each further attempt.
	logBackupDelay = 30 * time.Minute
)

// watchLogs starts the uploads of all Apps once in each LogInterval, until ctx ends. It needs its own goroutine, because a backup can block the main loop
// for days. It sends the name of an App to needsBackup if its WAL can't be replayed on any backup.
func (p *Process) watchLogs(ctx context.Context, needsBackup chan<- string) {
	var uploads sync.WaitGroup
	defer uploads.Wait()
	for {
		if project, err := inventory.ReadProject(ctx, p.Incus, inventory.NoStates); err == nil {
			owners := p.logOwners(project)
			for _, owner := range p.Machine.List(logFolder) {
				if !slices.Contains(owners, owner) { // the App is gone
					_ = p.Machine.RemoveAll(path.Join(logFolder, owner))
				}
			}
			for _, owner := range owners {
				uploads.Go(func() { p.uploadLogInTurn(ctx, project, owner, needsBackup) })
			}
			p.sweepOpened(ctx, project)
		}
		if p.Clock.Sleep(ctx, LogInterval) != nil {
			return
		}
	}
}

func (p *Process) uploadLogInTurn(ctx context.Context, project inventory.Project, owner string, needsBackup chan<- string) {
	const force = false
	status, err := p.uploadLog(ctx, project, owner, force)
	if err != nil && ctx.Err() == nil {
		p.Log.Printf("%s: %s", owner, err)
	}
	if !status.Log.NeedsBackupSince.IsZero() && err == nil {
		select {
		case needsBackup <- owner:
		default: // the main loop is busy, and the next upload asks again
		}
	}
}

// logOwners returns the Apps whose WAL goes into this agent's repository.
func (p *Process) logOwners(project inventory.Project) []string {
	owners := map[string]bool{}
	for _, raw := range project.Where(pgwal.IsArchived) {
		if slices.Contains(app.BackupOf(raw.Config).Destinations(), p.Settings.Name) {
			owners[raw.Config[app.KeyApp]] = true
		}
	}
	return slices.Sorted(maps.Keys(owners))
}

// logServers returns the running instances whose WAL is the App's. During a return or a major upgrade, those are the old ones, because the new ones may
// still be discarded. A candidate counts only in a cluster, where it may be the primary.
func logServers(project inventory.Project, owner string) []incus.Instance {
	return slices.DeleteFunc(slices.Clone(project.OfApp(owner)), func(raw incus.Instance) bool {
		role := app.UpgradeRole(raw.Config[app.KeyUpgrade])
		isOnTrial := raw.Config[app.KeyPendingReturn] != "" || role == app.NewWriter || role == app.Helper
		isMember := raw.Config[app.KeyPhase] == string(app.Active) || app.BackupOf(raw.Config).Source != nil
		return !raw.Running() || !pgwal.IsArchived(raw) || isOnTrial || !isMember
	})
}

// uploadLogNow implements the command `backup upload-log`; see backup.Agents.UploadLog.
func (p *Process) uploadLogNow(ctx context.Context, owner string) error {
	project, err := inventory.ReadProject(ctx, p.Incus, inventory.NoStates)
	if err != nil || !slices.Contains(p.logOwners(project), owner) {
		return err
	}
	const force = true
	_, err = p.uploadLog(ctx, project, owner, force)
	return err
}

// logJob holds the state of one App's turn.
type logJob struct {
	*Process
	owner   string
	self    backup.Agent
	servers []incus.Instance
	status  backup.Status
}

// uploadLog looks after the App's servers on this node, and uploads the WAL if one of them is the primary. In that case, it returns the status.
func (p *Process) uploadLog(ctx context.Context, project inventory.Project, owner string, force bool) (_ backup.Status, failed error) {
	agents, err := backup.AgentsIn(project, p.restoreStore, p.Settings.Name)
	at := slices.IndexFunc(agents, func(a backup.Agent) bool { return a.Name == p.Settings.Instance })
	if at < 0 {
		return backup.Status{}, err
	}
	j := &logJob{Process: p, owner: owner, self: agents[at], servers: logServers(project, owner), status: agents.LogStatus(owner)}

	// The lock comes first, so that no other upload goes beyond the state that this one reads. While an earlier upload still runs, the slots need care too.
	mode := IfFree
	if force {
		mode = Exclusive
	}
	unlock, err := p.Machine.Lock(ctx, path.Join(stateFolder, "wal-"+owner), mode)
	isBusy := err != nil
	if !isBusy {
		defer unlock()
	}

	for _, raw := range j.servers {
		if raw.Location != j.self.Location {
			continue
		}
		server, state, err := j.holdLog(ctx, raw)
		isPrimary := !state.Now.IsZero() && !state.IsStandby
		switch {
		case isBusy && isPrimary: // the other upload doesn't ask for the backup that the WAL may need
			return j.status, nil
		case errors.Is(err, pgwal.ErrNotReady), isBusy:
		case isPrimary && state.Off == "":
			// The upload doesn't depend on the slot, as long as it keeps up.
			return j.record(ctx, "", errors.Join(j.upload(ctx, server, archive.Primary{State: state, Restored: raw.Config[app.KeyRestored]}, force), err))
		case isPrimary, err != nil && len(j.servers) == 1:
			return j.record(ctx, state.Off, err)
		default:
			failed = errors.Join(failed, err)
		}
	}

	// Another agent continues the WAL, and this one will read from the repository how far that has come.
	if !isBusy {
		failed = errors.Join(failed, p.Machine.RemoveAll(path.Join(logFolder, owner)))
	}
	return backup.Status{}, failed
}

// holdLog makes a server keep the WAL that the repository lacks, and no other.
func (j *logJob) holdLog(ctx context.Context, raw incus.Instance) (pgwal.Server, pgwal.State, error) {
	server, err := pgwal.Find(ctx, j.restoreStore.Instances, raw.Name)
	if err != nil {
		return server, pgwal.State{}, err
	}
	tag := app.BackupOf(raw.Config)
	state, err := server.Release(ctx, j.Settings.Name, tag.Destinations(), j.status.Log.Needed)
	if err != nil {
		return server, state, err
	}

	key, mount := dataVolume(raw, server.DataDir)
	switch {
	case key == "" || tag.Excludes(key):
		state.Off = "its data is not in its backups"
	case server.HasLinkedWAL:
		state.Off = "pg_wal is a symbolic link"
	}
	if state.Off != "" {
		return server, state, server.DropSlots(ctx)
	}
	if state.Slot != 0 && state.Held() <= 2*uint64(state.SegmentSize) { // the usual case needs no further request
		return server, state, nil
	}

	location := inventory.Location{Pool: mount.Pool, Node: j.self.Node()}
	stored, _, err := j.Incus.UseTarget(location.Node).GetStoragePoolVolume(ctx, mount.Pool, mount.Volume)
	switch {
	case err != nil:
	case state.Slot == 0:
		err = server.CreateSlot(ctx, j.Settings.Name, state, stored.Config["size"])
	case pgwal.Crowds(state.Held(), server.Free, stored.Config["size"], j.restoreStore.Volumes.Usage(ctx, location, mount.Volume)):
		j.Log.Printf("%s: %s is running out of space, so it no longer keeps the WAL that the repository lacks", j.owner, raw.Name)
		_, err = server.Release(ctx, j.Settings.Name, tag.Destinations(), state.Position)
	}
	return server, state, err
}

// dataVolume returns the volume that has a folder of an instance, and its name in the configuration. That name is "" if the folder is on no volume.
func dataVolume(raw incus.Instance, folder string) (string, inventory.Mount) {
	innermost, _ := backup.LayoutOf(raw).MountOf(folder)
	for key, mount := range inventory.MountsOf(raw.Devices) {
		if mount.Volume == innermost.Volume {
			return key, mount
		}
	}
	return "", inventory.Mount{}
}

// upload uploads the primary's WAL, and updates j.status.
func (j *logJob) upload(ctx context.Context, primary pgwal.Server, source archive.Primary, force bool) error {
	members := []string{primary.Instance}
	for _, raw := range j.servers {
		if raw.Name != primary.Instance {
			members = append(members, raw.Name)
		}
	}
	source.Read = func(ctx context.Context, segment string, offset, length int64, output io.WriterAt) error {
		for _, member := range members {
			err := primary.ReadSegment(ctx, member, segment, offset, length, io.NewOffsetWriter(output, 0))
			if err == nil || (member == primary.Instance && !errors.Is(err, pgwal.ErrNoSegment)) {
				return err
			}
		}
		return pgwal.ErrNoSegment
	}

	uploader := archive.Uploader{Repository: logRepository{j.Process, logSource{j.owner, j.Settings.Origin()}}, Folder: path.Join(logFolder, j.owner)}
	progress, err := uploader.Upload(ctx, source, force)
	if err != nil {
		return err
	}
	j.status.LastSuccess = progress.Until.UTC()
	j.status.Log = backup.LogStatus{
		Needed: progress.Last.Start.Page(), NewestWrite: progress.LastCommit.UTC(),
		NeedsBackupSince: progress.NeedsBackupSince.UTC(), Surplus: progress.Surplus,
	}
	return nil
}

// record stores j.status with the outcome of this turn.
func (j *logJob) record(ctx context.Context, off string, outcome error) (backup.Status, error) {
	if ctx.Err() != nil {
		return backup.Status{}, nil
	}
	j.status.Began = j.Clock.Now().UTC()
	j.status.Error = j.Masked(outcome)
	j.status.Log.Off = off
	return j.status, errors.Join(outcome, j.self.SetLogStatus(ctx, j.owner, j.status))
}

// backUpForLog makes the backup that an App's WAL needs, unless one has been attempted since.
func (p *Process) backUpForLog(ctx context.Context, owner string) error {
	agents, err := p.readAgents(ctx)
	since, last := agents.LogStatus(owner).Log.NeedsBackupSince, agents.Statuses()[owner]
	wasAttempted := last.Began.After(since) && p.Clock.Now().Sub(last.Began) < max(logBackupDelay, last.Began.Sub(since))
	if err != nil || since.IsZero() || last.Running || wasAttempted {
		return err
	}

	extra := *p // like a backup on request, it doesn't count as a scheduled run
	extra.isManual, extra.startsLog = true, true
	extra.maxWait = longWait
	if err := extra.runAfterCleanup(ctx, func() error { return extra.runBackups(ctx, []string{owner}, noNextRun) }); err != nil {
		return err
	}
	return extra.uploadLogNow(ctx, owner) // the period begins only once the repository has the WAL up to the backup
}
