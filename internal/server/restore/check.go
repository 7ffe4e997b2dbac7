package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file validates a planned change against the App's restore points before anything is modified. A problem is either an error that rejects the
// change (inventory.Refusal) or a warning for the plan, such as that data will be restored. To "return" is to go back to the restore point that the
// user has set in restore_point.

// Check returns the errors that prevent a change from taking a restore point or returning to one, and warnings about the data that the change will
// restore.
func (s *Store) Check(ctx context.Context, c PlannedApp) ([]inventory.Problem, error) {
	// An App has a journal if an apply was interrupted. An unfinished restore may then have renamed volumes, so skip the checks: the apply runs them
	// again after its rollback.
	if carrier := c.Observed.Journal; carrier != nil {
		return []inventory.Problem{inventory.Warning(app.InterruptedTitle, "an apply was interrupted while it changed %s. If its new instances were not "+
			"all healthy yet, this apply first stops these Apps and restores their data. What was written since then is kept as a restore point",
			inventory.Joined(inventory.JournalApps(carrier)))}, nil
	}

	all := slices.Concat(c.sharingProblems(), c.interruptedWarnings())
	replacesCluster := c.Plan.ReplacesCluster()          // with a new cluster that starts from a restore point
	spansSeveralApps := c.Want.App.SharesRestorePoints() // the App is in a stack, or has an upstream with restore = true
	// A "cluster" in this file is formed by the App's instances, as for a replicated database. It is not an Incus cluster.
	if replacesCluster && !spansSeveralApps {
		found, err := s.clusterReturnProblems(ctx, c)
		return append(all, found...), err
	}
	if !spansSeveralApps && c.Plan.RestorePoint == "" { // the checks below are only for a return, or for a restore point that Apps share
		return all, nil
	}
	if found := c.strategyProblems(); len(found) > 0 {
		return append(all, found...), nil
	}

	volumes, upstreams, err := s.volumesAfterChange(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, a := range upstreams {
		found, err := s.upstreamProblems(ctx, c, a)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}

	if c.Plan.RestorePoint == "" || !c.Plan.Has(plan.Create, plan.Replace) { // an App that its stack removes has nothing to restore
		return all, nil
	}
	found, err := s.targetProblems(ctx, c, volumes, upstreams)
	return append(all, found...), err
}

// strategyProblems returns an error if the App's own rollout can't take or restore a restore point, for example because its instances can't all be
// stopped at once.
//
// In the plan, Class.AllowsRolling means that the instances form a cluster, Forming that this cluster has yet to be formed, and Joint that several Apps stop
// together for one restore point.
func (c PlannedApp) strategyProblems() []inventory.Problem {
	// The plan skips a replica only if its node is offline.
	offlineTask := slices.IndexFunc(c.Plan.Tasks, func(t plan.Task) bool { return t.Action == plan.Skip })
	switch {
	case c.Plan.Class.AllowsRolling() && (c.Want.App.SharesRestorePoints() || !c.Plan.Forming):
		return []inventory.Problem{inventory.Refusal("the instances of this App form a cluster, which snapshots can't restore. " +
			"Remove restore_point and restore = true")}
	case c.Plan.Strategy == plan.MajorUpgrade:
		return []inventory.Problem{inventory.Refusal("a major upgrade can't restore the data of upstreams. Set restore = false for this apply")}
	case offlineTask >= 0 && (c.Plan.Joint || c.Plan.RestorePoint != ""):
		t := c.Plan.Tasks[offlineTask]
		return []inventory.Problem{inventory.Refusal("all replicas must stop for a restore point, but for replica %q, %s. Bring the node back",
			t.Replica.Key, t.Reasons[0])}
	case c.Plan.RestorePoint == "" || c.Plan.Joint || c.Want.App.IsService(): // no return is requested, or the rollout can perform it
		return nil
	case c.Plan.Class.AllowsRolling(): // a cluster that has yet to be formed, because the first case took all others
		return []inventory.Problem{inventory.Refusal("restore_point needs an existing instance. Apply without restore_point, then set it. "+
			"If the data is too damaged for that, give the volumes names that don't begin with %q, and set backup.restore instead", c.Want.App.Name+"-")}
	case !c.Plan.Has(plan.Replace):
		return []inventory.Problem{inventory.Refusal("restore_point needs an existing instance. Apply without restore_point, then set it")}
	}
	return []inventory.Problem{inventory.Refusal("this App has no restore points, because it has no volumes of its own and no upstream with restore = true. " +
		"Remove restore_point")}
}

// targetProblems reads the facts for returnProblems from the server, and calls it.
func (s *Store) targetProblems(ctx context.Context, c PlannedApp, volumes []Volume, upstreams []inventory.App) ([]inventory.Problem, error) {
	// Restore points are stored in volume snapshots. An App without volumes must match its restore point too, so also search the volumes of the other
	// Apps that have the same owner.
	all, err := s.readPoints(ctx, c.Owner(), appendUnique(slices.Clone(volumes), c.ownersVolumes()))
	if err != nil {
		return nil, err
	}
	pools, err := fleet.Pools(ctx, s.Volumes.Incus, poolsOf(volumes)...)
	if err != nil {
		return nil, err
	}
	return s.returnProblems(c, returnFacts{points: all, volumes: volumes, upstreams: upstreams, pools: pools}), nil
}

// returnFacts is the server state that is needed to validate a return to a restore point.
type returnFacts struct {
	points    []Point
	volumes   []Volume // the volumes that are in use after the change
	upstreams []inventory.App
	pools     []fleet.Pool
}

// returnProblems returns an error if the App can't return to the configured restore point, and otherwise a warning that says which data will be
// restored.
func (s *Store) returnProblems(c PlannedApp, facts returnFacts) []inventory.Problem {
	p := findPoint(facts.points, c.Plan.RestorePoint)
	if p == nil && app.BackupID(c.Plan.RestorePoint) != "" && c.Want.App.Backup.To != "" {
		return nil // the name refers to a backup, which the apply downloads first
	}
	if p == nil {
		return []inventory.Problem{wrongChoice("restore point %q does not exist. %s", c.Plan.RestorePoint, describeChoices(facts.points))}
	}
	if found := s.versionProblems(c, *p, facts.upstreams); len(found) > 0 {
		return found
	}

	unchangedNote := ""
	for _, v := range appendUnique(nil, facts.volumes) {
		if p.leavesUnchanged(v) {
			unchangedNote += fmt.Sprintf(". The volume %s is not part of the restore point, and keeps its present data", v.Name)
		}
	}
	volumes := slices.DeleteFunc(slices.Clone(facts.volumes), p.leavesUnchanged)
	if found := p.volumeProblems(c, volumes); len(found) > 0 {
		return found
	}
	if len(volumes) == 0 && unchangedNote != "" {
		return []inventory.Problem{inventory.Warning(app.WillRestoreTitle, "only the version returns to restore point %s%s", p.Name, unchangedNote)}
	}

	restoredApps := []string{c.Want.App.Name}
	for _, v := range volumes {
		if pool := fleet.Find(facts.pools, v.Pool); v.IsUnmanaged && pool.RestoresOnlyLatest() {
			return []inventory.Problem{inventory.Refusal("pool %q (%s) restores only the latest snapshot, and the provider never replaces "+
				"the existing volume %s. "+
				"Copy the snapshot with `incus storage volume copy %[1]s/%[3]s/%[4]s %[1]s/NAME`, and set existing = \"NAME\" instead of restore_point",
				v.Pool, pool.Driver, v.Name, p.Name)}
		}
		if !slices.Contains(restoredApps, v.App) {
			restoredApps = append(restoredApps, v.App)
		}
	}
	return []inventory.Problem{inventory.Warning(app.WillRestoreTitle, "the data of %s returns to %s (restore point %s). "+
		"The present data first becomes restore point %s, so that you can undo this%s",
		inventory.Joined(restoredApps), p.When(), p.Name, nextName(c, facts.points), unchangedNote)}
}

// wrongChoice returns an error that the user can fix by choosing another restore point or image.
func wrongChoice(format string, args ...any) inventory.Problem {
	p := inventory.Refusal(format, args...)
	p.OfReturn = true // leaves out the usual advice on how to destroy the resource
	return p
}

// imageAdvice tells the user where to configure an earlier image again. image is empty if the restore point doesn't name the image.
func imageAdvice(a renderer.App, image string) string {
	switch {
	case a.IsService():
		return fmt.Sprintf("In the Compose file, give the service %s the image %s", a.Config[app.KeyService], cmp.Or(image, "of that version"))
	case image == "":
		return "Set image to that version"
	}
	return fmt.Sprintf("Set image = %q", image)
}

func poolsOf(volumes []Volume) []string {
	var names []string
	for _, v := range volumes {
		names = append(names, v.Pool)
	}
	return names
}

// describeChoices lists the usable restore points for an error message.
func describeChoices(all []Point) string {
	var names []string
	for _, p := range all {
		if p.isUsable() {
			names = append(names, fmt.Sprintf("%s (%s)", p.Name, p.Describe()))
		}
	}
	if len(names) == 0 {
		return "There are no restore points. Remove restore_point"
	}
	return "Choose one of: " + strings.Join(names, "; ")
}

// versionProblems returns an error if the App's configured image doesn't match restore point p, and for each upstream whose version can't open the
// data in p.
func (s *Store) versionProblems(c PlannedApp, p Point, upstreams []inventory.App) []inventory.Problem {
	// Plan.From is the version that runs now, and Plan.Versions is the App type's policy for version changes. A backup is downloaded for the present
	// volumes, so it can be of any version.
	if recorded, _ := p.App(c.Want.App.Name); p.Reason != Backup && version.CheckStep(c.Plan.Versions, recorded.Version, c.Plan.From).Upgrade {
		return []inventory.Problem{wrongChoice("restore point %s is from before the major upgrade to version %s, which has new volumes. "+
			"Remove restore_point, and follow \"Return to the old version\" (%s)",
			p.Name, c.Plan.From, app.ManualURL+"guides/postgres.md#return-to-the-old-version")}
	}

	var all []inventory.Problem
	if same, known := p.hasImage(c.Want.DesiredState); known && !same {
		recorded, _ := p.App(c.Want.App.Name)
		all = append(all, wrongChoice("restore point %s has the data of %s, but image is %q. %s. `homelabops history %s %[1]s` lists all edits",
			p.Name, cmp.Or(recorded.Image, "version "+recorded.Version), c.Want.App.Image, imageAdvice(c.Want.App, recorded.Image), p.Owner))
	}
	for _, a := range upstreams {
		recorded, _ := p.App(a.Name)
		i := newestInstance(a)
		if i == nil {
			continue
		}
		kind, err := s.Types.Get(i.Tags.Type)
		if err != nil { // without the App type, its rules for versions are unknown
			continue
		}
		upstreamVersion := cmp.Or(c.Want.Others.Versions[a.Name], i.Tags.Version) // prefer the version that the same Terraform plan gives the upstream
		if step := version.CheckStep(kind.Type().Versions, recorded.Version, upstreamVersion); !step.Allowed || step.Upgrade {
			all = append(all, wrongChoice("restore point %[1]s has the data of version %[2]s of upstream App %[3]q, which version %[4]s can't open. "+
				"To restore it by hand, run `incus storage volume copy POOL/VOLUME/%[1]s POOL/NAME` and `incus storage volume unset POOL NAME %[5]s`. "+
				"Create an App of version %[2]s with existing = \"NAME\", and connect this App to it with the previous image. "+
				"If this App has volumes, also set restore_point with restore = false", p.Name, recorded.Version, a.Name, upstreamVersion, app.KeyApp))
		}
	}
	return all
}

// volumeProblems returns an error unless all volumes can be restored from p.
func (p Point) volumeProblems(c PlannedApp, volumes []Volume) []inventory.Problem {
	if moves := c.Plan.Data(); len(moves) > 0 {
		return []inventory.Problem{inventory.Refusal("an apply can't both return to a restore point and move %s. Apply these changes separately", moves[0])}
	}
	for _, v := range volumes {
		_, hasSnapshot := p.snapshotFor(v)
		_, hadApp := p.App(v.App)
		switch {
		case hasSnapshot: // can be restored
		case slices.ContainsFunc(p.Volumes, v.sameAs):
			return []inventory.Problem{inventory.Refusal("restore point %s is incomplete: its snapshot of volume %s was deleted. "+
				"Choose another restore point", p.Name, v.Name)}
		case !hadApp && v.App != c.Want.App.Name:
			return []inventory.Problem{inventory.Refusal("restore point %s lacks the data of upstream App %q, because restore = true "+
				"was not set at that time. "+
				"Choose another restore point. To restore only this App's own data, set restore = false", p.Name, v.App)}
		default:
			return []inventory.Problem{inventory.Refusal("restore point %s lacks volume %s of App %q. "+
				"Choose another restore point, or return to the volumes and replicas of that time", p.Name, v.Name, v.App)}
		}
	}
	return nil
}

// Warnings suggests a restore point if the plan switches back to an earlier image without setting restore_point. The earlier image would then run on
// data that a later version has changed.
func (s *Store) Warnings(ctx context.Context, c PlannedApp) ([]inventory.Problem, error) {
	previous := c.Want.Prior.Config
	recreates := c.Plan.Strategy == plan.Recreate && c.Plan.Has(plan.Replace)
	if !recreates || c.Plan.RestorePoint != "" || previous == nil {
		return nil, nil
	}
	if keepsImage := c.Want.HasImage(previous.App.Image); keepsImage {
		return nil, nil
	}

	volumes, _, err := s.volumesAfterChange(ctx, c)
	if err != nil {
		return nil, err
	}
	all, err := s.readPoints(ctx, c.Owner(), volumes)
	for _, p := range all {
		isRestorable := p.isUsable() && len(p.missingVolumes(slices.DeleteFunc(slices.Clone(volumes), p.leavesUnchanged))) == 0
		wasRolledBack := p.Reason == Failed || p.Reason == Interrupted // the user is retrying a failed update, which needs the current data
		if same, _ := p.hasImage(c.Want.DesiredState); same && isRestorable && !wasRolledBack {
			return []inventory.Problem{inventory.Warning("Restore point available", "image %q gets the present data, which another version has changed. "+
				"To also return to the data from %s, set restore_point = %q", c.Want.App.Image, p.When(), p.Name)}, nil
		}
	}
	return nil, err
}

// interruptedWarnings warns that a replica's data will be restored first, if an interrupted apply has stopped its old instance and created a
// candidate.
func (c PlannedApp) interruptedWarnings() []inventory.Problem {
	for _, r := range c.Observed.Replicas {
		if r.Active != nil && r.Active.Suspended && r.Candidate != nil && len(c.Want.App.Volumes) > 0 {
			return []inventory.Problem{inventory.Warning(app.InterruptedTitle, "an apply was interrupted before its new instance was promoted. "+
				"This apply first restores the data. What was written since then is kept as a restore point")}
		}
	}
	return nil
}
