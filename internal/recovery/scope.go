package recovery

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// mounted returns the paths of the server that the group mounts.
func (j *Job) mounted() (sources []string) {
	for _, want := range j.Wants {
		for _, device := range want.App.Devices {
			if app.OfItsHost(device) {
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
	for _, folder := range j.Folders {
		if !slices.ContainsFunc(mounted, func(source string) bool { return app.Within(source, folder) || app.Within(folder, source) }) {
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

func (j *Job) checkExclude() error {
	var keys []string
	for _, w := range j.wanted() {
		keys = append(keys, w.key())
	}
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	for _, entry := range j.Exclude {
		key, _, _ := strings.Cut(entry, "/")
		switch {
		case slices.Contains(j.Folders, entry):
			return refuse("%s is in both backup.folders and backup.exclude. Remove it from both", entry)
		case key == "" && j.FolderOf(entry) == "":
			return refuse("backup.exclude has %s, which is in none of backup.folders. For a path in a volume, begin with the name of that volume", entry)
		case key != "" && !slices.Contains(keys, key):
			return refuse("backup.exclude has %q, but it has no volume %q. Its volumes are: %s", entry, key, cmp.Or(inventory.Joined(keys), "none"))
		}
	}
	return nil
}
