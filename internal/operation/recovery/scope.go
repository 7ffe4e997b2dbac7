package recovery

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// mounted returns the paths of the server that the group mounts, and the shares of its backup.
func (j *Job) mounted() []string {
	sources := j.savedShares()
	for _, want := range j.Wants {
		for _, device := range want.App.Devices {
			if app.IsHostPath(device) {
				sources = append(sources, path.Clean(device["source"]))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(sources)))
}

// checkScope refuses an entry of a list that would have no effect.
func (j *Job) checkScope(ctx context.Context) error {
	for _, project := range j.AlsoIn {
		if project != j.Engine.Incus.Project() {
			return refuse("backup.also_to has a backup in project %q. Each project needs its own homelabops_backup", project)
		}
	}
	mounted := j.mounted()
	listed := cmp.Or(inventory.Joined(mounted), "none")
	if shares := j.shareNames(); len(shares) > 0 {
		listed += ". Its shares are: " + inventory.Joined(shares)
	}
	for _, folder := range j.Folders {
		overlaps := func(source string) bool { return app.Within(source, folder) || app.Within(folder, source) }
		if folder != j.Shared && !slices.ContainsFunc(mounted, overlaps) {
			return refuse("backup.folders has %s, which it doesn't mount. Its paths of the server are: %s", folder, listed)
		}
	}
	for _, folder := range j.DrillSees {
		if !slices.ContainsFunc(mounted, func(source string) bool { return app.Within(source, folder) }) {
			return refuse("backup.drill_sees has %s, which is not one of its mounts or above one. Its paths of the server are: %s", folder, listed)
		}
	}
	if err := j.checkExclude(); err != nil || len(j.Folders) == 0 {
		return err
	}
	nodes, err := fleet.Read(ctx, j.Engine.Incus)
	elsewhere := func(want plan.Request) bool { return want.Node == "" || want.Node != j.Wants[0].Node }
	if err == nil && nodes.Mode == fleet.Cluster && slices.ContainsFunc(j.Wants, elsewhere) {
		return refuse("each node of a cluster has its own %s. To use backup.folders, put all its instances on one node, with the argument node", j.Folders[0])
	}
	return err
}

// checkRepositories refuses a new folder that has nothing but a repository. A folder that also has other files is backed up without it.
func (p Policy) checkRepositories(project inventory.Project, before app.Scope) error {
	for _, name := range p.Destinations() {
		agents, err := backup.AgentsIn(project, nil, name)
		if err != nil {
			return err
		}
		if len(agents) == 0 || agents[0].Settings.Folder() == "" {
			continue
		}
		repository := agents[0].Settings.Folder()
		for _, folder := range p.Folders {
			if app.Within(folder, repository) && !slices.Contains(before.Folders, folder) {
				return refuse("backup.folders has %s, which belongs to the repository of %q. Remove it, or choose another repository", folder, name)
			}
		}
	}
	return nil
}

// volumeKeys returns what backup.exclude can name. A backup also has the volumes that were kept after their last use.
func (j *Job) volumeKeys() []string {
	keys := j.sharedKeys()
	for _, w := range j.wanted() {
		keys = append(keys, w.key())
	}
	for _, v := range j.live.Volumes {
		if j.owns(v.Identity()) {
			keys = append(keys, v.Config[app.KeyVolume])
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// lacksVolume reports whether an entry of backup.exclude begins with a volume that doesn't exist.
func (j *Job) lacksVolume(entry string) bool {
	key, _, _ := strings.Cut(entry, "/")
	return key != "" && j.FolderOf(entry) == "" && !slices.Contains(j.volumeKeys(), key)
}

func (j *Job) checkExclude() error {
	recovers := j.Restores() && !j.serves() // no backup brings back a kept volume that was excluded
	for _, entry := range j.Exclude {
		key, _, _ := strings.Cut(entry, "/")
		isNew := !recovers && !slices.Contains(j.Before.Exclude, entry)
		switch {
		case slices.Contains(j.Folders, entry):
			return refuse("%s is in both backup.folders and backup.exclude. Remove it from both", entry)
		case key == "" && j.FolderOf(entry) == "":
			return refuse("backup.exclude has %s, which is in none of backup.folders. For a path in a volume, begin with the name of that volume", entry)
		case isNew && j.lacksVolume(entry):
			return refuse("backup.exclude has %q, but it has no volume %q. Its volumes are: %s", entry, key, cmp.Or(inventory.Joined(j.volumeKeys()), "none"))
		}
	}
	return nil
}

// staleExclusions returns a notice for each entry that checkExclude has let pass without its volume.
func (j *Job) staleExclusions() (all []inventory.Problem) {
	for _, entry := range j.Exclude {
		if j.lacksVolume(entry) {
			all = append(all, inventory.Warning("Exclusion has no effect", "backup.exclude has %q, but it has no such volume. Remove that entry", entry))
		}
	}
	return all
}
