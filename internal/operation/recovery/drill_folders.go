package recovery

import (
	"context"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/sandbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file provides the server folders for a drill, which tests a backup by restoring it into a sandbox. The drill must see only what a recovery on a
// new server would have. So a single "stand-in" volume takes the place of the server's disk: it contains the backup's folders at their original paths,
// and nothing else.

func (j *Job) standInName() string { return temporary.SandboxName(j.owner()) + ".server" }

// drillMountsLive reports whether backup.drill_sees lets a drill mount the real server path.
func (j *Job) drillMountsLive(source string) bool {
	return slices.ContainsFunc(j.DrillSees, func(folder string) bool { return app.PathIsWithin(source, folder) })
}

// usesStandIn reports whether a drill mounts the stand-in volume in place of a server path or network share.
func (j *Job) usesStandIn(source string) bool {
	_, isData := app.ServerDataPath(map[string]string{"type": "disk", "source": source}) // false for system paths
	isData = isData || slices.Contains(j.backedUpShares(), source)
	isInBackupFolders := j.FolderOf(source) != "" // the argument backup.folders covers the path
	return (isData || isInBackupFolders) && !j.drillMountsLive(source)
}

// drillSandbox returns the sandbox for a drill. pool is the storage pool of the stand-in volume.
func (j *Job) drillSandbox(pool string) sandbox.Sandbox {
	box := j.Sandbox
	if j.clusterSource != nil && len(j.Wants[0].ReplicaList()) > 0 { // the drill of a clustered App starts only one member
		box.Wants = []plan.Request{singleMemberRequest(j.Wants[0])}
	}

	box.BackedUpShares = j.backedUpShares()
	box.ReplaceHostPath = func(device map[string]string) map[string]string {
		if !j.usesStandIn(device["source"]) {
			return nil
		}
		standIn := map[string]string{"type": "disk", "pool": pool, "source": path.Join(j.standInName(), device["source"]), "path": device["path"]}
		return inventory.Patched(standIn, map[string]string{"readonly": device["readonly"]})
	}
	return box
}

// fillServerFolders creates the stand-in volume and restores the backup's folders into it, if the drill mounts that volume anywhere.
func (j *Job) fillServerFolders(ctx context.Context, opened *openedBackup, pool string) error {
	if !slices.ContainsFunc(j.mountedSources(), j.usesStandIn) {
		return nil
	}

	node, err := j.chooseNode(ctx)
	if err != nil {
		return err
	}
	agent, err := j.agents.On(node)
	if err != nil {
		return err
	}

	// A volume.Partial describes a volume that is yet to be filled. FillAll below creates it, and calls the function that fills it.
	name := temporary.SandboxName(j.owner())
	p := volume.Partial{Location: inventory.Location{Pool: pool, Node: node}, Owner: name, FinalName: j.standInName()}
	p.Config = map[string]string{incus.ShiftedKey: "true"} // Incus maps the file owners for each instance that mounts the volume

	folders := slices.DeleteFunc(slices.Clone(j.Folders), j.drillMountsLive)
	if len(folders) > 0 { // check that the pool has room, with the size of the whole backup as the estimate
		needs := map[inventory.Location]uint64{p.Location: uint64(opened.snapshot.Size)}
		if err := inventory.Errors(restore.SpaceProblems(ctx, j.Engine.Incus, needs)); err != nil {
			return err
		}
	}

	return j.Engine.Volumes(nil).FillAll(ctx, []volume.Partial{p}, func() error {
		// Mount the volume in the backup agent, at target/server.
		target := path.Join(backup.TargetFolder, name)
		if err := agent.Mount(ctx, target, map[string]volume.Partial{"server": p}); err != nil {
			return err
		}
		for _, source := range folders {
			// Fetch downloads the files into a staging folder, and Publish moves them to the folder's original path within the volume.
			t := opened.transfer(backup.Transfer{Mount: path.Join(target, "server"), Below: source, Owner: name}, *opened.folder(source))
			omitted, err := agent.Fetch(ctx, t)
			j.warnOmittedMetadata(opened, omitted)
			if err != nil {
				return explainDrillDamage(opened, err)
			}
			if err := agent.Publish(ctx, t); err != nil {
				return err
			}
		}
		return nil
	})
}

// describeDrillMounts returns sentences, each with a leading space, about the mounted server paths that a drill did not restore from the backup: those
// that it mounted live, and those outside backup.folders.
func (j *Job) describeDrillMounts() (text string) {
	live := slices.DeleteFunc(j.mountedSources(), func(source string) bool { return !j.drillMountsLive(source) })
	empty := slices.DeleteFunc(j.mountedSources(), func(source string) bool { return !j.usesStandIn(source) || j.FolderOf(source) != "" })
	if len(live) > 0 {
		text += " It has seen the live " + inventory.Joined(live) + ", so it doesn't prove a recovery without that."
	}
	if len(empty) > 0 {
		text += " As on a new server, it had only the backup's files in " + inventory.Joined(empty) + ". See backup.folders and backup.drill_sees."
	}
	return text
}
