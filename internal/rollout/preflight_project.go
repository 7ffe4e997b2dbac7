package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/project"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// newcomer is an instance that a task would create.
type newcomer struct {
	project.Instance
	task plan.Task
	node string // empty if the node isn't chosen yet, or if the server is standalone
}

// newcomers returns the instances that the run would create, with the settings of their profiles.
func (r *run) newcomers() ([]newcomer, error) {
	if !r.plan.Has(plan.Create, plan.Replace) {
		return nil, nil
	}
	var all []newcomer
	for _, t := range r.plan.Tasks {
		if t.Action != plan.Create && t.Action != plan.Replace {
			continue
		}
		n := newcomer{task: r.refreshed(t), Instance: project.Instance{VM: r.want.App.VM, Config: map[string]string{}, Devices: map[string]map[string]string{}}}
		for _, profile := range r.profiles {
			maps.Copy(n.Config, profile.Config)
			maps.Copy(n.Devices, profile.Devices)
		}
		spec := r.plan.Rendered[t.Replica.Key].Spec
		maps.Copy(n.Config, spec.Config)
		maps.Copy(n.Config, spec.InPlace.Config)
		maps.Copy(n.Devices, spec.Devices)
		for _, v := range r.volumesOf(n.task, "").All() {
			n.Devices[v.Want.Name] = map[string]string{"type": "disk", "path": v.Want.Path, "pool": v.Pool, "source": v.Name}
		}
		if r.server.Mode == fleet.Cluster {
			n.node = n.task.Replica.Node
			if old := n.task.Current; n.node == "" && old != nil && r.want.Allows(r.seen, "", old.Node) {
				n.node = old.Node
			}
		}
		all = append(all, n)
	}
	return all, nil
}

// newcomerProblems returns the reasons why the project or the hosts would refuse the new instances.
func (r *run) newcomerProblems(ctx context.Context) ([]inventory.Problem, error) {
	newcomers, err := r.newcomers()
	if err != nil || len(newcomers) == 0 {
		return nil, err
	}
	name := cmp.Or(r.reader().Project(), "default")
	read, err := r.Incus.GetProject(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("could not read project %s: %w", name, err)
	}
	r.server.rules = project.Rules(*read)
	c := projectCheck{run: r, rules: r.server.rules}
	c.instances(newcomers)
	if err := errors.Join(c.nodes(ctx, newcomers), c.snapshots(ctx, newcomers), c.limits(ctx, newcomers)); err != nil {
		return nil, err
	}
	all := slices.Concat(c.found, sharingProblems(r, newcomers), hardwareProblems(ctx, r.Incus, r.server.rules, newcomers))
	said := map[string]bool{} // replicas often have the same problem
	return slices.DeleteFunc(all, func(p inventory.Problem) bool {
		again := said[p.Err.Error()]
		said[p.Err.Error()] = true
		return again
	}), nil
}

// projectCheck compares a run with the restrictions and limits of its project.
type projectCheck struct {
	run   *run
	rules project.Rules
	found []inventory.Problem
}

// add records problems. notice is the title of a warning, or empty for a refusal.
func (c *projectCheck) add(notice string, errs ...error) {
	for _, err := range errs {
		if err != nil {
			c.found = append(c.found, inventory.Problem{Notice: notice, Err: err})
		}
	}
}

func (c *projectCheck) instances(newcomers []newcomer) {
	const imageNotice = "Project may refuse the image"
	r := c.run
	if ref, remote, err := plan.ResolveImage(r.want.App.Image, r.Remotes); err == nil {
		notice := ""
		if r.want.Expected.Fingerprint != "" || ref.Fingerprint != "" { // the server may have the image already
			notice = imageNotice
		}
		c.add(notice, c.rules.CheckImageServer(remote.Server))
	}
	c.add(imageNotice, c.rules.CheckDownloadedImages(r.server.version))
	for _, n := range newcomers {
		c.add("", c.rules.CheckInstance(n.Instance)...)
		c.add("", c.rules.CheckDeclared(n.Instance)...)
		if r.plan.StableNames && n.task.Current != nil && inventory.HasCloudInit(n.Config) && c.rules.ProtectsVolatileKeys(n.VM) {
			c.add("cloud-init may run again", fmt.Errorf("the update renames instances, and project %q doesn't let the provider keep their cloud-init ID. "+
				"If a renamed instance starts again, for example in a rollback, cloud-init repeats its commands. To avoid this, set %s = allow on the project",
				c.rules.Name, project.LowLevelKey(n.VM)))
		}
	}
}

func (c *projectCheck) nodes(ctx context.Context, newcomers []newcomer) error {
	r := c.run
	if r.server.Mode != fleet.Cluster || !c.rules.Restricted() {
		return nil
	}
	info, err := r.Incus.GetServer(ctx)
	if err != nil {
		return err
	}
	if info.Config["cluster.https_address"] == nil { // Incus shows its configuration only to administrators
		c.add("", c.rules.CheckTargeting())
	}
	for _, n := range newcomers {
		if node, known := r.server.Node(n.task.Replica.Node); known {
			c.add("", c.rules.CheckNode(node.Name, node.Groups))
		}
		for _, move := range n.task.Data {
			if move.From.Node != "" && move.Where != "" && r.server.atLeast(6, 22) {
				c.add("", fmt.Errorf("volume %q can't move %s, because Incus forbids copies between nodes in the restricted project %q. "+
					"Keep the replica on its node", move.Volume, move.Route(), c.rules.Name))
			}
		}
	}
	return nil
}

func (c *projectCheck) snapshots(ctx context.Context, newcomers []newcomer) error {
	r, blocked := c.run, c.rules.CheckSnapshots()
	if blocked == nil || r.plan.Class != app.ExclusiveHolder || r.plan.Strategy == plan.MajorUpgrade {
		return nil
	}
	for _, n := range newcomers {
		volumes := r.volumesOf(n.task, "")
		data, err := volumes.Data(ctx)
		if err != nil {
			return err
		}
		for _, v := range volumes.Own() {
			switch name := v.Want.Name; {
			case n.task.MovesData(name):
			case len(data[name]) > 0:
				c.add("", fmt.Errorf("a rollback needs a snapshot of volume %q, but %w", name, blocked))
			default:
				c.add("Updates need snapshots", fmt.Errorf("later updates will be refused, because %w", blocked))
			}
		}
	}
	return nil
}

func (c *projectCheck) limits(ctx context.Context, newcomers []newcomer) error {
	r := c.run
	leftovers := slices.ContainsFunc(r.plan.Tasks, func(t plan.Task) bool { return t.Candidate != nil || len(t.Discard) > 0 })
	if !c.rules.Limited() || leftovers { // the run reuses or deletes leftovers, so the present use says too little
		return nil
	}
	state, err := r.Incus.GetProjectState(ctx, c.rules.Name)
	if errors.Is(err, incus.ErrForbidden) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("could not read the limits of project %s: %w", c.rules.Name, err)
	}
	demand, replaces := project.Demand{}, false
	for _, n := range newcomers {
		if n.task.Action == plan.Replace {
			// Only a blue-green rollout keeps all old instances until its end. A cluster may replace members before it adds any.
			if !r.plan.Class.Atomic() && replaces || r.plan.Class.Rolls() && r.plan.Has(plan.Create) {
				continue
			}
			replaces = true
		}
		demand.AddInstance(n.Instance)
		for _, move := range n.task.Data {
			demand.AddDisk(move.Pool, move.Size)
		}
	}
	notice := "Project limit reached" // only a warning for new replicas: the same apply may first delete other instances
	if replaces {
		notice = ""
	}
	c.add(notice, c.rules.CheckLimits(*state, demand)...)
	return nil
}

// atLeast reports whether the server has the given release of Incus, or a later one.
func (s server) atLeast(major, minor int64) bool {
	v, err := version.Parse(s.version)
	return err == nil && (v.Number(0) > major || v.Number(0) == major && v.Number(1) >= minor)
}

// candidates returns the nodes that may get an instance of a cluster group, or of any group if group is empty.
func (s server) candidates(group string) []fleet.Node {
	nodes := s.Nodes
	if group != "" {
		nodes = s.Group(group)
	}
	return slices.DeleteFunc(slices.Clone(nodes), func(n fleet.Node) bool { return s.rules.CheckNode(n.Name, n.Groups) != nil })
}
