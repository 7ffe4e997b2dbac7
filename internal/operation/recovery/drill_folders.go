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

// A drill sees only what a recovery would have. One volume takes the place of the new server's disk: it has the folders of the backup at their
// paths, and nothing else.

func (j *Job) standInName() string { return temporary.SandboxName(j.owner()) + ".server" }

func (j *Job) seesLive(source string) bool {
	return slices.ContainsFunc(j.DrillSees, func(folder string) bool { return app.Within(source, folder) })
}

// standsIn reports whether a drill mounts its volume in place of a path of the server.
func (j *Job) standsIn(source string) bool {
	_, isData := app.ServerData(map[string]string{"type": "disk", "source": source})
	isData = isData || slices.Contains(j.savedShares(), source)
	return (isData || j.FolderOf(source) != "") && !j.seesLive(source)
}

// drillSandbox returns the sandbox of a drill whose volume is in a pool.
func (j *Job) drillSandbox(pool string) sandbox.Sandbox {
	box := j.Sandbox
	if j.source != nil && len(j.Wants[0].ReplicaList()) > 0 {
		box.Wants = []plan.Request{alone(j.Wants[0])}
	}
	box.SavedShares = j.savedShares()
	box.StandIn = func(device map[string]string) map[string]string {
		if !j.standsIn(device["source"]) {
			return nil
		}
		in := map[string]string{"type": "disk", "pool": pool, "source": path.Join(j.standInName(), device["source"]), "path": device["path"]}
		return inventory.Patched(in, map[string]string{"readonly": device["readonly"]})
	}
	return box
}

// fillStandIn creates the volume, if the drill needs it.
func (j *Job) fillStandIn(ctx context.Context, f *found, pool string) error {
	if !slices.ContainsFunc(j.mounted(), j.standsIn) {
		return nil
	}
	node, err := j.node(ctx)
	if err != nil {
		return err
	}
	agent, err := j.agents.On(node)
	if err != nil {
		return err
	}
	name := temporary.SandboxName(j.owner())
	p := volume.Partial{Location: inventory.Location{Pool: pool, Node: node}, Owner: name, Final: j.standInName()}
	p.Config = map[string]string{incus.ShiftedKey: "true"}
	folders := slices.DeleteFunc(slices.Clone(j.Folders), j.seesLive)
	if len(folders) > 0 {
		if err := inventory.Errors(restore.SpaceProblems(ctx, j.Engine.Incus, map[inventory.Location]uint64{p.Location: uint64(f.snapshot.Size)})); err != nil {
			return err
		}
	}
	return j.Engine.Volumes(nil).FillAll(ctx, []volume.Partial{p}, func() error {
		target := path.Join(backup.TargetFolder, name)
		if err := agent.Mount(ctx, target, map[string]volume.Partial{"server": p}); err != nil {
			return err
		}
		for _, source := range folders {
			t := f.transfer(backup.Transfer{Mount: path.Join(target, "server"), Below: source, Owner: name}, *f.folder(source))
			omitted, err := agent.Fetch(ctx, t)
			j.noteOmitted(f, omitted)
			if err != nil {
				return damageInDrill(f, err)
			}
			if err := agent.Publish(ctx, t); err != nil {
				return err
			}
		}
		return nil
	})
}

// sight says, in sentences, which paths of the server a drill has not got from the backup.
func (j *Job) sight() (text string) {
	live := slices.DeleteFunc(j.mounted(), func(source string) bool { return !j.seesLive(source) })
	empty := slices.DeleteFunc(j.mounted(), func(source string) bool { return !j.standsIn(source) || j.FolderOf(source) != "" })
	if len(live) > 0 {
		text += " It has seen the live " + inventory.Joined(live) + ", so it doesn't prove a recovery without that."
	}
	if len(empty) > 0 {
		text += " As on a new server, it had only the backup's files in " + inventory.Joined(empty) + ". See backup.folders and backup.drill_sees."
	}
	return text
}
