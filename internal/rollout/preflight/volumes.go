package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// volumeProblems returns problems with the App's volumes, and notices about data that is moved or kept.
func (c PlannedChange) volumeProblems(ctx context.Context) ([]inventory.Problem, error) {
	var all []inventory.Problem
	for _, err := range plan.CheckVolumes(c.Want.DesiredState) {
		all = append(all, inventory.Problem{Err: err})
	}
	all = append(all, c.folderWarnings()...)
	unmounted, err := c.removedVolumeWarnings(ctx)
	if len(c.Want.App.Volumes) == 0 || err != nil {
		return append(all, unmounted...), err
	}
	all = append(all, c.poolProblems()...)
	var notices []inventory.Problem
	for _, planned := range c.Plan.Tasks {
		t := c.refreshed(planned)
		emptied, err := c.emptyVolumeProblems(ctx, t)
		if err != nil {
			return nil, err
		}
		all = slices.Concat(all, c.dataProblems(t), emptied)
		if t.Action == plan.Create && !c.Plan.Class.AllowsRolling() {
			found, err := c.dataElsewhere(ctx, t)
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
		}
		notices = append(notices, c.moveNotices(ctx, t)...)
		found, err := c.fitProblems(ctx, t)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	for _, planned := range c.Plan.Tasks {
		if !planned.Creates() {
			continue
		}
		t := c.refreshed(planned)
		found, err := c.Volumes.OfTask(c.Seen, t, planned.Replica.Node).Check(ctx, t)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}

	return slices.Concat(all, notices, c.removalNotices(), unmounted, c.slowPoolWarnings()), nil
}

// fitProblems returns problems with the names and sizes of a replica's volumes, and with the space for their copies.
func (c PlannedChange) fitProblems(ctx context.Context, t plan.Task) ([]inventory.Problem, error) {
	volumes := c.Volumes.OfTask(c.Seen, t, t.Replica.Node)
	var all []inventory.Problem
	if t.Creates() {
		tooLong, err := volumes.CheckNames(ctx, func(v volume.Volume) string {
			if c.Plan.Strategy == plan.MajorUpgrade && !v.Want.Shared {
				return app.VolumeOfGeneration(c.Want.VolumeName(t.Replica.Key, v.Want), t.Generation)
			}
			return v.Name
		})
		if err != nil {
			return nil, err
		}
		notice := ""
		if !c.Site.AtLeast(6, 16) {
			notice = "Volume name too long"
		}
		for _, err := range tooLong {
			all = append(all, inventory.Problem{WarningTitle: notice, Err: err})
		}
	}
	if volumes.Current == nil || (t.Action != plan.Replace && t.Action != plan.Update && t.Action != plan.Start) {
		return all, nil
	}
	if t.Action == plan.Replace && c.Plan.Strategy == plan.Recreate {
		all = slices.Concat(all, volumes.CheckSpace(ctx, t.MovesData), volumes.CheckExisting())
	}
	sizes, err := volumes.CheckSizes(ctx)
	return append(all, sizes...), err
}

// poolProblems checks that each volume's pool exists, and that replicas with a node-local pool can't move between nodes.
func (c PlannedChange) poolProblems() []inventory.Problem {
	pinned := c.Want.Replicas.PerNode || c.Want.Node != ""
	pin := `pin the replicas (replicas = "per-node", or deployment_mode = "standalone")`
	if c.Want.FixedName {
		pin = "set node to pin the instance"
	}
	var all []inventory.Problem
	for _, v := range c.Volumes.OfTask(c.Seen, plan.Task{}, "").All() {
		n := slices.IndexFunc(c.Site.Pools, func(p fleet.Pool) bool { return p.Name == v.Pool })
		switch {
		case v.Pool == "":
			all = append(all, inventory.Problem{Err: fmt.Errorf("volume %q has no pool: set pool, or use a profile with a root disk", v.Want.Name)})
		case n < 0:
			all = append(all, inventory.Problem{Missing: true, Err: fmt.Errorf("volume %q: storage pool %q does not exist", v.Want.Name, v.Pool)})
		case c.Site.Pools[n].Reach == fleet.Local && !v.Want.Local && !pinned && !c.Plan.Class.AllowsRolling():
			all = append(all, inventory.Problem{Err: fmt.Errorf("volume %q: replicas may move between nodes, but a volume in pool %q (%s) "+
				"is available only on the node that stores it. Choose a pool that every node can use, %s, or set local = true and local_reason",
				v.Want.Name, v.Pool, c.Site.Pools[n].Driver, pin)})
		}
	}
	return all
}

// refreshed returns t with Current taken from the server and Replica from the configuration. The planned values may be unknown or stale.
func (c PlannedChange) refreshed(t plan.Task) plan.Task {
	if t.Current == nil {
		return t
	}
	if seen := c.Seen.Replicas[t.Replica.Key]; seen != nil {
		t.Current = cmp.Or(seen.Active, t.Current)
	}
	for _, wanted := range c.Want.ReplicaList() {
		if wanted.Key == t.Replica.Key {
			t.Replica = wanted // its node may have been unknown in the plan
		}
	}
	t.Data = nil
	if c.Plan.Class == app.ExclusiveHolder && t.Action == plan.Replace {
		t.Data = plan.DataMoves(c.Seen, c.Want.DesiredState, t)
	}
	return t
}

// dataProblems returns a problem for each volume whose data would be left behind in the old pool or on the old node. A recreate update copies
// only the replica's own volumes, not shared volumes or those in `devices`.
func (c PlannedChange) dataProblems(t plan.Task) []inventory.Problem {
	if t.Current == nil || t.Action == plan.Remove {
		return nil
	}
	var all []inventory.Problem
	for _, v := range c.Want.App.Volumes {
		if now := t.Current.Mounts[v.Name].Pool; v.Existing == "" && !t.MovesData(v.Name) && now != "" && v.Pool != "" && now != v.Pool {
			all = append(all, inventory.Problem{Err: fmt.Errorf("%w: the data of volume %q of replica %q can't be moved out of pool %q: set pool = %q", inventory.ErrRefused, v.Name, t.Replica.Key, now, now)})
		}
	}
	if t.Action != plan.Replace || c.Plan.Class.AllowsRolling() || c.Want.Allows(c.Seen, t.Replica.Node, t.Current.Node) {
		return all
	}
	where := fmt.Sprintf("cluster group %q does not have that node", c.Want.Group)
	if t.Replica.Node != "" {
		where = "the replica moves to node " + t.Replica.Node
	}
	refuse := func(what, pool string) {
		all = append(all, inventory.Problem{Err: fmt.Errorf("%w: %s of replica %q is on node %s in local pool %q, but %s: its data would stay behind. "+
			"Restore the previous node, cluster_group or deployment_mode. Or remove the volume from the configuration and apply, copy its data (incus storage volume copy … --destination-target NODE), then add it to the configuration again",
			inventory.ErrRefused, what, t.Replica.Key, t.Current.Node, pool, where)})
	}
	own := map[string]bool{}
	for _, v := range c.Want.App.Volumes {
		own[v.Name] = true
		moves := t.MovesData(v.Name) || (c.Want.App.IsService() && v.Existing == "")
		if mounted := t.Current.Mounts[v.Name]; mounted.Local && !moves {
			refuse(fmt.Sprintf("volume %q", v.Name), mounted.Pool)
		}
	}
	for name, mounted := range t.Current.Mounts {
		if _, wanted := c.Want.App.Devices[name]; wanted && mounted.Local && !own[name] {
			refuse(fmt.Sprintf("the volume of device %q", name), mounted.Pool)
		}
	}
	return all
}

// dataElsewhere returns a problem for each volume that would be created empty although the replica has data for it in another pool or on
// another node.
func (c PlannedChange) dataElsewhere(ctx context.Context, t plan.Task) ([]inventory.Problem, error) {
	volumes := c.Volumes.OfTask(c.Seen, t, "")
	data, err := volumes.Data(ctx)
	if err != nil {
		return nil, err
	}
	var all []inventory.Problem
	for _, v := range volumes.Unshared() {
		places := data[v.Want.Name]
		if !isOnlyElsewhere(places, inventory.Location{Pool: v.Pool, Node: t.Replica.Node}) {
			continue
		}
		to := inventory.Location{Pool: v.Pool}
		if fleet.ReachOf(c.Site.Pools, v.Pool) == fleet.Local {
			to.Node = t.Replica.Node
		}
		all = append(all, inventory.Problem{Err: fmt.Errorf("%w: volume %q of replica %q has data in %s, but would be created empty in %s. Set the pool and node to the current location of the data, and apply. To move the data, change the pool or node in a second apply",
			inventory.ErrRefused, v.Want.Name, t.Replica.Key, places[0], to)})
	}
	return all, nil
}

// isOnlyElsewhere reports whether there is data, but none in the place of a new volume. The empty node stands for any.
func isOnlyElsewhere(data []inventory.Location, wanted inventory.Location) bool {
	isThere := func(at inventory.Location) bool {
		return at.Pool == wanted.Pool && (wanted.Node == "" || at.Node == "" || at.Node == wanted.Node)
	}
	return len(data) > 0 && !slices.ContainsFunc(data, isThere)
}

// moveNotices returns a notice for each volume whose data moves. The volume's size goes in the notice instead of a planned attribute,
// because it may change between plan and apply.
func (c PlannedChange) moveNotices(ctx context.Context, t plan.Task) []inventory.Problem {
	var all []inventory.Problem
	for _, d := range t.Data {
		size := ""
		if used := c.Volumes.Usage(ctx, d.From, t.Current.Mounts[d.Volume].Volume); used >= 0 {
			size = " (" + humanize.IBytes(uint64(used)) + ")"
		}
		when := "while the replica is stopped"
		if c.Volumes.CanCopyAhead {
			when = "while the replica runs, and what has changed meanwhile after its stop"
		}
		all = append(all, inventory.Problem{WarningTitle: "Data moves", Err: fmt.Errorf("the data of volume %s of replica %q%s is copied %s %s. "+
			"The old volume is deleted after the rollout", d.Volume, t.Replica.Key, size, d.Route(), when)})
	}
	return all
}

// removalNotices returns a notice for each removed replica whose volumes are kept. Clusters such as etcd get no notices: a removed member's
// volumes are deleted, because the other members have the data. A stack names the volumes that it leaves itself.
func (c PlannedChange) removalNotices() []inventory.Problem {
	if c.Plan.Class.AllowsRolling() || c.Want.App.IsService() {
		return nil
	}
	var all []inventory.Problem
	stays := slices.ContainsFunc(c.Plan.Tasks, func(t plan.Task) bool { return t.Current != nil && t.Action != plan.Remove })
	for _, t := range c.Plan.Tasks {
		if t.Action != plan.Remove || t.Current == nil {
			continue
		}
		var names []string
		for _, v := range c.Want.App.Volumes {
			if mounted, has := t.Current.Mounts[v.Name]; has && !v.Shared && !v.Discard {
				names = append(names, mounted.Volume)
			}
		}
		if len(names) == 0 {
			continue
		}
		text := fmt.Sprintf("replica %[1]q is removed, but its volumes are kept with their data: %[2]s. If replica %[1]q is added again, it uses that data", t.Replica.Key, inventory.Joined(names))
		if !stays {
			text += ". The new replicas don't get this data: copy it to them, or keep the old replicas"
		}
		all = append(all, inventory.Problem{WarningTitle: volume.Kept, Err: errors.New(text)})
	}
	return all
}
