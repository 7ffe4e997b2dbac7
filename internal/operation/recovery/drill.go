package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file runs drills. A drill proves that the latest backup is usable: it restores the backup into a sandbox (an isolated copy of the group), and
// waits for the health checks there. The argument backup.drill_every sets how often an apply runs a drill.

// The states of an owner's drills.
const (
	Waiting = "waiting" // no backup of the current instances exists yet
	Due     = "due"
	Passed  = "passed"
	// Failed lasts until there is a newer backup, and no drill runs meanwhile. Repeating the drill on the same backup would fail every apply, and block all
	// resources that depend on the owner.
	Failed = "failed"
)

// DrillState returns the state of an owner's drills, or "" if drills are turned off.
func (p Policy) DrillState(agents backup.Agents, project inventory.Project, owner string, now time.Time) string {
	lastBackup := agents.Statuses()[owner].LastSuccess
	isNewerThanBackup := func(raw incus.Instance) bool { return raw.CreatedAt.After(lastBackup) }
	switch {
	case p.DrillEvery == 0:
		return ""
	case now.Before(agents.LastDrill(owner).Add(p.DrillEvery)):
		return Passed
	case agents.FailedDrill(owner).After(lastBackup):
		return Failed
	case lastBackup.IsZero(), slices.ContainsFunc(project.OfGroup(owner), isNewerThanBackup):
		return Waiting
	}
	return Due
}

// Drill runs a drill if one is due, and records its outcome unless the user cancelled the apply. The error is a *rollout.Failure of the kind ErrDrill.
func (j *Job) Drill(ctx context.Context) (app.Warnings, error) {
	if !j.RunsDrill {
		return nil, nil
	}

	j.warnings = nil
	err := j.runDrill(ctx)
	if cancelledByUser := errors.Is(context.Cause(ctx), context.Canceled); !cancelledByUser && len(j.agents) > 0 {
		ctx, stop := retry.Detached(ctx, retry.OperationTimeout) // the drill may have used up the timeout
		defer stop()
		err = cmp.Or(err, j.agents[0].RecordDrill(ctx, j.owner(), j.Engine.Clock.Now(), err == nil))
	}
	if err == nil {
		return j.warnings, nil
	}

	failure := &rollout.Failure{App: j.owner(), Doing: "restore its latest backup into a sandbox", Cause: retry.ExplainCancel(err)}
	errors.As(err, &failure) // use the sandbox's own failure, if err is one
	// failure.Now lists sentences about the current state. Move the sandbox's advice there, because Advice is replaced below.
	if failure.Advice != "" {
		failure.Now = append(failure.Now, failure.Advice)
	}
	failure.Kind = ErrDrill
	failure.Now = append(failure.Now, "The rest of this apply is complete, and the drill has changed nothing.")
	failure.Advice = "Fix the cause, back up again, and apply. Until there is a new backup, applies leave the drill out, and plans warn."
	return nil, failure
}

// runDrill does in a sandbox what an apply of the same configuration would do on an empty server. It tests only backups that this server has made.
func (j *Job) runDrill(ctx context.Context) error {
	latest := backup.Choice{IsLatest: true}
	c, err := j.listFor(ctx, latest, j.owner())
	if err != nil {
		return err
	}
	own := c.ownedBy(j.owner()).fromOrigin(j.localOrigin()).where(func(s backup.Snapshot) bool { return s.Complete })
	if len(own) == 0 {
		return errors.New("the repository has no complete backup of it from this server")
	}
	opened, err := j.openBackup(ctx, c, own[0], latest) // the newest
	if err != nil {
		return err
	}
	if err := errors.Join(j.checkImages(ctx, opened), j.checkComplete(opened)); err != nil {
		return err
	}

	// Use the storage pool in which the provider's temporary containers (toolboxes) get their root disks.
	host, err := j.Engine.ToolboxHostFor(ctx, j.Wants)
	if err != nil {
		return err
	}
	pool := host.Root()["pool"]
	box := j.drillSandbox(pool)
	box.Wants = slices.Clone(box.Wants)

	// Start each App with the build that wrote the backup, and compare its web pages with those recorded in the backup.
	for n := range box.Wants {
		want := &box.Wants[n]
		opened.pinBuild(want)
		saved, _ := opened.App(want.App.Name)
		want.Start.Pages = page.Parse(saved.Pages)
		for _, raw := range (inventory.Project{Instances: j.live.Instances}).OfApp(want.App.Name) {
			// If the live instance has listened on the image's port, its copy must listen there too. app.KeyUnanswered marks one that never has.
			want.Start.Listens = raw.Config[app.KeyUnanswered] == ""
			if want.Expected.Digest != "" && raw.Config[app.KeyDigest] == want.Expected.Digest {
				want.Expected.Fingerprint = raw.Config[app.KeyImage] // use the local image, because a drill doesn't test the registry
			}
		}
	}

	var pages pageReport
	box.Verify = func(ctx context.Context, name string, raw incus.Instance) error {
		return j.verifyPages(ctx, name, raw, &pages)
	}
	passed, failure := box.Run(ctx, func(ctx context.Context, _ restore.Live, names map[string]string) error {
		// The server folders are restored into a single volume, which stands in for the server's disk.
		if err := j.fillServerFolders(ctx, opened, pool); err != nil {
			return err
		}
		return j.fillSandbox(ctx, opened, names)
	})
	if failure != nil {
		failure.Doing = "start " + opened.String() + " in a sandbox"
		if len(pages.damaged) > 0 {
			failure.Doing = "verify " + opened.String()
		} else {
			failure.Advice = strings.TrimSpace(failure.Advice + j.describeDrillMounts())
		}
		return failure
	}

	j.warn("Drill passed", "%s was restored, and was healthy: %s.%s%s", opened, passed.Startups, pages.verified, j.describeDrillMounts())
	if len(pages.unverified) > 0 {
		j.warn("Checksums were not verified", "the drill could not read the pages of PostgreSQL in %s. That needs psql and the module pg_prewarm in the "+
			"image, and a superuser who may log in through the server's socket.", strings.Join(pages.unverified, ", nor in "))
	}
	if passed.Doubts != "" { // a web page differs from the one recorded in the backup
		j.warn(page.ChangedTitle, "%s may lack data, because a page differs in its drill. %s. Check what the backup includes.", opened, passed.Doubts)
	}
	return nil
}

// checkComplete returns an error if the backup lacks a volume, a folder or a tablespace that the group uses. The health checks would not reveal that,
// because most software is healthy without its data.
func (j *Job) checkComplete(opened *openedBackup) error {
	if outside := j.agents.Statuses()[j.owner()].Tablespaces; len(outside) > 0 { // the copy of an upstream would find them on its root disk
		return fmt.Errorf("%s lacks the data of PostgreSQL in %s", opened, strings.Join(outside, ", "))
	}
	if j.clusterSource != nil { // the backup of a cluster has only the data volume of one member
		if len(opened.Volumes) == 0 {
			return fmt.Errorf("%s lacks volume %s", opened, j.clusterSource.Volume)
		}
		return nil
	}

	for _, source := range j.Folders {
		if opened.folder(source) == nil {
			return fmt.Errorf("%s lacks folder %s", opened, source)
		}
	}
	for _, live := range j.live.Volumes {
		excluded := j.ownsVolume(live.Identity()) && j.Excludes(live.Config[app.KeyVolume])
		if !excluded && j.live.Mounts(live) && !slices.ContainsFunc(opened.Volumes, func(v backup.Volume) bool { return v.Same(live.Identity()) }) {
			return fmt.Errorf("%s lacks volume %s", opened, live.Name)
		}
	}
	return nil
}

// fillSandbox restores the volumes of a backup into the sandbox. names maps the live names of the stack and its Apps to their names in the sandbox.
func (j *Job) fillSandbox(ctx context.Context, opened *openedBackup, names map[string]string) error {
	volumes, err := j.planVolumes(ctx, opened)
	if err != nil {
		return err
	}

	for _, v := range opened.Volumes {
		p := volumes[v.Folder]
		used := !v.Unused || hasMatch(j.desiredVolumes(), v)
		if !used || names[v.Owner()] == "" { // nothing mounts the volume, or its service is not in the sandbox
			delete(volumes, v.Folder)
			continue
		}
		// Give the volume to the sandbox's copy of its owner.
		sandboxed := volume.Identity{Name: p.FinalName, Config: p.Config}.WithOwner(names[v.Owner()])
		volumes[v.Folder] = volume.Partial{Location: p.Location, Owner: temporary.SandboxName(j.owner()), FinalName: sandboxed.Name, Config: sandboxed.Config}
	}
	return j.fillThroughAgent(ctx, temporary.SandboxName(j.owner()), opened, volumes, func(err error) error { return explainDrillDamage(opened, err) })
}

// explainDrillDamage adds an explanation to a backup.DamageError, and returns other errors unchanged. A drill always fails on damage, regardless of
// backup.accept_damage.
func explainDrillDamage(opened *openedBackup, err error) error {
	if errors.As(err, new(backup.DamageError)) {
		return fmt.Errorf("%s is damaged in the repository. These files would be incomplete:\n\n%w", opened, err)
	}
	return err
}
