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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// unfinished returns the volume.Partial.Owner of the volumes with which a restore continues. The sweeper spares them, and DeleteDownloads ends them.
func unfinished(owner string) string { return owner + "/restore" }

var poolIsFull = regexp.MustCompile(`no space left on device|disk quota exceeded`)

// fill restores folders of a backup into new volumes, which get their names only when all are complete. After a failure, the next call continues.
func (j *Job) fill(ctx context.Context, f *found, volumes map[string]volume.Partial) error {
	for folder, p := range volumes {
		p.Owner, p.Source = unfinished(j.owner()), "backup "+f.snapshot.ID
		volumes[folder] = p
	}
	err := j.fillFor(ctx, j.owner(), f, volumes, func(err error) error { return j.judgeDamage(f, j.noteDamage(err)) })
	switch {
	case err == nil, errors.Is(err, inventory.ErrRefused):
		return err
	case j.serves() && poolIsFull.MatchString(err.Error()): // its instances need the space
		return errors.Join(err, j.Engine.Volumes(nil).DeletePartials(context.WithoutCancel(ctx), unfinished(j.owner())))
	}
	return continues(err)
}

func continues(err error) error {
	return fmt.Errorf("%w\n\nWhat was downloaded is kept, and the next apply continues with it", err)
}

// fillFor mounts the volumes below the name of an owner or a sandbox. judge gets the outcome of the download, also if there is nothing to download.
func (j *Job) fillFor(ctx context.Context, name string, f *found, volumes map[string]volume.Partial, judge func(error) error) error {
	all := slices.SortedFunc(maps.Values(volumes), func(a, b volume.Partial) int { return strings.Compare(a.Final, b.Final) })
	if len(all) == 0 {
		return judge(nil)
	}
	if j.serves() || j.From != "" { // an estimate must not block the recovery of an empty server
		if err := j.checkSpace(ctx, f, volumes); err != nil {
			return err
		}
	}
	agent, err := j.agents.On(slices.MaxFunc(all, func(a, b volume.Partial) int { return strings.Compare(a.Node, b.Node) }).Node)
	if err != nil {
		return err
	}
	return j.Engine.Volumes(nil).FillAll(ctx, all, func() error {
		target := path.Join(backup.TargetFolder, name)
		if err := agent.Mount(ctx, target, volumes); err != nil {
			return err
		}
		j.Engine.Instances().Log(ctx, "restore "+f.String(), app.IsStep())
		omitted, err := agent.Run(ctx, append([]string{"fill", f.snapshot.ID, f.snapshot.Owner, target}, slices.Sorted(maps.Keys(volumes))...)...)
		j.noteOmitted(f, omitted)
		return judge(err)
	})
}

// noteOmitted warns of the metadata that a download lists.
func (j *Job) noteOmitted(f *found, list []byte) {
	if len(list) > 0 {
		j.warn("Restored without some metadata", "the agent may not restore this of backup %s. The content of the files is not affected:\n\n%s\n"+
			"If you need it, restore these files with restic, as root on the server.", f.snapshot.ID, list)
	}
}

// noteDamage returns any other error, so that one apply downloads all that it can, and names all damage.
func (j *Job) noteDamage(err error) error {
	var damage backup.DamageError
	if !errors.As(err, &damage) {
		return err
	}
	j.damage += strings.TrimSpace(string(damage)) + "\n"
	return nil
}

// judgeDamage returns err, or else an error for the noted damage unless the user has accepted it.
func (j *Job) judgeDamage(f *found, err error) error {
	files := j.damage
	j.damage = ""
	switch {
	case err != nil || files == "":
		return err
	case !strings.HasPrefix(j.AcceptDamage, f.snapshot.ID):
		return fmt.Errorf("%s is damaged in the repository. All its files are whole, except:\n\n%s\n"+
			"Choose another backup, or set backup.accept_damage = %q to start with these files incomplete or missing", f, files, f.snapshot.ID)
	}
	j.warnings = append(j.warnings, app.Warningf("Damaged files were accepted", "these files of %s are missing, "+
		"or have zeros in place of their damaged parts:\n\n%s\nLook for them in another backup, and remove backup.accept_damage.", f, files))
	return nil
}

// checkSpace keeps a second copy from filling the pool of running instances.
func (j *Job) checkSpace(ctx context.Context, f *found, volumes map[string]volume.Partial) error {
	pools, err := fleet.Pools(ctx, j.Engine.Incus, inventory.Project{Instances: j.live.Instances}.Pools()...)
	if err != nil {
		return err
	}
	needs := map[inventory.Location]uint64{}
	for _, v := range f.Volumes {
		p, used := volumes[v.Folder]
		if !used {
			continue
		}
		begun, err := j.Engine.Volumes(nil).Begun(ctx, p)
		if err != nil {
			return err
		}
		if !begun { // otherwise it has passed this check
			needs[p.Location] += v.Bytes
		}
		if fleet.Find(pools, p.Pool).Driver == "dir" { // its restore point is another copy
			needs[p.Location] += v.Bytes
		}
	}
	return inventory.Errors(restore.SpaceProblems(ctx, j.Engine.Incus, needs))
}
