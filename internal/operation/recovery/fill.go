package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/replay"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file downloads the volumes of a backup into new Incus volumes. A backup stores each volume as a folder, so the maps of volumes in this file are
// keyed by the name of that folder. A volume.Partial describes a volume that is being filled, and has a temporary name until it is complete.

// partialDownloadOwner returns the volume.Partial.Owner for an owner's unfinished downloads. It differs from the owner's name, so that the cleanup of
// temporary objects keeps these volumes and a later apply can resume the download. DeleteDownloads deletes them.
func partialDownloadOwner(owner string) string { return owner + "/restore" }

var poolIsFull = regexp.MustCompile(`no space left on device|disk quota exceeded`)

// fillVolumes downloads a backup into new volumes, which get their final names only when all of them are complete. After a failure, the next call
// resumes the download.
func (j *Job) fillVolumes(ctx context.Context, opened *openedBackup, volumes map[string]volume.Partial) error {
	for folder, p := range volumes {
		p.Owner = partialDownloadOwner(j.owner())
		p.Source = "backup " + opened.snapshot.ID // a later download from the same source resumes with this volume
		volumes[folder] = p
	}

	err := j.fillThroughAgent(ctx, j.owner(), opened, volumes, func(err error) error { return j.checkDamage(opened, j.collectDamage(err)) })
	switch {
	// A refusal comes from a check before the download, and a replay has changed the files, so there is nothing to resume.
	case err == nil, errors.Is(err, inventory.ErrRefused), errors.Is(err, replay.ErrReplay):
		return err
	case j.isServing() && poolIsFull.MatchString(err.Error()): // free the space, because the running instances need it
		return errors.Join(err, j.Engine.Volumes(nil).DeletePartials(context.WithoutCancel(ctx), partialDownloadOwner(j.owner())))
	}
	return withResumeHint(err)
}

// withResumeHint adds to an error that the next apply resumes the download.
func withResumeHint(err error) error {
	return fmt.Errorf("%w\n\nWhat was downloaded is kept, and the next apply continues with it", err)
}

// fillThroughAgent mounts the volumes in an agent, below a folder with the given name (of the owner or its sandbox), and has the agent fill them.
// checkResult receives the error of the download and returns the error to report. It is called with nil if there is nothing to download.
func (j *Job) fillThroughAgent(ctx context.Context, name string, opened *openedBackup, volumes map[string]volume.Partial, checkResult func(error) error) error {
	all := slices.SortedFunc(maps.Values(volumes), func(a, b volume.Partial) int { return strings.Compare(a.FinalName, b.FinalName) })
	if len(all) == 0 {
		return checkResult(nil)
	}

	// Check the space only if a full pool could harm running instances. The check is an estimate, so it must not block a recovery on an empty server.
	if j.isServing() || j.From != "" { // the group runs, or is a copy (backup.from) of another group
		if err := j.checkSpace(ctx, opened, volumes); err != nil {
			return err
		}
	}

	// Use the agent on the node of the volumes. A volume that is not tied to a node has an empty Node, so the maximum is a real node if there is one.
	node := slices.MaxFunc(all, func(a, b volume.Partial) int { return strings.Compare(a.Node, b.Node) }).Node
	agent, err := j.agents.On(node)
	if err != nil {
		return err
	}
	return j.Engine.Volumes(nil).FillAll(ctx, all, func() error {
		target := path.Join(backup.TargetFolder, name)
		if err := agent.Mount(ctx, target, volumes); err != nil {
			return err
		}
		j.Engine.Instances().Log(ctx, "restore "+opened.String(), app.StepLogFields())
		omitted, err := agent.Fill(ctx, opened.snapshot, target, slices.Sorted(maps.Keys(volumes)))
		j.warnOmittedMetadata(opened, omitted)
		if err := checkResult(err); err != nil {
			return err
		}
		isCopy := opened.snapshot.Owner != j.owner()
		if err := j.replayLog(ctx, opened, agent, target, volumes); err != nil || !isCopy {
			return err
		}
		return j.quietCopies(ctx, all)
	})
}

// warnOmittedMetadata warns about file metadata that the agent could not restore. list is the agent's output, and is empty if nothing was omitted.
func (j *Job) warnOmittedMetadata(opened *openedBackup, list []byte) {
	if len(list) > 0 {
		j.warn("Restored without some metadata", "the agent may not restore this of backup %s. The content of the files is not affected:\n\n%s\n"+
			"If you need it, restore these files with restic, as root on the server.", opened.snapshot.ID, list)
	}
}

// collectDamage records the files of a backup.DamageError in j.damagedFiles and returns nil, so that one apply downloads as much as it can and reports
// all damaged files together. It returns any other error unchanged.
func (j *Job) collectDamage(err error) error {
	var damage backup.DamageError
	if !errors.As(err, &damage) {
		return err
	}
	j.damagedFiles += strings.TrimSpace(string(damage)) + "\n"
	return nil
}

// checkDamage reports and clears the damage that collectDamage has recorded. The damage is an error, or a warning if the user has accepted it with
// backup.accept_damage. If err is not nil, checkDamage returns err instead.
func (j *Job) checkDamage(opened *openedBackup, err error) error {
	files := j.damagedFiles
	j.damagedFiles = ""
	switch {
	case err != nil || files == "":
		return err
	case !strings.HasPrefix(j.AcceptDamage, opened.snapshot.ID): // backup.accept_damage doesn't name this backup
		return fmt.Errorf("%s is damaged in the repository. All its files are whole, except:\n\n%s\n"+
			"Choose another backup, or set backup.accept_damage = %q to start with these files incomplete or missing", opened, files, opened.snapshot.ID)
	}
	j.warnings = append(j.warnings, app.Warningf("Damaged files were accepted", "these files of %s are missing, "+
		"or have zeros in place of their damaged parts:\n\n%s\nLook for them in another backup, and remove backup.accept_damage.", opened, files))
	return nil
}

// checkSpace returns an error if the download, a second copy of the data, could fill up a pool that running instances use.
func (j *Job) checkSpace(ctx context.Context, opened *openedBackup, volumes map[string]volume.Partial) error {
	pools, err := fleet.Pools(ctx, j.Engine.Incus, inventory.Project{Instances: j.live.Instances}.Pools()...)
	if err != nil {
		return err
	}

	needs := map[inventory.Location]uint64{}
	logBytes := opened.logBytes // the write-ahead log goes beside the first volume
	for _, v := range opened.Volumes {
		p, used := volumes[v.Folder]
		if !used {
			continue
		}
		begun, err := j.Engine.Volumes(nil).CanResume(ctx, p)
		if err != nil {
			return err
		}
		if !begun { // a resumed download has already passed this check
			needs[p.Location] += v.Bytes
		}
		needs[p.Location] += logBytes
		logBytes = 0
		if fleet.Find(pools, p.Pool).Driver == "dir" { // in a dir pool, the snapshot for the restore point is another full copy
			needs[p.Location] += v.Bytes
		}
	}
	return inventory.Errors(restore.SpaceProblems(ctx, j.Engine.Incus, needs))
}
