package preflight

import (
	"context"
	"fmt"
	"io/fs"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// An update deletes the root disk of the old instance. This file refuses the update if that disk may have the user's data: anywhere (see
// plan.DesiredState.WhyDataMayBeAnywhere), or in a folder that its image declares as a VOLUME. A stack has a volume for each such folder.

// rootDiskProblems returns a refusal for the data that the task would delete. image is nil if the new image's configuration is unknown.
func (c PlannedChange) rootDiskProblems(ctx context.Context, t plan.Task, image *app.ImageConfig) (all []inventory.Problem) {
	old := t.Current
	isOnServer := c.Seen.Replicas[t.Replica.Key] != nil && c.Seen.Replicas[t.Replica.Key].Active != nil
	if t.Action != plan.Replace || !isOnServer || c.Want.App.IsService() {
		return nil
	}
	switch why, isGivenUp := c.Want.WhyDataMayBeAnywhere(old), c.Want.Rollout.Accepted.Discards("/"); {
	case isGivenUp && why != "":
		return c.uncopiedFolderProblems(ctx, t)
	case isGivenUp:
		return nil
	case why != "":
		return []inventory.Problem{inventory.Refusal("%s %s, and this change would replace it and delete its root disk. "+
			"Undo the change, or give up all files outside its volumes with:\n\n  rollout = { discard = [\"/\"] }\n\n"+
			"To keep a folder, add a volume for it in the same change", old.Name, why)}
	}

	for _, folder := range c.Want.DataFolders(old, image) {
		if !volume.IsOnRootDisk(old, folder) || c.mayDelete(folder) || c.movesToVolume(ctx, t, folder) {
			continue
		}
		switch written, err := c.writtenFile(ctx, t, folder); {
		case err != nil:
			all = append(all, inventory.Refusal("could not check whether %s has data in %s, which this update would delete: %s. "+
				"If it has none, set rollout = { discard = [%[2]q] }", old.Name, folder, err))
		case written != "":
			all = append(all, inventory.Refusal("%[1]s has data in %[2]s, such as %[3]s, which is on no volume, so this update would delete it. "+
				"To move it to a new volume, add:\n\n  volumes = { %[4]s = { path = %[2]q } }\n\n"+
				"If the data is temporary, or you have copied it elsewhere, set:\n\n  rollout = { discard = [%[2]q] }",
				old.Name, folder, written, c.unusedVolumeKey()))
		}
	}
	return all
}

// uncopiedFolderProblems returns a refusal for each folder with files that gets a volume which can't take them over. Someone who adds a volume, and
// gives up the rest of the root disk, counts on keeping that folder.
func (c PlannedChange) uncopiedFolderProblems(ctx context.Context, t plan.Task) (all []inventory.Problem) {
	for _, v := range c.Want.App.Volumes {
		if !volume.IsOnRootDisk(t.Current, v.Path) || c.mayDelete(v.Path) || c.movesToVolume(ctx, t, v.Path) {
			continue
		}

		found, err := c.Incus.UseTarget(anyNode).SearchFolder(ctx, incus.FileTree{Instance: t.Current.Name}, v.Path, func(e incus.Entry) bool {
			return !e.IsDir() && volume.IsOnRootDisk(t.Current, e.Path)
		})
		finding := fmt.Sprintf("%s has files in %s, such as %s", t.Current.Name, v.Path, found)
		if err != nil {
			finding = fmt.Sprintf("%s may have files in %s, which could not be searched (%s)", t.Current.Name, v.Path, err)
		}
		if found != "" || err != nil {
			all = append(all, inventory.Refusal("%s. Volume %q can't take them over, because that needs a container, Incus 6.13 or later, and a new, "+
				"unshared volume. Copy them elsewhere, and put them into the volume after the update. To let the update delete them, set:\n\n"+
				"  rollout = { discard = [\"/\", %q] }", finding, v.Name, v.Path))
		}
	}
	return all
}

// mayDelete reports whether the user has given up the contents of a folder, or the App's type doesn't need them.
func (c PlannedChange) mayDelete(folder string) bool {
	isWithin := func(at string) bool { return app.PathIsWithin(folder, at) }
	cluster, isCluster := c.Kind.(renderer.Clustered)
	return c.Want.Rollout.Accepted.Discards(folder) || slices.Contains(c.Kind.Type().UnusedVolumes, folder) ||
		slices.ContainsFunc(c.Want.App.Tmpfs, func(m renderer.Tmpfs) bool { return isWithin(m.Path) }) ||
		(isCluster && slices.ContainsFunc(cluster.ReplicatedFolders(c.Want.App), isWithin))
}

// movesToVolume reports whether the update copies a folder of the old instance into a new volume; see volume.Set.TakeOverFolders.
func (c PlannedChange) movesToVolume(ctx context.Context, t plan.Task, folder string) bool {
	if t.Current.VM || !c.Site.Server.HasExtension("custom_volume_sftp") {
		return false
	}
	mounted, _ := c.Want.App.VolumeAt(folder)
	for _, v := range c.Volumes.OfTask(c.Seen, t, t.Current.Node).Stored() {
		if v.Want.Name == mounted.Name && !mounted.Shared && mounted.Existing == "" && t.Steps.Has(plan.SuspendOld) {
			content, err := c.contentOfVolume(ctx, incus.FileTree{Pool: v.Pool, Volume: v.Name, Member: v.Node}, "/")
			return err == nil && (content == dataloss.Empty || t.Current.Suspended) // an interrupted apply may have filled the volume
		}
	}
	return false
}

// writtenFile returns the path of a file in a folder of the old instance that is neither from its image nor from the configuration, or "".
func (c PlannedChange) writtenFile(ctx context.Context, t plan.Task, folder string) (string, error) {
	configured := c.Plan.Rendered[t.Replica.Key].Spec.AllFiles()
	if before := c.Want.Prior.Config; before != nil {
		configured = slices.Concat(configured, before.AppOf(t.Replica.Key).Files)
	}

	return c.Incus.UseTarget(anyNode).SearchFolder(ctx, incus.FileTree{Instance: t.Current.Name}, folder, func(e incus.Entry) bool {
		isConfigured := slices.ContainsFunc(configured, func(f renderer.File) bool { return f.Path == e.Path })
		isLater := e.ModTime().Unix() >= t.Current.Created.Unix()
		return e.Mode().Type()&^fs.ModeSymlink == 0 && isLater && !isConfigured && volume.IsOnRootDisk(t.Current, e.Path)
	})
}

// unusedVolumeKey returns a key for a new entry of the argument `volumes`.
func (c PlannedChange) unusedVolumeKey() string {
	key := "data"
	for _, isUsed := c.Want.App.Volume(key); isUsed; _, isUsed = c.Want.App.Volume(key) {
		key = "more" + key
	}
	return key
}
