// Package recovery brings backups back: into new volumes, as a restore point, or into a sandbox. It works before and after the apply of a stack,
// an App or an instance. The engine then finds volumes and restore points like any others.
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

// Values of Policy.Restore, besides the ID of a backup.
const (
	Latest = "latest"
	None   = "none"
)

// Policy is the argument backup.
type Policy struct {
	app.Backup
	Project    string // of Backup.To, if the user has written it
	Restore    string
	From       string // whose backups are restored; empty for the own ones
	DrillEvery time.Duration

	AlsoIn       []string // the projects of Backup.AlsoTo, as far as the user has written them
	DrillSees    []string // folders of the server
	AcceptDamage string   // the ID of a backup
	Unpinned     bool     // restored data starts with the present builds
}

// Restores reports whether new volumes get the data of a backup.
func (p Policy) Restores() bool { return p.Restore != "" && p.Restore != None }

// Intent describes the backups, restores and drills of an apply.
type Intent struct {
	Policy
	Before     Policy // in the state
	Drills     bool   // in this apply
	FirstDrill bool   // this apply turns drills on
	LostData   bool   // the node with the data of a stack is gone, although services on other nodes may run
}

// Job is the backup's part in one plan or apply. In an apply, its engine has the locks.
type Job struct {
	sandbox.Sandbox
	Intent

	agents   backup.Agents
	live     restore.Live
	source   *app.Source // nil unless the job is for a cluster that can be backed up
	restored *found      // what RestoreData has restored, now or in an earlier apply; nil for nothing
	damage   string      // lists the files that the downloads could not give whole, until judgeDamage
	warnings app.Warnings
}

// Sentinel errors. The provider uses their texts as titles.
var (
	ErrRestore = errors.New("restore failed")
	ErrDrill   = errors.New("drill failed")
)

func (j *Job) owner() string { return rollout.OwnerOf(j.Wants) }

// owns reports whether a volume is not that of an upstream. A stack has no upstreams, but the replicas of a service have volumes of their own.
func (j *Job) owns(v volume.Identity) bool {
	return j.Wants[0].App.IsService() || v.Holder() == j.owner()
}

// hasHolder reports false for the volume of a replica whose service the configuration no longer has. Job.live lacks such volumes.
func (j *Job) hasHolder(v volume.Identity) bool {
	return v.Holder() == j.owner() || slices.ContainsFunc(j.Wants, func(want plan.Request) bool { return want.App.Name == v.Holder() })
}

func (j *Job) read(ctx context.Context) (err error) {
	kind, err := j.Engine.Types.Get(j.Wants[0].App.Type)
	if err != nil {
		return err
	}
	j.source = plan.SourceOf(kind, j.Wants[0].App)

	j.agents, err = backup.FindAgents(ctx, j.Engine.Points(), j.To)
	if err == nil {
		j.live, err = j.Engine.ReadLive(ctx, j.Wants)
	}
	return err
}

// returnsTo returns the ID of the backup that restore_point asks for; empty for none.
func (j *Job) returnsTo() (id string) {
	for _, want := range j.Wants {
		id = cmp.Or(id, app.BackupID(want.GoesBackTo(want.Prior.App)))
	}
	return id
}

func (j *Job) failure(kind error, doing string, cause error) error {
	if errors.As(cause, new(*rollout.Failure)) || cause == nil {
		return cause
	}
	if errors.Is(cause, inventory.ErrRefused) {
		kind = inventory.ErrRefused
	}
	return &rollout.Failure{Kind: kind, App: j.owner(), Doing: doing, Cause: retry.ExplainCancel(cause), Now: []string{"None of its instances was changed."}}
}

// RestoreData restores what the apply needs. Errors contain a *rollout.Failure.
func (j *Job) RestoreData(ctx context.Context) (app.Warnings, error) {
	if j.To == "" {
		return nil, nil
	}
	err := j.admit(ctx)
	if err != nil {
		return nil, j.failure(err, "prepare its backup", err)
	}
	if id := j.returnsTo(); id != "" {
		err = j.download(ctx, id)
	} else {
		err = j.restore(ctx)
	}
	return j.warnings, j.failure(ErrRestore, "restore its backup", err)
}

// admit repeats the checks of the plan. If the agent of a running group is gone, the refresh warns, and the apply goes on.
func (j *Job) admit(ctx context.Context) error {
	if err := j.read(ctx); err != nil {
		return err
	}
	if hadAgent := j.serves() && j.Before.To == j.To; len(j.agents) == 0 && !hadAgent {
		return inventory.Refusal("this project has no homelabops_backup named %q. Refer to its id in backup.to", j.To).Err
	}
	for _, name := range j.AlsoTo {
		if j.serves() && slices.Contains(j.Before.Destinations(), name) {
			continue
		}
		if agents, err := backup.FindAgents(ctx, j.Engine.Points(), name); err != nil || len(agents) == 0 {
			return cmp.Or(err, refuse("this project has no homelabops_backup named %q. Refer to its id in backup.also_to", name))
		}
	}
	if err := j.checkAgents(ctx); err != nil {
		return err
	}
	problems, err := j.coverage(ctx)
	return errors.Join(err, inventory.Errors(problems))
}

// Restored reports whether RestoreData has given the group its volumes.
func (j *Job) Restored() bool { return j.restored != nil }

// WithBuild returns a request with the build that has written the restored data, if it has the same image. Its tag may have moved since.
func (j *Job) WithBuild(want plan.Request) plan.Request {
	if j.restored != nil {
		j.restored.pin(&want)
	}
	return want
}

// Finish follows an apply that has succeeded.
func (j *Job) Finish(ctx context.Context) app.Warnings {
	if j.To == "" {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.OperationTimeout)
	defer stop()
	err := retry.WhileTemporary(ctx, j.Engine.Clock, func() error {
		return errors.Join(j.tagVolumes(ctx, ""), DeleteDownloads(ctx, j.Engine, j.owner()))
	})
	if err != nil {
		return app.Warnings{{Title: "Cleanup incomplete", Text: "could not record the state of its backup: " + err.Error() + "."}}
	}
	return nil
}

// tagVolumes sets app.KeyRestoring and app.KeyInBackup.
func (j *Job) tagVolumes(ctx context.Context, restoring string) error {
	live, err := j.Engine.ReadLive(ctx, j.Wants)
	for _, v := range live.Volumes {
		tags := map[string]string{app.KeyRestoring: restoring}
		if !j.owns(v.Identity()) {
			tags[app.KeyInBackup] = j.owner()
		}
		err = errors.Join(err, j.Engine.Volumes(nil).Tag(ctx, v, tags))
	}
	return err
}

// mayBeDownload judges a volume by its name. A download is named after the volume that it is for, which may be that of an upstream.
func mayBeDownload(name string) bool {
	return volume.IsPartial(name) || strings.Contains(name, "-"+app.BackupPoint(""))
}

// DeleteDownloads deletes an owner's downloads, also the unfinished ones, and the snapshots that a return has copied from them.
func DeleteDownloads(ctx context.Context, e *rollout.Engine, owner string) error {
	volumes := e.Volumes(nil)
	all, err := volumes.Where(ctx, nil, mayBeDownload, func(v volume.Stored) bool {
		return v.Config[app.KeyDownload] == owner || volume.IsPartialOf(unfinished(owner), v.Name)
	})
	for _, v := range all {
		if at := strings.LastIndex(v.Name, app.BackupPoint("")); at >= 0 && v.Original() != "" {
			err = errors.Join(err, volumes.DeleteSnapshot(ctx, v.Location, v.Original(), v.Name[at:]))
		}
		err = errors.Join(err, volumes.Discard(ctx, v.Location, v.Name))
	}
	return err
}
