// Package recovery restores backups for a group of Apps (a stack, or a single App or instance). The group's name is the owner of its backups. The restic
// repository is accessed through agents, the containers of a homelabops_backup. There are three kinds of restore:
//
// With backup.restore, a group without instances gets new volumes with the data of a backup. With restore_point, a backup is downloaded and becomes a
// restore point, to which the running group then returns. With backup.drill_every, a drill tests the latest backup by starting the group on it in a
// sandbox.
//
// The package runs before and after the rollout, which treats the resulting volumes and restore points like any others. An upstream is an App that the
// group depends on, such as its database; with restore = true, its volumes are part of the group's backups.
package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/sandbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Special values of Policy.Restore. Any other value that is not empty is a backup.Choice, such as the ID of a backup.
const (
	Latest = backup.Latest
	None   = "none"
)

// anyNode makes backup.Agents.On return any running agent.
const anyNode = ""

// Policy holds the value of the resource's `backup` argument.
type Policy struct {
	app.Backup
	Project    string // the project of Backup.To, if the user has specified it
	Restore    string // None, a backup.Choice, or empty
	From       string // the owner whose backups are restored; empty for the group's own backups
	DrillEvery time.Duration

	AlsoToProjects    []string // the projects of Backup.AlsoTo that the user has specified
	DrillSees         []string // the server folders that a drill mounts live, instead of restoring them
	AcceptDamage      string   // the ID of a backup that may be restored although it has damaged files
	UsesCurrentBuilds bool     // start restored data with the current image builds, not with the builds that wrote it
}

// RequestsRestore reports whether new volumes get the data of a backup.
func (p Policy) RequestsRestore() bool { return p.Restore != "" && p.Restore != None }

// Intent describes the backups, restores and drills of an apply.
type Intent struct {
	Policy
	PriorPolicy     Policy // the policy in the Terraform state
	RunsDrill       bool   // this apply runs a drill
	EnablesDrills   bool   // this apply turns drills on
	HasLostDataNode bool   // the node with a stack's data is lost, although services on other nodes may still run
}

// Job does the backup-related work of one plan or apply. In an apply, its engine must hold the group's locks.
type Job struct {
	// Sandbox provides Engine, the rollout engine, and Wants, the request for each App of the group. Only a drill actually starts a sandbox.
	sandbox.Sandbox
	Intent

	agents         backup.Agents
	live           restore.Live  // the group's existing instances and volumes
	clusterSource  *app.Source   // how to back up a replicated database, such as PostgreSQL; nil for any other App
	restoredBackup *openedBackup // the backup that RestoreData has restored, in this apply or an earlier one; nil if none
	damagedFiles   string        // the damaged files that downloads have reported since the last checkDamage
	warnings       app.Warnings
}

// Sentinel errors. The provider uses their texts as titles.
var (
	ErrRestore = errors.New("restore failed")
	ErrDrill   = errors.New("drill failed")
)

func (j *Job) owner() string { return rollout.OwnerOf(j.Wants) }

// ownsVolume reports whether a volume belongs to the group itself rather than to an upstream. A stack has no upstreams, so it owns every volume, including the
// per-replica volumes, whose tags name a service as their owner.
func (j *Job) ownsVolume(v volume.Identity) bool {
	return j.Wants[0].App.IsService() || v.Owner() == j.owner()
}

// isOwnerConfigured reports whether the stack or App that a volume belongs to is in the configuration. It is false for a per-replica volume of a
// removed service. Job.live doesn't include such volumes.
func (j *Job) isOwnerConfigured(v volume.Identity) bool {
	return v.Owner() == j.owner() || slices.ContainsFunc(j.Wants, func(want plan.Request) bool { return want.App.Name == v.Owner() })
}

// read sets j.clusterSource, and loads j.agents and j.live from the server.
func (j *Job) read(ctx context.Context) (err error) {
	kind, err := j.Engine.Types.Get(j.Wants[0].App.Type)
	if err != nil {
		return err
	}
	j.clusterSource = plan.SourceOf(kind, j.Wants[0].App)

	j.agents, err = backup.FindAgents(ctx, j.Engine.PointStore(), j.To)
	if err == nil {
		j.live, err = j.Engine.ReadLive(ctx, j.Wants)
	}
	return err
}

// restorePointBackupID returns the ID of the backup that restore_point asks for, or "" if it asks for none.
func (j *Job) restorePointBackupID() (id string) {
	for _, want := range j.Wants {
		id = cmp.Or(id, app.BackupID(want.GoesBackTo(want.Prior.App)))
	}
	return id
}

// failure wraps cause in a *rollout.Failure, unless cause is nil or already contains one. kind is the error that gives the failure its title, unless cause
// is a refusal. doing names the step that has failed, such as "restore its backup".
func (j *Job) failure(kind error, doing string, cause error) error {
	if errors.As(cause, new(*rollout.Failure)) || cause == nil {
		return cause
	}
	if errors.Is(cause, inventory.ErrRefused) {
		kind = inventory.ErrRefused
	}
	return &rollout.Failure{Kind: kind, App: j.owner(), Doing: doing, Cause: retry.ExplainCancel(cause), Now: []string{"None of its instances was changed."}}
}

// RestoreData runs before the rollout. It downloads the backup that restore_point names, or else restores the backup that backup.restore selects. Errors
// contain a *rollout.Failure.
func (j *Job) RestoreData(ctx context.Context) (app.Warnings, error) {
	if j.To == "" { // the group has no backups
		return nil, nil
	}

	err := j.validateForApply(ctx)
	if err != nil {
		return nil, j.failure(err, "prepare its backup", err)
	}

	if id := j.restorePointBackupID(); id != "" {
		err = j.downloadRestorePoint(ctx, id)
	} else {
		err = j.restore(ctx)
	}
	return j.warnings, j.failure(ErrRestore, "restore its backup", err)
}

// validateForApply repeats the checks of the plan, and checks that the agents exist. A missing agent is tolerated if the group is running and already
// used that homelabops_backup: the refresh warns about it, and the apply continues.
func (j *Job) validateForApply(ctx context.Context) error {
	if err := j.read(ctx); err != nil {
		return err
	}

	if hadAgent := j.isServing() && j.PriorPolicy.To == j.To; len(j.agents) == 0 && !hadAgent {
		return inventory.Refusal("this project has no homelabops_backup named %q. Refer to its id in backup.to", j.To).Err
	}
	for _, name := range j.AlsoTo {
		if j.isServing() && slices.Contains(j.PriorPolicy.Destinations(), name) {
			continue
		}
		if agents, err := backup.FindAgents(ctx, j.Engine.PointStore(), name); err != nil || len(agents) == 0 {
			return cmp.Or(err, validationError("this project has no homelabops_backup named %q. Refer to its id in backup.also_to", name))
		}
	}

	problems, err := j.coverageProblems(ctx)
	return errors.Join(err, inventory.Errors(problems))
}

// Restored reports whether RestoreData has restored the group's data from a backup.
func (j *Job) Restored() bool { return j.restoredBackup != nil }

// WithRestoredBuild pins a request to the image build that wrote the restored data, because the image's tag may point to a newer build by now. The build is
// pinned only if the request has the same image as the backup.
func (j *Job) WithRestoredBuild(want plan.Request) plan.Request {
	if j.restoredBackup != nil {
		j.restoredBackup.pinBuild(&want)
	}
	return want
}

// Finish runs after a successful apply. It marks a restore as complete by clearing the volumes' tag app.KeyRestoring, and deletes downloaded backups.
func (j *Job) Finish(ctx context.Context) app.Warnings {
	if j.To == "" {
		return nil
	}

	ctx, stop := retry.Detached(ctx, retry.OperationTimeout)
	defer stop()
	const notRestoring = ""
	err := retry.WhileTemporary(ctx, j.Engine.Clock, func() error {
		return errors.Join(j.tagVolumes(ctx, notRestoring), DeleteDownloads(ctx, j.Engine, j.owner()))
	})
	if err != nil {
		return app.Warnings{{Title: "Cleanup incomplete", Text: "could not record the state of its backup: " + err.Error() + "."}}
	}
	return nil
}

// tagVolumes sets app.KeyRestoring on all volumes of the group to restoring, the ID of a backup or "" to clear the tag. It also marks the volumes of
// upstreams as part of the group's backups (app.KeyInBackup), so that a later restore doesn't mistake them for new volumes that it may replace.
func (j *Job) tagVolumes(ctx context.Context, restoring string) error {
	live, err := j.Engine.ReadLive(ctx, j.Wants)
	for _, v := range live.Volumes {
		tags := map[string]string{app.KeyRestoring: restoring}
		if !j.ownsVolume(v.Identity()) {
			tags[app.KeyInBackup] = j.owner()
		}
		err = errors.Join(err, j.Engine.Volumes(nil).Tag(ctx, v, tags))
	}
	return err
}

// backupPointPrefix starts the name of each restore point that is made from a backup.
var backupPointPrefix = app.BackupPoint("")

// mayBeDownload reports whether a volume's name could be that of a downloaded backup. The owner can't be told from the name, because a download is named
// after the volume that it will replace, which may belong to an upstream.
func mayBeDownload(name string) bool {
	return volume.IsPartial(name) || strings.Contains(name, "-"+backupPointPrefix)
}

// DeleteDownloads deletes the volumes that hold an owner's downloaded backups, including unfinished downloads. It also deletes the snapshots that were
// copied from them during a return to a restore point.
func DeleteDownloads(ctx context.Context, e *rollout.Engine, owner string) error {
	volumes := e.Volumes(nil)
	all, err := volumes.Where(ctx, nil /* no extra pools */, mayBeDownload, func(v volume.Stored) bool {
		return v.Config[app.KeyDownload] == owner || volume.IsPartialOf(partialDownloadOwner(owner), v.Name)
	})
	for _, v := range all {
		// The name of a download ends with that of its restore point, which is also the name of the snapshot on the live volume (Original).
		if at := strings.LastIndex(v.Name, backupPointPrefix); at >= 0 && v.Original() != "" {
			err = errors.Join(err, volumes.DeleteSnapshot(ctx, v.Location, v.Original(), v.Name[at:]))
		}
		err = errors.Join(err, volumes.Discard(ctx, v.Location, v.Name))
	}
	return err
}
