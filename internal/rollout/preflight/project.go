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

// This file checks new instances against the restrictions (restricted.*) and limits (limits.*) of their Incus project, so that Incus doesn't reject
// them in the middle of a rollout.

// plannedInstance is an instance that a task of the plan would create.
type plannedInstance struct {
	project.Instance
	task plan.Task
	node string // empty if the node isn't chosen yet, or if the server is standalone
}

// plannedInstances returns the instances that the apply would create, including their volumes and the settings of their profiles.
func (c PlannedChange) plannedInstances() []plannedInstance {
	var all []plannedInstance
	for _, t := range c.Plan.Tasks {
		if !t.Creates() {
			continue
		}

		n := plannedInstance{task: c.refreshed(t), Instance: project.Instance{VM: c.Want.App.VM}}
		n.Config, n.Devices = c.Site.Expand(c.Plan.Rendered[t.Replica.Key].Spec)
		for _, v := range c.Volumes.OfTask(c.Seen, n.task, anyNode).All() {
			n.Devices[v.Want.Name] = map[string]string{"type": "disk", "path": v.Want.Path, "pool": v.Pool, "source": v.Name}
		}
		n.node = c.expectedNode(n.task)
		all = append(all, n)
	}
	return all
}

// expectedNode returns the node of a replica after the apply. It returns "" if the node isn't chosen yet, or if the server is standalone.
func (c PlannedChange) expectedNode(t plan.Task) string {
	if c.Site.Mode != fleet.Cluster {
		return ""
	}

	if old := t.Current; old != nil {
		const notPinned = ""
		mayReuseNode := t.Replica.Node == notPinned && !t.Leaves // the replica is neither pinned nor required to move
		if !t.Creates() || (mayReuseNode && c.Want.Allows(c.Seen, notPinned, old.Node)) {
			return old.Node
		}
	}
	return t.Replica.Node
}

// newInstanceProblems returns the reasons why the project or the hosts would reject the new instances.
func (c PlannedChange) newInstanceProblems(ctx context.Context) ([]inventory.Problem, error) {
	planned := c.plannedInstances()
	if len(planned) == 0 {
		return nil, nil
	}

	check := projectCheck{PlannedChange: c, rules: c.Site.Rules}
	check.checkInstances(planned)
	check.checkNodes(planned)
	if err := errors.Join(check.checkSnapshots(ctx, planned), check.checkLimits(ctx, planned)); err != nil {
		return nil, err
	}
	return deduplicate(slices.Concat(check.problems, c.sharingProblems(planned), c.hardwareProblems(ctx, planned))), nil
}

// projectCheck collects the conflicts between a planned change and the restrictions and limits of its project.
type projectCheck struct {
	PlannedChange
	rules    project.Rules
	problems []inventory.Problem
}

// asError, in place of a warning title, makes a problem stop the rollout.
const asError = ""

// add records each non-nil error as a problem. The problems are warnings unless warningTitle is asError.
func (c *projectCheck) add(warningTitle string, errs ...error) {
	for _, err := range errs {
		if err != nil {
			c.problems = append(c.problems, inventory.Problem{WarningTitle: warningTitle, Err: err})
		}
	}
}

// checkInstances checks that the project allows the image, and the configuration and devices of each new instance.
func (c *projectCheck) checkInstances(planned []plannedInstance) {
	const imageWarning = "Project may refuse the image"
	if ref, remote, err := plan.ResolveImage(c.Want.App.Image, c.Remotes); err == nil {
		warningTitle := asError
		if c.Want.Expected.Fingerprint != "" || ref.Fingerprint != "" { // the server may have the image already
			warningTitle = imageWarning
		}
		c.add(warningTitle, c.rules.CheckImageServer(remote.Server))
	}
	c.add(imageWarning, c.rules.CheckDownloadedImages(c.Site.Server))

	for _, n := range planned {
		c.add(asError, c.rules.CheckInstance(n.Instance)...)
		c.add(asError, c.rules.CheckRequiredLimits(n.Instance)...)
		isRenamed := c.Plan.StableNames && n.task.Current != nil // the new instance takes over the name of the old one
		// A rename gives an instance a new cloud-init ID, and restoring the old ID means writing a volatile.* key.
		if isRenamed && inventory.HasCloudInit(n.Config) && c.rules.ProtectsVolatileKeys(n.VM) {
			c.add("cloud-init may run again", fmt.Errorf("the update renames instances, and project %q doesn't let the provider keep their cloud-init ID. "+
				"If a renamed instance starts again, for example in a rollback, cloud-init repeats its commands. To avoid this, set %s = allow on the project",
				c.rules.Name, project.LowLevelKey(n.VM)))
		}
	}
}

// checkNodes checks that a restricted project lets the provider place instances on their nodes, and copy volumes between nodes.
func (c *projectCheck) checkNodes(planned []plannedInstance) {
	if c.Site.Mode != fleet.Cluster || !c.rules.Restricted() {
		return
	}
	isAdministrator := c.Site.Server.Config["cluster.https_address"] != nil // Incus shows its configuration only to administrators
	if !isAdministrator {
		c.add(asError, c.rules.CheckTargeting())
	}

	for _, n := range planned {
		if node, known := c.Site.Fleet.Node(n.task.Replica.Node); known {
			c.add(asError, c.rules.CheckNode(node.Name, node.Groups))
		}
		for _, move := range n.task.Data { // the volumes that move to another pool or node
			changesNode := move.From.Node != "" && move.Where != "" // Where is the target node or cluster group
			if changesNode && c.Site.AtLeast(6, 22) {               // Incus forbids such a copy since 6.22
				c.add(asError, fmt.Errorf("volume %q can't move %s, because Incus forbids copies between nodes in the restricted project %q. "+
					"Keep the replica on its node", move.Volume, move.Route(), c.rules.Name))
			}
		}
	}
}

// checkSnapshots handles a project that forbids the snapshots which a recreate update needs for its rollback. That is an error for a volume that
// already has data, and a warning about later updates for a new volume. A recreate update stops the old instance before it starts the new one,
// and is used if only one instance at a time can use the data (app.ExclusiveHolder).
func (c *projectCheck) checkSnapshots(ctx context.Context, planned []plannedInstance) error {
	blocked := c.rules.CheckSnapshots()
	if blocked == nil || c.Plan.Class != app.ExclusiveHolder || c.Plan.Strategy == plan.MajorUpgrade {
		return nil
	}

	for _, n := range planned {
		volumes := c.Volumes.OfTask(c.Seen, n.task, anyNode)
		existingLocations, err := volumes.Data(ctx)
		if err != nil {
			return err
		}
		for _, v := range volumes.Unshared() { // those that no other replica writes to
			switch name := v.Want.Name; {
			case n.task.MovesData(name): // the volume is copied, so it needs no snapshot
			case len(existingLocations[name]) > 0:
				c.add(asError, fmt.Errorf("a rollback needs a snapshot of volume %q, but %w", name, blocked))
			default:
				c.add("Updates need snapshots", fmt.Errorf("later updates will be refused, because %w", blocked))
			}
		}
	}
	return nil
}

// checkLimits checks that the project's limits leave room for the additional instances and volumes that exist during the rollout.
func (c *projectCheck) checkLimits(ctx context.Context, planned []plannedInstance) error {
	hasLeftovers := slices.ContainsFunc(c.Plan.Tasks, func(t plan.Task) bool { return t.Candidate != nil || len(t.Discard) > 0 })
	if !c.rules.HasLimits() || hasLeftovers { // current usage would count leftover instances, which the apply reuses or deletes
		return nil
	}

	state, err := c.Incus.GetProjectState(ctx, c.rules.Name)
	if errors.Is(err, incus.ErrForbidden) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("could not read the limits of project %s: %w", c.rules.Name, err)
	}

	demand, hasReplacement := project.Demand{}, false
	for _, n := range planned {
		if n.task.Action == plan.Replace {
			// Only a blue-green rollout keeps all old instances until its end. Other rollouts need room for one replacement at a time.
			isBlueGreen := c.Plan.Class.Atomic()
			alreadyCounted := !isBlueGreen && hasReplacement
			// A rolling update may replace instances before it adds any, and so use the room that is counted for the added replicas.
			usesRoomOfAddedReplica := c.Plan.Class.AllowsRolling() && c.Plan.Has(plan.Create)
			if alreadyCounted || usesRoomOfAddedReplica {
				continue
			}
			hasReplacement = true
		}
		demand.AddInstance(n.Instance)
		for _, move := range n.task.Data {
			demand.AddDisk(move.Pool, move.Size)
		}
	}

	warningTitle := "Project limit reached" // only a warning for new replicas: the same apply may first delete other instances
	if hasReplacement {
		warningTitle = asError
	}
	c.add(warningTitle, c.rules.CheckLimits(*state, demand)...)
	return nil
}
