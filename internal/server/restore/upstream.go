package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file validates owned upstreams. If an App sets restore = true for an upstream, such as its database, the upstream's data becomes part of the
// App's restore points and is rolled back with the App. That is safe only if no other App uses the upstream, and if snapshots can capture its data.

// softenIfUnaffected returns problem p with an owned upstream, turned into a warning if it doesn't affect this change. That is the case if the change
// replaces no instance, and so takes no restore point, and restore = true was already set before.
func (c PlannedApp) softenIfUnaffected(upstream string, p inventory.Problem) inventory.Problem {
	if before := c.Want.Prior.Config; !c.Plan.Has(plan.Replace) && before != nil && before.App.Restore[upstream] {
		p.WarningTitle = "Upstream can't be restored" // a title makes the problem a warning
	}
	return p
}

// sharingProblems returns a problem for each upstream that is owned by one App and also used by another, since the owner's rollback would discard the
// other App's data.
func (c PlannedApp) sharingProblems() []inventory.Problem {
	// App.Named lists all upstreams of an App, and App.Owned those with restore = true. added are the upstreams that are new in this change.
	self, added := c.Want.App.Name, c.Want.App.Named()
	if before := c.Want.Prior.Config; before != nil {
		added = slices.DeleteFunc(added, func(name string) bool { return slices.Contains(before.App.Named(), name) })
	}

	// uses maps the other Apps to their upstreams, and owners maps each owned upstream to its owner.
	uses, owners := map[string][]string{}, map[string]string{}
	for _, raw := range c.Observed.Project.Instances {
		if name := raw.Config[app.KeyApp]; name != "" && name != self {
			uses[name] = slices.AppendSeq(uses[name], maps.Values(app.Uses(raw.Config)))
			for _, upstream := range app.RestoreUpstreams(raw.Config) { // the upstreams with restore = true
				owners[upstream] = name
			}
		}
	}
	maps.Copy(uses, c.Want.Others.Uses) // for the Apps in the same Terraform plan, go by the planned upstreams

	// Check the upstreams that this App owns.
	var all []inventory.Problem
	for _, upstream := range c.Want.App.Owned() {
		users := slices.DeleteFunc(slices.Collect(maps.Keys(uses)), func(name string) bool { return name == self || !slices.Contains(uses[name], upstream) })
		if len(users) > 0 {
			all = append(all, c.softenIfUnaffected(upstream, inventory.Refusal("upstream App %q has restore = true, but %s uses it too, "+
				"and would lose data in a rollback. Give each App its own upstream, or set restore = false", upstream, inventory.Joined(users))))
		}
	}

	// Check whether another App owns this App.
	// owners reflects the existing instances, so an owner only counts if it still uses the upstream after this Terraform plan.
	if owner := owners[self]; slices.Contains(uses[owner], self) {
		if c.Plan.RestorePoint != "" {
			all = append(all, inventory.Refusal("the data of this App belongs to App %[1]q (restore = true), and must not be restored without it. "+
				"Set restore_point on App %[1]q instead, or first apply that App with restore = false", owner))
		}
		for _, upstream := range c.Want.App.Owned() {
			all = append(all, c.softenIfUnaffected(upstream, inventory.Refusal("upstream App %q has restore = true, but this App belongs to App %q, "+
				"whose rollback would restore only this App's own data. Set restore = false in one of them", upstream, owner)))
		}
	}

	// Check whether this App starts to use an upstream that another App owns.
	for _, upstream := range added {
		if owner := owners[upstream]; slices.Contains(uses[owner], upstream) && !c.Want.App.Restore[upstream] {
			all = append(all, inventory.Refusal("upstream App %q belongs to App %[2]q (restore = true), whose rollback would discard this App's data. "+
				"Give each App its own upstream, or first apply App %[2]q with restore = false", upstream, owner))
		}
	}
	return all
}

// upstreamProblems returns a problem if the data of the owned upstream a can't be restored. If the change takes a restore point, it also checks the
// free space, and that a rollback would discard no writes of other clients.
func (s *Store) upstreamProblems(ctx context.Context, c PlannedApp, a inventory.App) ([]inventory.Problem, error) {
	refuse := func(format string, args ...any) ([]inventory.Problem, error) {
		p := inventory.Refusal("upstream App %q has restore = true, but %s", a.Name, fmt.Sprintf(format, args...))
		return []inventory.Problem{c.softenIfUnaffected(a.Name, p)}, nil
	}
	if why := c.whyNotRestorable(a, s.isClustered(c, a)); why != "" {
		return refuse("%s", why)
	}
	i, wanted := newestInstance(a), c.upstreamVolumes(a)
	if i == nil || wasInterrupted(a) {
		// Another check reports a missing upstream. An interrupted one gets here only if the same Terraform run applies it first.
		return nil, nil
	}

	volumes, cache := volumesOf(a, renderer.App{AppSpec: renderer.AppSpec{Volumes: wanted}}), s.newVolumeCache()
	for _, v := range volumes {
		have, err := cache.find(ctx, v)
		if err != nil {
			return nil, err
		}
		if have != nil && !v.Shared && len(otherUsers(have, []inventory.App{a})) > 0 {
			return refuse("instance %s also uses its volume %s. Detach the volume from that instance, or set restore = false",
				inventory.Joined(otherUsers(have, []inventory.App{a})), v.Name)
		}
	}

	// In a joint rollout, the App and its owned upstreams stop together for one restore point.
	if takesPoint := c.Plan.Joint; !takesPoint {
		return nil, nil
	}
	pools, err := fleet.Pools(ctx, s.Volumes.Incus, poolsOf(volumes)...)
	if err != nil {
		return nil, err
	}
	var devices []string
	for _, v := range wanted {
		devices = append(devices, v.Name)
	}
	all := s.Volumes.CheckSpaceOf(ctx, pools, i, devices)
	isUpdate := c.Plan.Has(plan.Replace) && c.Plan.RestorePoint == ""
	if others := otherClientsOf(a, c); others != "" && isUpdate && c.Want.ProtectsWrites() {
		all = append(all, inventory.Refusal("%s could write to it while the new version is checked, and a rollback would remove those writes. "+
			"To update anyway, at best while nobody else writes, set rollout = { early_clients = true }", others))
	}
	for n := range all {
		all[n].Err = fmt.Errorf("upstream App %q: %w", a.Name, all[n].Err)
	}
	return all, nil
}

// whyNotRestorable returns the reason why a rollback couldn't restore the owned upstream a, or "" if it could.
func (c PlannedApp) whyNotRestorable(a inventory.App, isCluster bool) string {
	i := newestInstance(a)
	_, isInSamePlan := c.Want.Others.Versions[a.Name] // the same Terraform run may update the upstream first; this App's apply then checks again
	desired, isConfigKnown := c.Want.Others.Upstreams[a.Name]
	switch {
	case len(a.Unreachable()) > 0:
		return fmt.Sprintf("the node of %s is offline. Bring the node back", inventory.Joined(a.Unreachable()))
	case isCluster:
		return "its instances form a cluster, whose data no snapshot can restore. Set restore = false, and use the backups of that software"
	// The upstream owns an upstream itself, according to its configuration or, if that is unknown, to its instance's tag.
	case len(desired.App.Owned()) > 0 || (!isConfigKnown && i != nil && i.Config[app.KeyRestores] != ""):
		return "it has such an upstream itself, whose data would not be restored. Set restore = false in one of them"
	case i != nil && i.Config[app.KeyStack] != "":
		return fmt.Sprintf("its data is restored only with its stack %q. Set restore = false", i.Config[app.KeyStack])
	case len(c.upstreamVolumes(a)) == 0 && (isConfigKnown || i != nil):
		return "it has no volumes. Add volumes to that App, or set restore = false"
	case a.Halted() && !isInSamePlan: // stopped by running = false
		return "it has running = false, and this update would start it. Start that App first"
	case wasInterrupted(a) && !isInSamePlan:
		return fmt.Sprintf("its own last apply was interrupted. Apply App %q first", a.Name)
	}
	return ""
}

// isClustered reports whether the instances of an upstream replicate their data or share other state.
func (s *Store) isClustered(c PlannedApp, a inventory.App) bool {
	if want, known := c.Want.Others.Upstreams[a.Name]; known {
		if kind, err := s.Types.Get(want.App.Type); err == nil {
			class, _ := plan.ClassOf(kind, want.App)
			return class.AllowsRolling() // only such software lets old and new instances run together
		}
	}
	i := newestInstance(a)
	if i == nil {
		return false
	}
	// The upstream's configuration is unknown, so go by its type and its instance name. The name contains the generation only if old and new instances
	// run together.
	kind, err := s.Types.Get(i.Tags.Type)
	isSingle := len(a.Replicas) == 1
	return err == nil && kind.Type().Class.AllowsRolling() && i.Name == app.InstanceName(a.Name, isSingle, i.Tags.Replica, i.Tags.Generation)
}

// otherClientsOf describes the clients of an owned upstream besides its owner, or returns "" if none is known.
func otherClientsOf(upstream inventory.App, owner PlannedApp) string {
	if upstream.First().Config[app.KeyPorts] != "" || len(upstream.Forwards) > 0 {
		return "clients of its ports or its endpoint"
	}
	for _, raw := range owner.Observed.Project.Instances {
		name := raw.Config[app.KeyApp]
		if name != owner.Want.App.Name && slices.Contains(slices.Collect(maps.Values(app.Uses(raw.Config))), upstream.Name) {
			return fmt.Sprintf("App %q", name)
		}
	}
	return ""
}
