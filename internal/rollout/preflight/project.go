package preflight

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/project"
)

// newcomer is an instance that a task would create.
type newcomer struct {
	project.Instance
	task plan.Task
	node string // empty if the node isn't chosen yet, or if the server is standalone
}

// newcomers returns the instances that the run would create, with the settings of their profiles.
func (c PlannedChange) newcomers() []newcomer {
	var all []newcomer
	for _, t := range c.Plan.Tasks {
		if !t.Creates() {
			continue
		}
		n := newcomer{task: c.refreshed(t), Instance: project.Instance{VM: c.Want.App.VM}}
		n.Config, n.Devices = c.Site.Expand(c.Plan.Rendered[t.Replica.Key].Spec)
		for _, v := range c.Volumes.OfTask(c.Seen, n.task, "").All() {
			n.Devices[v.Want.Name] = map[string]string{"type": "disk", "path": v.Want.Path, "pool": v.Pool, "source": v.Name}
		}
		n.node = c.expectedNode(n.task)
		all = append(all, n)
	}
	return all
}

// expectedNode returns the node of a replica after the run; empty if it isn't chosen yet, or if the server is standalone.
func (c PlannedChange) expectedNode(t plan.Task) string {
	if c.Site.Mode != fleet.Cluster {
		return ""
	}
	if old := t.Current; old != nil && (!t.Creates() || (t.Replica.Node == "" && !t.Leaves && c.Want.Allows(c.Seen, "", old.Node))) {
		return old.Node
	}
	return t.Replica.Node
}

// newcomerProblems returns the reasons why the project or the hosts would refuse the new instances.
func (c PlannedChange) newcomerProblems(ctx context.Context) ([]inventory.Problem, error) {
	newcomers := c.newcomers()
	if len(newcomers) == 0 {
		return nil, nil
	}
	in := projectCheck{PlannedChange: c, rules: c.Site.Rules}
	in.instances(newcomers)
	in.nodes(newcomers)
	if err := errors.Join(in.snapshots(ctx, newcomers), in.limits(ctx, newcomers)); err != nil {
		return nil, err
	}
	return once(slices.Concat(in.found, c.sharingProblems(newcomers), c.hardwareProblems(ctx, newcomers))), nil
}

// projectCheck compares a run with the restrictions and limits of its project.
type projectCheck struct {
	PlannedChange
	rules project.Rules
	found []inventory.Problem
}

// add records problems. notice is the title of a warning, or empty for a refusal.
func (c *projectCheck) add(notice string, errs ...error) {
	for _, err := range errs {
		if err != nil {
			c.found = append(c.found, inventory.Problem{WarningTitle: notice, Err: err})
		}
	}
}

func (c *projectCheck) instances(newcomers []newcomer) {
	const imageNotice = "Project may refuse the image"
	if ref, remote, err := plan.ResolveImage(c.Want.App.Image, c.Remotes); err == nil {
		notice := ""
		if c.Want.Expected.Fingerprint != "" || ref.Fingerprint != "" { // the server may have the image already
			notice = imageNotice
		}
		c.add(notice, c.rules.CheckImageServer(remote.Server))
	}
	c.add(imageNotice, c.rules.CheckDownloadedImages(c.Site.Server))
	for _, n := range newcomers {
		c.add("", c.rules.CheckInstance(n.Instance)...)
		c.add("", c.rules.CheckDeclared(n.Instance)...)
		if c.Plan.StableNames && n.task.Current != nil && inventory.HasCloudInit(n.Config) && c.rules.ProtectsVolatileKeys(n.VM) {
			c.add("cloud-init may run again", fmt.Errorf("the update renames instances, and project %q doesn't let the provider keep their cloud-init ID. "+
				"If a renamed instance starts again, for example in a rollback, cloud-init repeats its commands. To avoid this, set %s = allow on the project",
				c.rules.Name, project.LowLevelKey(n.VM)))
		}
	}
}

func (c *projectCheck) nodes(newcomers []newcomer) {
	if c.Site.Mode != fleet.Cluster || !c.rules.Restricted() {
		return
	}
	if c.Site.Server.Config["cluster.https_address"] == nil { // Incus shows its configuration only to administrators
		c.add("", c.rules.CheckTargeting())
	}
	for _, n := range newcomers {
		if node, known := c.Site.Fleet.Node(n.task.Replica.Node); known {
			c.add("", c.rules.CheckNode(node.Name, node.Groups))
		}
		for _, move := range n.task.Data {
			if move.From.Node != "" && move.Where != "" && c.Site.AtLeast(6, 22) {
				c.add("", fmt.Errorf("volume %q can't move %s, because Incus forbids copies between nodes in the restricted project %q. "+
					"Keep the replica on its node", move.Volume, move.Route(), c.rules.Name))
			}
		}
	}
}

func (c *projectCheck) snapshots(ctx context.Context, newcomers []newcomer) error {
	blocked := c.rules.CheckSnapshots()
	if blocked == nil || c.Plan.Class != app.ExclusiveHolder || c.Plan.Strategy == plan.MajorUpgrade {
		return nil
	}
	for _, n := range newcomers {
		volumes := c.Volumes.OfTask(c.Seen, n.task, "")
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
	leftovers := slices.ContainsFunc(c.Plan.Tasks, func(t plan.Task) bool { return t.Candidate != nil || len(t.Discard) > 0 })
	if !c.rules.Limited() || leftovers { // the run reuses or deletes leftovers, so the present use says too little
		return nil
	}
	state, err := c.Incus.GetProjectState(ctx, c.rules.Name)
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
			if (!c.Plan.Class.Atomic() && replaces) || (c.Plan.Class.Rolls() && c.Plan.Has(plan.Create)) {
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
