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

// found lets a renderer.Seeder start a new cluster. Only the first call does that, and the others wait for its result.
func (m *Cluster) found(ctx context.Context, c renderer.Cluster, deadline time.Time) error {
	seeder, ok := m.Type.(renderer.Seeder)
	isNew := m.Plan.Forming || m.Plan.RestorePoint != ""
	if !ok || !isNew || c.Self.Active {
		return nil
	}

	m.founding.Do(func() {
		limit := m.Want.Rollout.HealthyDeadline
		late := fmt.Errorf("the cluster has not started within %s. If its data needs more time, raise rollout.healthy_deadline", retry.Text(limit))
		ctx, stop := context.WithTimeoutCause(ctx, deadline.Sub(m.Clock.Now()), late)
		defer stop()

		c.Self = renderer.Peer{}
		m.foundErr = seeder.Found(ctx, c)
	})
	return m.foundErr
}

// VolumeProblems refuses a new cluster that would leave out the volume of an earlier member. That member may have had the latest data.
func (m *Cluster) VolumeProblems(ctx context.Context) ([]inventory.Problem, error) {
	if _, seeds := m.Type.(renderer.Seeder); !seeds || !m.Plan.Forming || m.Plan.Reforms() || len(m.Want.App.Volumes) == 0 {
		return nil, nil
	}
	all, err := m.Volumes.OfMembers(ctx)
	if err != nil {
		return nil, err
	}

	left := leftOut(all, m.Plan.Rendered)
	if len(left) == 0 {
		return nil, nil
	}

	return []inventory.Problem{inventory.Refusal("the new cluster would start without the volumes of some earlier replicas, which may have the latest "+
		"data: %s. Create it with the replicas that it had, and change them afterwards. To do without such a volume, delete it, or give it a name "+
		"that doesn't begin with %q", strings.Join(left, ", "), m.Want.App.Name+"-")}, nil
}

// leftOut names the volumes that outlast their App, and that none of some replicas gets.
func leftOut(ofMembers []volume.Stored, replicas map[string]plan.Rendered) (names []string) {
	for _, v := range ofMembers {
		_, configured := replicas[v.Config[app.KeyReplica]]
		stays := v.Config[app.KeyRetain] != "false" && v.Config[app.KeyPhase] != string(app.Candidate)
		if !configured && stays {
			names = append(names, fmt.Sprintf("%s in %s", v.Name, v.Location))
		}
	}
	return names
}
