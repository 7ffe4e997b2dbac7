package backups

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file takes the backup of one owner (a stack or an App) up to the point of the upload. It takes the same locks as an apply, so that no update
// is in progress, and clones the owner's volumes while its instances are briefly frozen.
//
// A database cluster is not frozen as a whole. Its backup is taken from one member, the "source". backup.SourceFolder is unrelated to that: it is the
// folder in the agent below which the data to back up is mounted.

// backupJob holds the state of one owner's backup.
type backupJob struct {
	*Process
	self     backup.Agent // the instance in which this program runs
	workload workload     // read again just before the locks are taken
	manifest backup.Manifest
	clones   map[string]volume.Partial // keyed by the name of the volume's folder in the backup
	pause    time.Duration             // how long the instances were frozen
	clonedAt time.Time                 // a time at which the snapshots had been taken
	places   []backup.Place            // where the instances can write, besides the managed volumes
	layouts  []backup.Layout           // of all instances, including those of upstreams
}

// recordMounts records where the instances have their data. live must include the excluded volumes.
func (j *backupJob) recordMounts(live restore.Live) {
	j.places = backup.PlacesOf(live.Instances, live.HasVolume)
	j.layouts = nil
	for _, raw := range live.Instances {
		j.layouts = append(j.layouts, backup.LayoutOf(raw))
	}
}

// backUp clones the volumes of an owner while holding the owner's locks, and uploads the clones after releasing the locks. It updates status with the
// results. The caller must call cleanUp afterwards, even if backUp fails.
func (p *Process) backUp(ctx context.Context, owner string, status *backup.Status) error {
	job := &backupJob{Process: p, clones: map[string]volume.Partial{}}
	err := job.awaitSourceAndClone(ctx, owner)
	status.Pause = job.pause
	if err != nil {
		return err
	}

	// Remove the mount points and the manifest of the previous backup, and mount the new clones.
	folder := path.Join(backup.SourceFolder, owner)
	for _, leftover := range p.Machine.List(folder) {
		if err := p.Machine.Remove(path.Join(folder, leftover)); err != nil {
			return err
		}
	}
	if err := job.self.Mount(ctx, folder, job.clones); err != nil {
		return err
	}
	return job.upload(ctx, status)
}

// awaitSourceAndClone calls awaitLocksAndClone, and retries for up to SourceWait while a database cluster has no member that can be backed up. The
// locks are released between attempts, because an apply may need them to repair the cluster.
func (j *backupJob) awaitSourceAndClone(ctx context.Context, owner string) error {
	var deadline time.Time
	for {
		err := j.awaitLocksAndClone(ctx, owner)
		if deadline.IsZero() {
			deadline = j.Clock.Now().Add(SourceWait)
		}

		// For a cluster, a temporary error such as a lost node is also retried, unless cloning has begun.
		isRetryable := errors.Is(err, errNoSource) || (j.workload.isCluster() && retry.Temporary(err) && len(j.clones) == 0)
		if !isRetryable || j.Clock.Now().After(deadline) || j.Clock.Sleep(ctx, sourceRetryDelay) != nil {
			return err
		}
	}
}

// awaitLocksAndClone calls lockAndClone, and retries for up to maxWait while another process holds one of the locks.
func (j *backupJob) awaitLocksAndClone(ctx context.Context, owner string) error {
	clock := retry.SystemClock{} // locks expire in real time, even if Env.Clock is simulated
	for deadline := clock.Now().Add(j.maxWait); ; {
		err := j.lockAndClone(ctx, owner)
		if !errors.Is(err, lease.ErrHeld) || clock.Now().After(deadline) || clock.Sleep(ctx, retry.RetryDelay) != nil {
			return err
		}
	}
}

// lockAndClone takes the locks of the owner and its Apps, clones the volumes, and releases the locks. If another process holds any of the locks,
// it releases the others and fails instead of waiting, because an apply that holds one of the locks may be waiting for the rest.
func (j *backupJob) lockAndClone(ctx context.Context, owner string) (err error) {
	var project inventory.Project
	j.self, project, err = j.readSelf(ctx)
	if err != nil {
		return err
	}

	// A freeze is recorded on the agent's instance until it has ended, so a remaining record means that instances may still be frozen.
	isBackupFreeze := func(f temporary.Freeze) bool { return f.Purpose == temporary.ForBackup }
	if slices.ContainsFunc(slices.Collect(maps.Values(temporary.FreezesOn(j.self.Instance))), isBackupFreeze) {
		return errors.New("the last backup is not cleaned up")
	}

	current, exists := j.workloadsOf(j.self, project)[owner]
	if !exists {
		return errors.New("it was deleted or moved during the backup")
	}
	j.workload = current
	j.workload.services = project.OfOwner(owner)

	locks := slices.Insert(slices.Sorted(slices.Values(current.apps)), 0, lease.OfOwner(owner))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, name := range locks {
		runID := rand.Text()
		held, err := j.leases.Take(ctx, j.Settings.Project, name, runID)
		if err != nil {
			return err
		}
		held.Keep(ctx, cancel) // renews the lock, and cancels ctx if the lock is lost
		release := held.Release
		// A lock's record numbers its successive holders. Release keeps the record, and Forget deletes it. An App's instances refer to the numbers of
		// the App's lock, so that record must stay. Nothing refers to those of the owner's lock.
		if isOwnerLock := name == locks[0]; isOwnerLock {
			release = held.Forget
		}
		defer release(ctx) //nolint:errcheck // a lock that is not released expires
	}

	// Delete the temporary objects that a killed apply has left. The backup doesn't depend on that.
	if err := (temporary.Sweeper{Points: j.restoreStore}).Sweep(ctx, owner); err != nil {
		j.Log.Printf("%s: could not clean up after a killed apply: %s", owner, err)
	}
	if current.isCluster() {
		return j.cloneSource(ctx)
	}
	return j.cloneBetweenRuns(ctx, current)
}

// cloneBetweenRuns calls freezeAndClone when no job or one-off command is running, so that the backup has no half-written dump.
func (j *backupJob) cloneBetweenRuns(ctx context.Context, w workload) error {
	project, err := inventory.ReadProject(ctx, j.restoreStore.Reader.Incus, inventory.NoStates) // an apply may have ended just before the locks were taken
	if err != nil {
		return err
	}
	runs := jobs.OfStack(j.restoreStore.Instances, project, w.owner).WithoutInterrupted()
	if len(w.apps) > 0 {
		runs = jobs.OfApps(j.restoreStore.Instances, project, w.apps...)
	}

	defer runs.Resume(ctx) //nolint:errcheck // the pause also ends by itself
	if err := runs.PauseFor(ctx, cmp.Or(w.maxPause, restore.DefaultPause)); err != nil {
		return fmt.Errorf("could not wait for its jobs: %w", err)
	}
	return j.freezeAndClone(ctx, w, runs.OneOffs)
}

var errUnfinishedApply = errors.New("an apply was interrupted, so the data may be between two versions. Run `terraform apply`, without running = false")

// freezeAndClone checks that the workload is in a state that can be backed up, and clones its volumes while its running instances are frozen.
// oneOffs are the containers of `homelabops run`, which may be gone by now.
func (j *backupJob) freezeAndClone(ctx context.Context, w workload, oneOffs []incus.Instance) error {
	live, err := j.restoreStore.ReadLive(ctx, w.owner, w.apps...)
	if err != nil {
		return err
	}

	j.recordMounts(live)

	// Leave out unmounted volumes on other nodes, and the volumes that the user has excluded.
	isOnOtherNode := func(v volume.Stored) bool { return v.Node != "" && v.Node != j.self.Node() }
	live.Volumes = slices.DeleteFunc(live.Volumes, func(v volume.Stored) bool { return isOnOtherNode(v) && !live.Mounts(v) })
	live.Volumes = slices.DeleteFunc(live.Volumes, func(v volume.Stored) bool { return w.ownsVolume(v.Identity()) && w.Excludes(v.Config[app.KeyVolume]) })

	j.manifest = backup.Describe(w.owner, live, j.Clock.Now())
	switch {
	case live.MayBeMidUpdate():
		return errUnfinishedApply
	case len(j.manifest.Apps) < max(len(w.apps), 1): // w.apps is empty for a stack, which needs at least one App
		return errors.New("one of its Apps has no instance, or its node is offline")
	case slices.ContainsFunc(live.Volumes, isOnOtherNode):
		return fmt.Errorf("its volumes are on the nodes %s, but a backup needs them on one. Use one node, or a shared pool", inventory.Joined(live.Nodes()))
	}

	// A Moment is a set of simultaneous snapshots that exist only until they are cloned.
	moment := restore.Moment{Live: live, Purpose: j.self.Purpose(), FreezeTimeout: cmp.Or(w.maxPause, restore.DefaultPause)}
	for _, raw := range live.Instances {
		if raw.Running() {
			moment.Freeze = append(moment.Freeze, raw.Name)
		}
	}
	for _, raw := range oneOffs {
		if now, _, err := j.restoreStore.Instances.Incus.GetInstance(ctx, raw.Name); err == nil && now.Running() {
			moment.Freeze = append(moment.Freeze, raw.Name)
		}
	}
	moment.Record = temporary.FreezeRecord{Instances: j.restoreStore.Instances, Agent: j.self.Instance, Owner: w.owner, Purpose: temporary.ForBackup}
	j.pause, err = j.cloneMoment(ctx, moment)
	return err
}

// cloneMoment takes simultaneous snapshots of m.Volumes, clones them, and records the clones in j.clones. m.Volumes must be in the same order as
// j.manifest.Volumes. It returns how long the instances were frozen.
func (j *backupJob) cloneMoment(ctx context.Context, m restore.Moment) (time.Duration, error) {
	pause, err := j.restoreStore.CloneMoment(ctx, m, func(v volume.Stored) incus.StorageVolume {
		at := slices.IndexFunc(m.Volumes, func(other volume.Stored) bool { return other.Name == v.Name })
		clone := j.self.Clone(v)
		j.clones[j.manifest.Volumes[at].Folder] = clone
		return incus.StorageVolume{Name: clone.Name(), Description: "volume " + v.Name + " during a backup", Config: clone.Config}
	})
	j.clonedAt = j.Clock.Now()
	if errors.Is(err, instance.ErrPauseTooLong) {
		return pause, fmt.Errorf("%w. Increase backup.max_pause, or use a pool with instant snapshots", err)
	}

	// Mark the clones as completely copied. Otherwise, deleting them would wait for all copy operations in the project.
	for _, clone := range j.clones {
		if err == nil {
			err = j.restoreStore.Volumes.MarkCopied(ctx, clone)
		}
	}
	return pause, err
}
