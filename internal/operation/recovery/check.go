package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file contains the checks for a Terraform plan: whether the group can be backed up, which data its backups would miss, and which backup the apply
// will restore.
//
// A "cluster" here is an App whose instances replicate each other's data. j.clusterSource is set only for such an App.

// notCoveredTitle is the title of warnings about data that backups don't include.
const notCoveredTitle = "Not in the backup"

// Check returns the errors that would keep the group from being backed up, and warnings that describe what the apply will restore. It changes nothing.
func (j *Job) Check(ctx context.Context) ([]inventory.Problem, error) {
	if j.To == "" { // the group has no backups
		return nil, nil
	}
	if err := j.read(ctx); err != nil {
		return nil, err
	}

	all, err := j.coverageProblems(ctx)
	if err == nil && (j.RunsDrill || j.EnablesDrills) {
		var more []inventory.Problem
		const noPool = "" // a check creates no volume
		more, err = j.drillSandbox(noPool).Check(ctx)
		all = append(all, more...)
	}
	if j.RunsDrill {
		all = append(all, inventory.Warning("Drill is due", "at its end, this apply restores the latest backup into a sandbox, "+
			"and runs the health checks there"))
	}
	return slices.Concat(all, j.previewRestore(ctx), j.archiveWarnings()), err
}

// previewRestore describes what the apply will restore. Except for an incompatible database and a moment without data, errors become warnings, because the
// same apply may still create or fix the homelabops_backup through which the repository is read.
func (j *Job) previewRestore(ctx context.Context) []inventory.Problem {
	s := j.groupState()
	all, err := j.previewVolumeRestore(ctx, s)
	if lacksMoment := errors.Is(err, backup.ErrNoMoment); lacksMoment || errors.Is(err, errIncompatibleDatabase) {
		return []inventory.Problem{{Err: err, OfReturn: lacksMoment}}
	}
	if err != nil {
		return []inventory.Problem{{WarningTitle: "Update will fail", Err: err}}
	}

	if j.RequestsRestore() && !s.isServing && len(j.Folders) > 0 {
		all = append(all, inventory.Warning("Folders will be restored", "the apply can restore the files that are missing in %s, and overwrites none. "+
			"Mount their disks first", inventory.Joined(j.Folders)))
	}
	return append(all, s.noEffectWarnings(j.PriorPolicy)...)
}

// previewVolumeRestore describes from which backup the volumes will be restored, for restore_point or for backup.restore.
func (j *Job) previewVolumeRestore(ctx context.Context, s groupState) ([]inventory.Problem, error) {
	id := j.restorePointBackupID()
	switch _, agentErr := j.agents.On(anyNode); { // without a running agent, the repository can't be read
	case j.Restore == None && !s.isServing && len(s.missingVolumes) > 0: // the user has asked to start without data
		return []inventory.Problem{s.emptyStartWarning()}, nil
	case agentErr != nil && id != "": // restore_point names a backup, which only the apply can look up
		return []inventory.Problem{deferredLookupWarning(id)}, nil
	case agentErr != nil && j.RequestsRestore() && s.reasonNotToRestore() == "": // the same for backup.restore
		return []inventory.Problem{deferredLookupWarning(j.Restore)}, nil
	case agentErr != nil: // no restore is requested, or none is possible
		return nil, nil
	case id != "": // restore_point names a backup
		opened, err := j.openReturnTarget(ctx, id)
		if err != nil {
			return nil, err
		}
		folders := ""
		if len(opened.Folders) > 0 {
			folders = ". The folders of the server stay as they are"
		}
		return []inventory.Problem{inventory.Warning(app.WillRestoreTitle, "the data returns to %s%s. The download comes before the downtime. "+
			"The present data first becomes a restore point, so that you can undo this%s",
			opened, opened.exclusionsClause(), folders+j.describeAdoptedSince(opened))}, nil
	}

	opened, err := j.selectBackup(ctx, s)
	if opened == nil || err != nil {
		return nil, err
	}
	all := s.restoreWarnings(opened, planTitles)
	if j.HasLostDataNode { // the node with the data is lost, so add the backup's age to the first warning, which names the backup
		age := strings.TrimSpace(humanize.RelTime(opened.dataTime(), j.Engine.Clock.Now(), "", "")) // without a suffix such as "ago"
		all[0].Err = fmt.Errorf("%w. The backup's age is %s, and it lacks all that was written since", all[0].Err, strings.Replace(age, "now", "0 seconds", 1))
	}
	return all, nil
}

// coverageProblems returns errors if the group can't be backed up as configured, and warnings about data that its backups would miss.
func (j *Job) coverageProblems(ctx context.Context) ([]inventory.Problem, error) {
	first := j.Wants[0]
	kind, err := j.Engine.Types.Get(first.App.Type)
	if err != nil {
		return nil, err
	}
	project, err := inventory.ReadProject(ctx, j.Engine.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	nameConflict := j.checkNameConflict(project, j.owner(), first.App.Owner)
	// checkArchive rejects a copy of a database that would write to the original's log archive.
	rejection := cmp.Or(j.checkArchive(), nameConflict)
	if class, _ := plan.ClassOf(kind, first.App); class.AllowsRolling() { // the App's instances form a cluster
		rejection = cmp.Or(j.checkCluster(), rejection)
	}
	switch {
	case j.Project != "" && j.Project != j.Engine.Incus.Project():
		return []inventory.Problem{inventory.Refusal("backup %q is in project %q. Each project needs its own homelabops_backup", j.To, j.Project)}, nil
	case rejection != nil:
		return []inventory.Problem{{Err: rejection}}, nil
	}

	if err := cmp.Or(j.checkScope(ctx), j.checkRepositories(project, j.PriorPolicy.Scope)); errors.Is(err, inventory.ErrRefused) {
		return []inventory.Problem{{Err: err}}, nil
	} else if err != nil {
		return nil, err
	}

	exclusions, err := j.exclusionProblems(ctx)
	if err != nil {
		return nil, err
	}
	all, err := j.poolProblems(ctx, project)
	return slices.Concat(exclusions, all, j.uncoveredDataWarnings(project)), err
}

// checkNameConflict returns an error if another resource stores its backups under the same owner name in the same homelabops_backup. That can happen
// because a stack and an App may have the same name. stack is the name of the stack, or "" for an App or an instance.
func (p Policy) checkNameConflict(project inventory.Project, owner, stack string) error {
	conflicts := project.Where(func(raw incus.Instance) bool {
		sharesDestination := slices.ContainsFunc(app.BackupOf(raw.Config).Destinations(), func(name string) bool {
			return slices.Contains(p.Destinations(), name)
		})
		itsStack := app.StackOf(raw.Config)
		return sharesDestination && cmp.Or(itsStack, raw.Config[app.KeyApp]) == owner && itsStack != stack
	})
	if len(conflicts) == 0 {
		return nil
	}
	return validationError("%s belongs to another resource that has its backups under the same name. Use another name or another homelabops_backup",
		conflicts[0].Name)
}

// poolProblems runs checkPool on each storage pool that holds a volume of the backup, or will hold one.
func (j *Job) poolProblems(ctx context.Context, project inventory.Project) ([]inventory.Problem, error) {
	host, _ := j.Engine.ToolboxHostFor(ctx, j.Wants) // the rollout reports this error
	var used []string
	for _, v := range j.live.Volumes {
		if !j.ownsVolume(v.Identity()) || !j.Excludes(v.Config[app.KeyVolume]) { // exclusions apply only to the group's own volumes, not an upstream's
			used = append(used, v.Pool)
		}
	}
	for _, desired := range j.groupState().missingVolumes {
		used = append(used, cmp.Or(desired.pool, host.Root()["pool"]))
	}

	pools, err := fleet.Pools(ctx, j.Engine.Incus, append(project.Pools(), used...)...)
	for _, name := range used {
		if problems := j.checkPool(fleet.Find(pools, name)); problems != nil {
			return problems, nil
		}
	}
	return nil, err
}

// checkPool rejects a pool in which the group's volumes can't be snapshotted at a single point in time.
func (j *Job) checkPool(pool fleet.Pool) []inventory.Problem {
	first := j.Wants[0]
	willSpread := first.Node == "" && len(first.ReplicaList()) > 1 && len(first.App.Volumes) > 0 // replicas with volumes, not pinned to a node
	spread := len(j.live.Nodes()) > 1 || willSpread

	switch {
	case j.clusterSource != nil && pool.Driver == "dir":
		return []inventory.Problem{inventory.Refusal("pool %q has the driver dir, which can't take a snapshot of a running member at one moment. "+
			"Put the volume of a cluster into a pool with btrfs, ZFS or LVM", pool.Name)}
	case j.clusterSource != nil: // the backup of a cluster needs only one member's volume, so the cases below don't apply
	case pool.Driver == "dir" && j.MaxPause == 0:
		return []inventory.Problem{inventory.Refusal("pool %q has the driver dir, so each backup freezes the instances while it copies all their data. "+
			"To accept that, set backup.max_pause, such as \"10m\". On btrfs, ZFS and LVM, the pause takes seconds", pool.Name)}
	case pool.Reach == fleet.Local && spread:
		return []inventory.Problem{inventory.Refusal("its volumes in pool %q are on several nodes, but a backup needs them on one. "+
			"Use one replica on the node of its upstreams, or a shared pool", pool.Name)}
	}
	return nil
}

// uncoveredDataWarnings warns about an upstream whose data is in no backup, and about a backup without any data. The places to which the group itself
// can write are the subject of undecided.go.
func (j *Job) uncoveredDataWarnings(project inventory.Project) []inventory.Problem {
	a := j.Wants[0].App
	// The advice doesn't fit a stack's service (a.Owner is set), or a cluster, whose restore doesn't need the data of upstreams.
	mayRestore := a.Owner == "" && j.clusterSource == nil

	var upstreams []string
	for _, raw := range project.OfApp(a.Named()...) {
		name := raw.Config[app.KeyApp]
		if mayRestore && !a.Restore[name] && app.HasDataDisk(raw.Devices) && app.BackupOf(raw.Config).To == "" {
			upstreams = append(upstreams, fmt.Sprintf("the data of upstream App %q (set restore = true)", name))
		}
	}

	switch {
	case len(upstreams) > 0:
		lacking := strings.Join(slices.Compact(slices.Sorted(slices.Values(upstreams))), ", ")
		return []inventory.Problem{inventory.Warning(notCoveredTitle, "its backups lack %s", lacking).As(app.ShownOnce)}
	case len(j.desiredVolumes())+len(a.Owned())+len(j.Folders) == 0:
		note := inventory.Warning(notCoveredTitle, "it has no volumes, so its backups have no data. Root disks are not backed up")
		return []inventory.Problem{note.As(app.ShownOnce)}
	}
	return nil
}
