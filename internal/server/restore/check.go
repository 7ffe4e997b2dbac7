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

// Check returns what would keep a change from taking or restoring a restore point, and says whose data is restored.
func (s *Store) Check(ctx context.Context, c PlannedApp) ([]inventory.Problem, error) {
	if on := c.Seen.Journal; on != nil { // volumes may have other names now; the apply checks again after the rollback
		return []inventory.Problem{inventory.Warning("Interrupted update", "an apply was interrupted while it changed %s. If its new instances were not "+
			"all healthy yet, this apply first stops these Apps and restores their data. What was written since then is kept as a restore point",
			inventory.Joined(inventory.JournalApps(on)))}, nil
	}
	all := slices.Concat(c.sharingProblems(), c.interruptedReplicas())
	if c.Plan.Reforms() && !c.Want.App.SharesRestorePoints() {
		found, err := s.reformProblems(ctx, c)
		return append(all, found...), err
	}
	if !c.Want.App.SharesRestorePoints() && c.Plan.RestorePoint == "" {
		return all, nil
	}
	if found := c.strategyProblems(); len(found) > 0 {
		return append(all, found...), nil
	}
	volumes, upstreams, err := s.volumesAfter(ctx, c)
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
	if c.Plan.RestorePoint == "" || !c.Plan.Has(plan.Create, plan.Replace) { // a stack may also remove an App
		return all, nil
	}
	found, err := s.targetProblems(ctx, c, volumes, upstreams)
	return append(all, found...), err
}

// strategyProblems returns why the instances of the App itself can't all be stopped.
func (c PlannedApp) strategyProblems() []inventory.Problem {
	offline := slices.IndexFunc(c.Plan.Tasks, func(t plan.Task) bool { return t.Action == plan.Skip })
	switch {
	case c.Plan.Class.Rolls() && (c.Want.App.SharesRestorePoints() || !c.Plan.Forming):
		return []inventory.Problem{inventory.Refusal("the instances of this App form a cluster, which snapshots can't restore. " +
			"Remove restore_point and restore = true")}
	case c.Plan.Strategy == plan.MajorUpgrade:
		return []inventory.Problem{inventory.Refusal("a major upgrade can't restore the data of upstreams. Set restore = false for this apply")}
	case offline >= 0 && (c.Plan.Joint || c.Plan.RestorePoint != ""):
		t := c.Plan.Tasks[offline]
		return []inventory.Problem{inventory.Refusal("all replicas must stop for a restore point, but for replica %q, %s. Bring the node back",
			t.Replica.Key, t.Reasons[0])}
	case c.Plan.RestorePoint == "" || c.Plan.Joint || c.Want.App.IsService():
		return nil
	case c.Plan.Class.Rolls():
		return []inventory.Problem{inventory.Refusal("restore_point needs an existing instance. Apply without restore_point, then set it. "+
			"If the data is too damaged for that, give the volumes names that don't begin with %q, and set backup.restore instead", c.Want.App.Name+"-")}
	case !c.Plan.Has(plan.Replace):
		return []inventory.Problem{inventory.Refusal("restore_point needs an existing instance. Apply without restore_point, then set it")}
	}
	return []inventory.Problem{inventory.Refusal("this App has no restore points, because it has no volumes of its own and no upstream with restore = true. " +
		"Remove restore_point")}
}

// targetProblems checks the restore point that a change returns to.
func (s *Store) targetProblems(ctx context.Context, c PlannedApp, volumes []Volume, upstreams []inventory.App) ([]inventory.Problem, error) {
	all, err := s.read(ctx, c.Owner(), withVolumes(slices.Clone(volumes), c.ownersVolumes())) // an App without volumes must have the right image too
	if err != nil {
		return nil, err
	}
	pools, err := fleet.Pools(ctx, s.Volumes.Incus, poolsOf(volumes)...)
	if err != nil {
		return nil, err
	}
	return s.returnProblems(c, returnFacts{points: all, volumes: volumes, upstreams: upstreams, pools: pools}), nil
}

// returnFacts has what the server says about a return to a restore point.
type returnFacts struct {
	points    []Point
	volumes   []Volume // after the change
	upstreams []inventory.App
	pools     []fleet.Pool
}

// returnProblems refuses a return, or says which data it restores.
func (s *Store) returnProblems(c PlannedApp, facts returnFacts) []inventory.Problem {
	p := named(facts.points, c.Plan.RestorePoint)
	if p == nil && app.BackupID(c.Plan.RestorePoint) != "" && c.Want.App.Backup.To != "" {
		return nil // the apply downloads it first
	}
	if p == nil {
		return []inventory.Problem{wrongChoice("restore point %q does not exist. %s", c.Plan.RestorePoint, choices(facts.points))}
	}
	if found := s.versionProblems(c, *p, facts.upstreams); len(found) > 0 {
		return found
	}

	stay := ""
	for _, v := range withVolumes(nil, facts.volumes) {
		if p.spares(v) {
			stay += fmt.Sprintf(". The volume %s is not part of the restore point, and keeps its present data", v.Name)
		}
	}
	volumes := slices.DeleteFunc(slices.Clone(facts.volumes), p.spares)
	if found := p.volumeProblems(c, volumes); len(found) > 0 {
		return found
	}
	if len(volumes) == 0 && stay != "" {
		return []inventory.Problem{inventory.Warning("Data will be restored", "only the version returns to restore point %s%s", p.Name, stay)}
	}

	whose := []string{c.Want.App.Name}
	for _, v := range volumes {
		if pool := fleet.Find(facts.pools, v.Pool); v.Existing && pool.RestoresOnlyLatest() {
			return []inventory.Problem{inventory.Refusal("pool %q (%s) restores only the latest snapshot, and the provider never replaces "+
				"the existing volume %s. "+
				"Copy the snapshot with `incus storage volume copy %[1]s/%[3]s/%[4]s %[1]s/NAME`, and set existing = \"NAME\" instead of restore_point",
				v.Pool, pool.Driver, v.Name, p.Name)}
		}
		if !slices.Contains(whose, v.App) {
			whose = append(whose, v.App)
		}
	}
	return []inventory.Problem{inventory.Warning("Data will be restored", "the data of %s returns to %s (restore point %s). "+
		"The present data first becomes restore point %s, so that you can undo this%s",
		inventory.Joined(whose), p.When(), p.Name, nextName(c, facts.points), stay)}
}

// wrongChoice returns a refusal that the user answers with another restore point or image.
func wrongChoice(format string, args ...any) inventory.Problem {
	p := inventory.Refusal(format, args...)
	p.OfReturn = true
	return p
}

// imageAdvice says where the user puts an earlier image back. image is empty if the restore point doesn't name it.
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

func choices(all []Point) string {
	var names []string
	for _, p := range all {
		if p.usable() {
			names = append(names, fmt.Sprintf("%s (%s)", p.Name, p.Describe()))
		}
	}
	if len(names) == 0 {
		return "There are no restore points. Remove restore_point"
	}
	return "Choose one of: " + strings.Join(names, "; ")
}

// versionProblems returns a problem for each App whose version can't use the data of a restore point.
func (s *Store) versionProblems(c PlannedApp, p Point, upstreams []inventory.App) []inventory.Problem {
	if then, _ := p.App(c.Want.App.Name); version.CheckStep(c.Plan.Versions, then.Version, c.Plan.From).Upgrade {
		return []inventory.Problem{wrongChoice("restore point %s is from before the major upgrade to version %s, which has new volumes. "+
			"Remove restore_point, and follow \"Return to the old version\" (%s)",
			p.Name, c.Plan.From, app.Manual+"guides/postgres.md#return-to-the-old-version")}
	}
	var all []inventory.Problem
	if same, known := p.hasImage(c.Want.DesiredState); known && !same {
		then, _ := p.App(c.Want.App.Name)
		all = append(all, wrongChoice("restore point %s has the data of %s, but image is %q. %s. `homelabops history %s %[1]s` lists all edits",
			p.Name, cmp.Or(then.Image, "version "+then.Version), c.Want.App.Image, imageAdvice(c.Want.App, then.Image), p.Owner))
	}
	for _, a := range upstreams {
		then, _ := p.App(a.Name)
		i := newest(a)
		if i == nil {
			continue
		}
		kind, err := s.Types.Get(i.Tags.Type)
		if err != nil {
			continue
		}
		now := cmp.Or(c.Want.Others.Versions[a.Name], i.Tags.Version)
		if v := version.CheckStep(kind.Type().Versions, then.Version, now); !v.Allowed || v.Upgrade {
			all = append(all, wrongChoice("restore point %[1]s has the data of version %[2]s of upstream App %[3]q, which version %[4]s can't open. "+
				"To restore it by hand, run `incus storage volume copy POOL/VOLUME/%[1]s POOL/NAME` and `incus storage volume unset POOL NAME %[5]s`. "+
				"Create an App of version %[2]s with existing = \"NAME\", and connect this App to it with the previous image. "+
				"If this App has volumes, also set restore_point with restore = false", p.Name, then.Version, a.Name, now, app.KeyApp))
		}
	}
	return all
}

// volumeProblems returns why the volumes can't all return to the restore point.
func (p Point) volumeProblems(c PlannedApp, volumes []Volume) []inventory.Problem {
	if moves := c.Plan.Data(); len(moves) > 0 {
		return []inventory.Problem{inventory.Refusal("an apply can't both return to a restore point and move %s. Apply these changes separately", moves[0])}
	}
	for _, v := range volumes {
		_, there := p.source(v)
		_, hadApp := p.App(v.App)
		switch {
		case there:
		case slices.ContainsFunc(p.Volumes, v.is):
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

// Warnings names the restore point of an image to which a plan returns without it.
func (s *Store) Warnings(ctx context.Context, c PlannedApp) ([]inventory.Problem, error) {
	before := c.Want.Prior.Config
	if c.Plan.Strategy != plan.Recreate || !c.Plan.Has(plan.Replace) || c.Plan.RestorePoint != "" || before == nil || c.Want.HasImage(before.App.Image) {
		return nil, nil
	}
	volumes, _, err := s.volumesAfter(ctx, c)
	if err != nil {
		return nil, err
	}
	all, err := s.read(ctx, c.Owner(), volumes)
	for _, p := range all {
		fits := p.usable() && len(p.lacks(slices.DeleteFunc(slices.Clone(volumes), p.spares))) == 0
		wasRolledBack := p.Reason == Failed || p.Reason == Interrupted // another try needs the present data
		if same, _ := p.hasImage(c.Want.DesiredState); same && fits && !wasRolledBack {
			return []inventory.Problem{inventory.Warning("Restore point available", "image %q gets the present data, which another version has changed. "+
				"To also return to the data from %s, set restore_point = %q", c.Want.App.Image, p.When(), p.Name)}, nil
		}
	}
	return nil, err
}

// interruptedReplicas says that the data of a replica returns, if an apply has stopped its instance for a new one and has not ended.
func (c PlannedApp) interruptedReplicas() []inventory.Problem {
	for _, r := range c.Seen.Replicas {
		if r.Active != nil && r.Active.Suspended && r.Candidate != nil && len(c.Want.App.Volumes) > 0 {
			return []inventory.Problem{inventory.Warning("Interrupted update", "an apply was interrupted before its new instance was promoted. "+
				"This apply first restores the data. What was written since then is kept as a restore point")}
		}
	}
	return nil
}
