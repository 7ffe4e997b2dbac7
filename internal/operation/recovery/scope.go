package recovery

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file validates the arguments that define the scope of a backup: backup.also_to, backup.folders, backup.drill_sees and backup.exclude.

// mountedSources returns the server paths that the group's arguments mount, and the network shares that its backups cover, sorted.
func (j *Job) mountedSources() []string {
	sources := j.backedUpShares()
	for _, want := range j.Wants {
		for _, device := range want.App.Devices {
			if app.IsHostPath(device) {
				sources = append(sources, path.Clean(device["source"]))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(sources)))
}

// checkScope rejects list entries that would have no effect, such as a folder that the group doesn't mount.
func (j *Job) checkScope(ctx context.Context) error {
	for _, project := range j.AlsoToProjects { // the projects of backup.also_to
		if project != j.Engine.Incus.Project() {
			return validationError("backup.also_to has a backup in project %q. Each project needs its own homelabops_backup", project)
		}
	}

	mounted := j.mountedSources()
	listed := cmp.Or(inventory.Joined(mounted), "none")
	if shares := j.shareNames(); len(shares) > 0 {
		listed += ". Its shares are: " + inventory.Joined(shares)
	}
	for _, folder := range j.Folders {
		overlaps := func(source string) bool { return app.PathIsWithin(source, folder) || app.PathIsWithin(folder, source) }
		if folder != j.SharedFolder && !slices.ContainsFunc(mounted, overlaps) { // the provider itself adds a stack's folder in shared storage
			return validationError("backup.folders has %s, which it doesn't mount. Its paths of the server are: %s", folder, listed)
		}
	}
	for _, folder := range j.DrillSees {
		if !slices.ContainsFunc(mounted, func(source string) bool { return app.PathIsWithin(source, folder) }) {
			return validationError("backup.drill_sees has %s, which is not one of its mounts or above one. Its paths of the server are: %s", folder, listed)
		}
	}
	if len(j.Folders) == 0 {
		return nil
	}

	// Each node of a cluster has its own folders, so backup.folders requires all Apps to be pinned to the same node.
	nodes, err := fleet.Read(ctx, j.Engine.Incus)
	elsewhere := func(want plan.Request) bool { return want.Node == "" || want.Node != j.Wants[0].Node }
	if err == nil && nodes.Mode == fleet.Cluster && slices.ContainsFunc(j.Wants, elsewhere) {
		return validationError("each node of a cluster has its own %s. To use backup.folders, put all its instances on one node, with the argument node",
			j.Folders[0])
	}
	return err
}

// checkRepositories rejects a new entry of backup.folders that is a local backup repository, or lies inside one. A folder that contains a repository
// among other files is allowed, and is backed up without the repository. before is the previous scope.
func (p Policy) checkRepositories(project inventory.Project, before app.Scope) error {
	for _, name := range p.Destinations() {
		agents, err := backup.AgentsIn(project, nil, name) // only their settings are read, so they need no store of restore points
		if err != nil {
			return err
		}
		if len(agents) == 0 || agents[0].Settings.Folder() == "" { // the repository is unknown or remote
			continue
		}

		repository := agents[0].Settings.Folder()
		for _, folder := range p.Folders {
			if app.PathIsWithin(folder, repository) && !slices.Contains(before.Folders, folder) {
				return validationError("backup.folders has %s, which belongs to the repository of %q. Remove it, or choose another repository", folder, name)
			}
		}
	}
	return nil
}

// volumeKeys returns the volume names that backup.exclude can refer to. They include volumes that are no longer mounted but were kept, because those are
// backed up too.
func (j *Job) volumeKeys() []string {
	keys := j.sharedVolumeKeys()
	for _, desired := range j.desiredVolumes() {
		keys = append(keys, desired.key())
	}
	for _, v := range j.live.Volumes {
		if j.ownsVolume(v.Identity()) {
			keys = append(keys, v.Config[app.KeyVolume])
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// externalVolumeKeys returns the names of the volumes and disks that the group mounts, but that the provider doesn't manage.
func (j *Job) externalVolumeKeys(places []backup.Place) (keys []string) {
	for _, p := range places {
		if p.Kind == backup.DiskPlace {
			keys = append(keys, p.Name)
		}
	}
	for _, want := range j.Wants {
		for _, v := range want.App.Volumes {
			if v.Existing != "" {
				keys = append(keys, v.Name)
			}
		}
	}
	return keys
}

// whyIneffective explains why an entry of backup.exclude has no effect, or returns "" if it has one. places are those of the group and its upstreams.
func (j *Job) whyIneffective(entry string, places []backup.Place) string {
	key, _, _ := strings.Cut(entry, "/")
	alone := app.Scope{Exclude: []string{entry}}
	external := j.externalVolumeKeys(places)
	mounted := slices.Concat(j.mountedSources(), j.shareNames(), backup.NamesOf(places), external)

	switch {
	case j.FolderOf(entry) != "", slices.Contains(j.volumeKeys(), key), slices.ContainsFunc(mounted, alone.ExcludesPlace):
		return ""
	case app.IsServerEntry(entry):
		return fmt.Sprintf("backup.exclude has %s, which is none of its mounts, and in none of backup.folders. "+
			"For a path in a volume, begin with the name of that volume", entry)
	case slices.Contains(external, key):
		return fmt.Sprintf("backup.exclude has %q, but no part of that volume can be backed up. Write %q", entry, key)
	}
	known := slices.Compact(slices.Sorted(slices.Values(append(j.volumeKeys(), external...))))
	return fmt.Sprintf("backup.exclude has %q, but it has no volume %q. Its volumes are: %s", entry, key, cmp.Or(inventory.Joined(known), "none"))
}

// exclusionProblems validates backup.exclude. An entry without an effect is an error only if it is new, and not during a restore: an unmounted volume
// that was excluded is in no backup, so it is expected to be missing on a new server.
func (j *Job) exclusionProblems(ctx context.Context) (all []inventory.Problem, err error) {
	if len(j.Exclude) == 0 {
		return nil, nil
	}
	places, err := configuredPlaces(ctx, j.Engine, j.Wants)
	if err != nil {
		return nil, err
	}
	ofUpstreams, err := upstreamPlaces(ctx, j.Engine, j.Wants)
	if err != nil {
		return nil, err
	}

	recovers := j.RequestsRestore() && !j.isServing()
	for _, entry := range j.Exclude {
		switch why := j.whyIneffective(entry, slices.Concat(places, ofUpstreams)); {
		case slices.Contains(j.Folders, entry):
			all = append(all, inventory.Refusal("%s is in both backup.folders and backup.exclude. Remove it from one of them", entry))
		case why == "":
		case recovers || slices.Contains(j.PriorPolicy.Exclude, entry):
			all = append(all, inventory.Warning("Exclusion has no effect",
				"backup.exclude has %q, but it has no such volume or folder. Remove that entry", entry))
		default:
			all = append(all, inventory.Refusal("%s", why))
		}
	}
	return all, nil
}
