package restore

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file validates the return of a cluster, an App such as PostgreSQL or etcd, to a restore point. A cluster's restore point consists of whole volumes
// of former members (its seeds) instead of snapshots. The return forms a new cluster beside the running one, on clones of the seeds; see cluster.go.
//
// The functions report a rejected return as a Problem (inventory.Refusal), which the comments call an error. A Go error means that the check has failed.

// clusterReturnProblems returns an error if the cluster can't return to the configured restore point, and otherwise a warning that says which data
// will be restored.
func (s *Store) clusterReturnProblems(ctx context.Context, c PlannedApp) ([]inventory.Problem, error) {
	for _, i := range c.Observed.Instances() {
		if i.Tags.Phase == app.Candidate {
			return []inventory.Problem{inventory.Refusal("an interrupted update has left %s. First apply without restore_point, or delete that instance",
				i.Name)}, nil
		}
	}

	r, err := s.ReadClusterReturn(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case app.BackupID(c.Plan.RestorePoint) != "" && c.Want.App.Backup.To != "":
		return nil, nil // the name refers to a backup, which package recovery checks
	case r.Target == nil:
		return []inventory.Problem{inventory.Refusal("restore point %q does not exist. %s", c.Plan.RestorePoint, describeChoices(r.allPoints))}, nil
	}
	return append(s.spaceProblems(ctx, r.Target.seedVolumes), r.problems(c)...), nil
}

// spaceProblems returns an error if the new cluster would fill a pool that the running cluster uses. It counts each seed at its full size, because
// most members discard their clone and copy the leader's data instead.
func (s *Store) spaceProblems(ctx context.Context, seeds []volume.Stored) (all []inventory.Problem) {
	needs := map[inventory.Location]uint64{}
	for _, v := range seeds {
		needs[v.Location] += uint64(max(s.Volumes.Usage(ctx, v.Location, v.Name), 0)) // Usage is -1 if unknown
	}
	return SpaceProblems(ctx, s.Incus, needs)
}

// problems returns an error if the configured version or replicas don't fit r.Target. Otherwise it returns the warnings for the plan.
func (r ClusterReturn) problems(c PlannedApp) []inventory.Problem {
	p := r.Target
	recorded, _ := p.App(c.Want.App.Name)
	// Plan.Versions is the App type's policy for version changes. step.Upgrade means that the data would need a major upgrade first.
	if step := version.CheckStep(c.Plan.Versions, recorded.Version, c.Want.App.Version); !step.Allowed || step.Upgrade {
		return []inventory.Problem{inventory.Refusal("restore point %s has the data of version %s, which version %s can't open. "+
			"Set image to that version too", p.Name, recorded.Version, c.Want.App.Version)}
	}
	// Plan.Rendered has an entry for each configured replica.
	for _, v := range p.seedVolumes {
		if _, configured := c.Plan.Rendered[v.Config[app.KeyReplica]]; !configured {
			return []inventory.Problem{inventory.Refusal("restore point %s has volume %s of replica %q, which may have its latest data. "+
				"Return with the replicas of that time, and change them afterwards", p.Name, v.Name, v.Config[app.KeyReplica])}
		}
	}

	all := []inventory.Problem{inventory.Warning(app.WillRestoreTitle, "the data of %s returns to %s (restore point %s). "+
		"The present data becomes restore point %s, so that you can undo this", c.Want.App.Name, p.When(), p.Name, r.UndoPointName)}
	if len(p.seedVolumes) < len(p.Volumes) { // Volumes lists what the restore point should have, and seedVolumes what was found
		all = append(all, inventory.Warning("Restore point is incomplete", "restore point %s has only %d of its %d volumes. "+
			"The others may have had its latest writes", p.Name, len(p.seedVolumes), len(p.Volumes)))
	}
	return all
}

// InterruptedReturn returns a warning that explains whether the apply will complete or undo the cluster's interrupted return to a restore point. Call
// it only if there is such a return.
func (c PlannedApp) InterruptedReturn() []inventory.Problem {
	member := c.Observed.RestoredMembers()[0] // any member of the new cluster
	ending := "The old cluster still has all its data. This apply first deletes the new one"
	if isCommitted := !member.Undecided; isCommitted {
		targetPoint, undoPoint := member.Tags.Restored, member.Config[app.KeyPendingReturn]
		ending = fmt.Sprintf("This apply first completes the return to %s. The data of the old cluster becomes restore point %s", targetPoint, undoPoint)
	}
	return []inventory.Problem{inventory.Warning(app.InterruptedTitle, "an apply was interrupted during a return to a restore point. %s", ending)}
}
