package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

const notCovered = "Not in the backup"

// Check returns what would keep the group from being backed up, and says what the apply will restore. It changes nothing.
func (j *Job) Check(ctx context.Context) ([]inventory.Problem, error) {
	if j.To == "" {
		return nil, nil
	}
	if err := j.read(ctx); err != nil {
		return nil, err
	}
	all, err := j.coverage(ctx)
	if err == nil && (j.Drills || j.FirstDrill) {
		var more []inventory.Problem
		more, err = j.drillSandbox("").Check(ctx)
		all = append(all, more...)
	}
	if j.Drills {
		all = append(all, inventory.Warning("Drill is due", "at its end, this apply restores the latest backup into a sandbox, "+
			"and runs the health checks there"))
	}
	return slices.Concat(all, j.foresee(ctx), j.archiveNotices()), err
}

// foresee asks the repository. Trouble with that is no reason to fail, because the same apply may create or change the homelabops_backup.
func (j *Job) foresee(ctx context.Context) []inventory.Problem {
	s := j.situation()
	all, err := j.foreseeRestore(ctx, s)
	if errors.Is(err, errMisfit) {
		return []inventory.Problem{{Err: err}}
	}
	if err != nil {
		return []inventory.Problem{{WarningTitle: "Update will fail", Err: err}}
	}
	if j.Restores() && !s.serves && len(j.Folders) > 0 {
		all = append(all, inventory.Warning("Folders will be restored", "the apply can restore the files that are missing in %s, and overwrites none. "+
			"Mount their disks first", inventory.Joined(j.Folders)))
	}
	return append(all, s.withoutEffect(j.Before)...)
}

func (j *Job) foreseeRestore(ctx context.Context, s situation) ([]inventory.Problem, error) {
	id := j.returnsTo()
	switch _, absent := j.agents.On(""); {
	case j.Restore == None && !s.serves && len(s.missing) > 0:
		return []inventory.Problem{s.startsEmpty()}, nil
	case absent != nil && id != "":
		return []inventory.Problem{unchosen(id)}, nil
	case absent != nil && j.Restores() && s.obstacle() == "":
		return []inventory.Problem{unchosen(j.Restore)}, nil
	case absent != nil:
		return nil, nil
	case id != "":
		f, err := j.target(ctx, id)
		if err != nil {
			return nil, err
		}
		folders := ""
		if len(f.Folders) > 0 {
			folders = ". The folders of the server stay as they are"
		}
		return []inventory.Problem{inventory.Warning("Data will be restored", "the data returns to %s%s. The download comes before the downtime. "+
			"The present data first becomes a restore point, so that you can undo this%s", f, f.without(), folders+j.adoptedAfter(f))}, nil
	}
	f, err := j.decide(ctx, s)
	if f == nil || err != nil {
		return nil, err
	}
	all := s.notices(f, inPlan)
	if j.LostData {
		age := strings.TrimSpace(humanize.RelTime(f.Time, j.Engine.Clock.Now(), "", ""))
		all[0].Err = fmt.Errorf("%w. The backup's age is %s, and it lacks all that was written since", all[0].Err, strings.Replace(age, "now", "0 seconds", 1))
	}
	return all, nil
}

// coverage returns what no backup can have.
func (j *Job) coverage(ctx context.Context) ([]inventory.Problem, error) {
	first := j.Wants[0]
	kind, err := j.Engine.Types.Get(first.App.Type)
	if err != nil {
		return nil, err
	}
	project, err := inventory.ReadProject(ctx, j.Engine.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	namesake := j.checkNamesakes(project, j.owner(), first.App.Owner)
	refusal := cmp.Or(j.checkArchive(), namesake)
	if class, _ := plan.ClassOf(kind, first.App); class.Rolls() {
		refusal = cmp.Or(j.checkCluster(), refusal)
	}
	switch {
	case j.Project != "" && j.Project != j.Engine.Incus.Project():
		return []inventory.Problem{inventory.Refusal("backup %q is in project %q. Each project needs its own homelabops_backup", j.To, j.Project)}, nil
	case refusal != nil:
		return []inventory.Problem{{Err: refusal}}, nil
	}
	if err := cmp.Or(j.checkScope(ctx), j.checkRepositories(project, j.Before.Scope)); errors.Is(err, inventory.ErrRefused) {
		return []inventory.Problem{{Err: err}}, nil
	} else if err != nil {
		return nil, err
	}
	all, err := j.poolProblems(ctx, project)
	return slices.Concat(all, j.uncovered(project), j.staleExclusions()), err
}

// checkNamesakes refuses a name under which another resource has its backups. stack is empty for an App or an instance.
func (p Policy) checkNamesakes(project inventory.Project, owner, stack string) error {
	namesakes := project.Where(func(raw incus.Instance) bool {
		shared := slices.ContainsFunc(app.BackupOf(raw.Config).Destinations(), func(name string) bool { return slices.Contains(p.Destinations(), name) })
		return shared && cmp.Or(app.OwnerOf(raw.Config), raw.Config[app.KeyApp]) == owner && app.OwnerOf(raw.Config) != stack
	})
	if len(namesakes) == 0 {
		return nil
	}
	return refuse("%s belongs to another resource that has its backups under the same name. Use another name or another homelabops_backup",
		namesakes[0].Name)
}

func (j *Job) poolProblems(ctx context.Context, project inventory.Project) ([]inventory.Problem, error) {
	like, _ := j.Engine.HostLike(ctx, j.Wants) // the engine reports what is missing
	var used []string
	for _, v := range j.live.Volumes {
		if !j.owns(v.Identity()) || !j.Excludes(v.Config[app.KeyVolume]) {
			used = append(used, v.Pool)
		}
	}
	for _, w := range j.situation().missing {
		used = append(used, cmp.Or(w.pool, like.Root()["pool"]))
	}
	pools, err := fleet.Pools(ctx, j.Engine.Incus, append(project.Pools(), used...)...)
	for _, name := range used {
		if refusal := j.checkPool(fleet.Find(pools, name)); refusal != nil {
			return refusal, nil
		}
	}
	return nil, err
}

// checkPool refuses a pool whose volumes can't be saved at one moment.
func (j *Job) checkPool(pool fleet.Pool) []inventory.Problem {
	first := j.Wants[0]
	willSpread := first.Node == "" && len(first.ReplicaList()) > 1 && len(first.App.Volumes) > 0
	spread := len(j.live.Nodes()) > 1 || willSpread

	switch {
	case j.source != nil && pool.Driver == "dir":
		return []inventory.Problem{inventory.Refusal("pool %q has the driver dir, which can't take a snapshot of a running member at one moment. "+
			"Put the volume of a cluster into a pool with btrfs, ZFS or LVM", pool.Name)}
	case j.source != nil: // a backup needs only the volume of one member
	case pool.Driver == "dir" && j.MaxPause == 0:
		return []inventory.Problem{inventory.Refusal("pool %q has the driver dir, so each backup freezes the instances while it copies all their data. "+
			"To accept that, set backup.max_pause, such as \"10m\". On btrfs, ZFS and LVM, the pause takes seconds", pool.Name)}
	case pool.Reach == fleet.Local && spread:
		return []inventory.Problem{inventory.Refusal("its volumes in pool %q are on several nodes, but a backup needs them on one. "+
			"Use one replica on the node of its upstreams, or a shared pool", pool.Name)}
	}
	return nil
}

// uncovered names the data outside the managed volumes.
func (j *Job) uncovered(project inventory.Project) []inventory.Problem {
	var outside []string
	for _, want := range j.Wants {
		devices := maps.Clone(want.App.Devices)
		maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
			return app.IsHostPath(device) && j.FolderOf(device["source"]) != ""
		})
		outside = append(outside, app.DataDisks(devices)...)
		for _, device := range devices {
			if _, isData := app.ServerData(device); isData && app.IsTrue(device["readonly"]) {
				outside = append(outside, "folder "+device["source"]+" of the host")
			}
		}
		for _, share := range want.App.Container.Options.Shares {
			if !j.HasShare(share.String()) || j.FolderOf(share.String()) == "" {
				outside = append(outside, "the share "+share.String())
			}
		}
		for _, v := range want.App.Volumes {
			if v.Existing != "" {
				outside = append(outside, "volume "+v.Existing)
			}
		}
	}
	for _, raw := range (inventory.Project{Instances: j.live.Instances}).OfApp(j.Wants[0].App.Owned()...) {
		outside = append(outside, slices.DeleteFunc(app.DataDisks(raw.Devices), func(disk string) bool {
			return slices.ContainsFunc(j.live.Volumes, func(v volume.Stored) bool { return disk == "volume "+v.Name })
		})...)
	}
	for _, raw := range project.OfApp(j.Wants[0].App.Named()...) {
		a, name := j.Wants[0].App, raw.Config[app.KeyApp]
		mayRestore := a.Owner == "" && j.source == nil // a new cluster needs nothing of its upstreams' data
		if mayRestore && !a.Restore[name] && app.HasDataDisk(raw.Devices) && app.BackupOf(raw.Config).To == "" {
			outside = append(outside, fmt.Sprintf("the data of upstream App %q (set restore = true)", name))
		}
	}
	switch {
	case len(outside) > 0:
		return []inventory.Problem{inventory.Warning(notCovered, "a backup has only backup.folders, and the volumes that the provider creates. It lacks %s",
			strings.Join(slices.Compact(slices.Sorted(slices.Values(outside))), ", ")).As(app.Once)}
	case len(j.wanted())+len(j.Wants[0].App.Owned())+len(j.Folders) == 0:
		note := inventory.Warning(notCovered, "it has no volumes, so its backups have no data. Root disks are not backed up")
		return []inventory.Problem{note.As(app.Once)}
	}
	return nil
}
