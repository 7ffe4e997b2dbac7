package members

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file handles the creation of a new cluster for App types that implement renderer.Seeder. In such a cluster, one member may start with existing
// data, which the other members then copy.

// bootstrap lets the App type start a new cluster, if the plan creates one or returns to a restore point. Every joining instance calls it, but only the
// first call does the work. The other calls wait for its result.
func (m *Cluster) bootstrap(ctx context.Context, c renderer.Cluster, deadline time.Time) error {
	seeder, ok := m.Type.(renderer.Seeder)
	isNew := m.Plan.Forming || m.Plan.RestorePoint != ""
	if !ok || !isNew || c.Self.Active { // c.Self is the joining instance; if it is active, it has already been promoted
		return nil
	}

	m.bootstrapOnce.Do(func() {
		limit := m.Want.Rollout.HealthyDeadline
		timeoutErr := fmt.Errorf("the cluster has not started within %s. If its data needs more time, raise rollout.healthy_deadline", retry.Text(limit))
		ctx, stop := context.WithTimeoutCause(ctx, deadline.Sub(m.Clock.Now()), timeoutErr)
		defer stop()

		// Found (as in "to found a cluster") starts the member that has the data. It acts on the whole cluster, not on the instance that got here first.
		c.Self = renderer.Peer{}
		m.bootstrapErr = seeder.Found(ctx, c)
	})
	return m.bootstrapErr
}

// VolumeProblems returns a problem that blocks the apply if a new cluster would start without the volume of an earlier member, because that volume may
// hold the latest data. The error is for a failure to list the volumes.
func (m *Cluster) VolumeProblems(ctx context.Context) ([]inventory.Problem, error) {
	_, isSeeder := m.Type.(renderer.Seeder)
	isNewCluster := m.Plan.Forming && !m.Plan.ReplacesCluster()
	if !isSeeder || !isNewCluster || len(m.Want.App.Volumes) == 0 {
		return nil, nil
	}
	all, err := m.Volumes.OfMembers(ctx)
	if err != nil {
		return nil, err
	}

	omitted := leftOut(all, m.Plan.Rendered)
	if len(omitted) == 0 {
		return nil, nil
	}

	return []inventory.Problem{inventory.Refusal("the new cluster would start without the volumes of some earlier replicas, which may have the latest "+
		"data: %s. Create it with the replicas that it had, and change them afterwards. To do without such a volume, delete it, or give it a name "+
		"that doesn't begin with %q", strings.Join(omitted, ", "), m.Want.App.Name+"-")}, nil
}

// leftOut returns the names and locations of the retained volumes that belong to none of the configured replicas. Volumes of candidates, the new
// instances that were never promoted, don't count.
func leftOut(memberVolumes []volume.Stored, replicas map[string]plan.Rendered) (names []string) {
	for _, v := range memberVolumes {
		_, configured := replicas[v.Config[app.KeyReplica]]
		isRetained := v.Config[app.KeyRetain] != "false" && v.Config[app.KeyPhase] != string(app.Candidate)
		if !configured && isRetained {
			names = append(names, fmt.Sprintf("%s in %s", v.Name, v.Location))
		}
	}
	return names
}
