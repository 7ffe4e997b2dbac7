package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file repairs a cluster whose members were stopped or deleted outside Terraform, before an apply makes its own changes. It mostly concerns App types
// that implement renderer.Recoverer, which need all their instances running to recover from a complete outage.
//
// Want.Prior.Generations has an entry for each replica in Terraform's state, and so shows which replicas have existed. The action plan.Skip means that a
// replica's node is offline, and Seen.Hidden names the instances on offline nodes that may be members. Plan.Forming means that the apply forms a
// new cluster, so there is nothing to repair.

// downMembers returns a description of each member that is stopped or deleted. It returns nil unless the App type is a renderer.Recoverer.
func (m *Cluster) downMembers() (all []string) {
	if _, ok := m.Type.(renderer.Recoverer); !ok || m.Plan.Forming {
		return nil
	}
	for _, t := range m.Plan.Tasks {
		switch _, isInState := m.Want.Prior.Generations[t.Replica.Key]; {
		case t.Action == plan.Create && isInState:
			all = append(all, fmt.Sprintf("the instance of replica %q was deleted", t.Replica.Key))
		case t.Action != plan.Skip && t.Current != nil && !t.Current.Running():
			all = append(all, t.Current.Name+" is stopped")
		}
	}
	return all
}

// RecoveryWarnings tells the user how the apply will recover a cluster with stopped or missing members.
func (m *Cluster) RecoveryWarnings(ctx context.Context) []inventory.Problem {
	const title = "Cluster members are down"
	recoverer, ok := m.Type.(renderer.Recoverer)
	allMembersDeleted := m.Plan.Forming && !m.Plan.ReplacesCluster() && len(m.Want.Prior.Generations) > 0
	if ok && allMembersDeleted {
		return []inventory.Problem{{WarningTitle: title, Err: errors.New("all members were deleted. The apply creates a new cluster. " +
			"The cluster starts empty unless the App's volumes or an upstream still have the data")}}
	}

	down := m.downMembers()
	if len(down) == 0 {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, retry.RecoveryTimeout)
	defer stop()
	recovery := recoverer.Recovery(ctx, m.clusterView(m.Seen, noReplica, noInstance))
	return []inventory.Problem{{WarningTitle: title, Err: fmt.Errorf("%s.\n\n%s", strings.Join(down, ", "), recovery)}}
}

// Recover starts all stopped members if the App type is a renderer.Recoverer or a renderer.Elector. Even members that will be deleted are started,
// because they may have the latest data. Failures are only warnings, because the update may fix them. Later steps check the cluster before they change it.
func (m *Cluster) Recover(ctx context.Context) {
	const title = "Cluster recovery incomplete"
	recoverer, ok := m.Type.(renderer.Recoverer)
	_, isElector := m.Type.(renderer.Elector)
	startsAll := ok || (isElector && m.Plan.Order == plan.Members)
	if !startsAll || m.Plan.Forming {
		return
	}

	m.hadDownMembers = len(m.downMembers()) > 0
	for _, t := range m.Plan.Tasks {
		for _, i := range append([]*inventory.Instance{t.Current}, t.Discard...) { // Discard holds the leftovers of earlier applies
			if i == nil || i.Running() || i.Frozen() || t.Action == plan.Skip {
				continue
			}
			if err := m.startMember(ctx, t, i); err != nil && i == t.Current { // no warning for a leftover candidate, which may be only partly created
				m.Warn(title, "could not start %s: %s.", i.Name, err)
			}
		}
	}

	if mayHaveOfflineMembers := len(m.Seen.Hidden) > 0 || m.Plan.Has(plan.Skip); mayHaveOfflineMembers || !ok {
		return // the App type could mistake a member on an offline node for a deleted one
	}
	c, err := m.Read(ctx, noReplica, noInstance)
	if err == nil {
		err = recoverer.Recover(ctx, c)
	}
	if err != nil {
		m.Warn(title, "%s.", err)
	}
}

// startMember starts a stopped instance, and waits until it has an address.
func (m *Cluster) startMember(ctx context.Context, t plan.Task, i *inventory.Instance) error {
	m.Log(ctx, "start "+i.Name, app.StepLogFields())
	if i == t.Current && len(m.Want.App.Upstreams) > 0 {
		m.Router.TryRefreshUpstreams(ctx, i) // the instance may read the addresses of its upstreams only when it starts
	}
	if err := m.Instances.Start(ctx, i.Name); err != nil {
		return err
	}

	// If a later step of the plan was going to start this instance, leave its recorded state as stopped, so that the step still waits for it to become
	// healthy.
	startedByLaterStep := i == t.Current && (t.Action == plan.Start || t.WasStopped())
	if !startedByLaterStep {
		i.State = inventory.Running
	}
	return m.Checker.AwaitAddress(ctx, &health.Monitored{Name: i.Name, Started: true}, m.Clock.Now().Add(m.Want.Rollout.HealthyDeadline))
}

// ForgetDeleted removes replicas from the cluster if their instances were deleted outside Terraform and they are no longer configured. The
// plan has no task for such a replica, but its member would still count toward the quorum. After an error, key names the replica.
func (m *Cluster) ForgetDeleted(ctx context.Context) (key string, err error) {
	mayHaveOfflineMembers := len(m.Seen.Hidden) > 0
	if m.Plan.Forming || mayHaveOfflineMembers {
		return "", nil
	}
	generationsInState := m.Want.Prior.Generations
	for _, key := range slices.Sorted(maps.Keys(generationsInState)) {
		if slices.ContainsFunc(m.Plan.Tasks, func(t plan.Task) bool { return t.Replica.Key == key }) {
			continue
		}
		// The instance is gone, so reconstruct its name, by which the member is removed.
		const isSingleReplica = false
		deleted := &inventory.Instance{Name: app.InstanceName(m.Want.App.Name, isSingleReplica, key, generationsInState[key])}
		if err := m.removeFromCluster(ctx, key, deleted); err != nil {
			return key, fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
	}
	return "", nil
}
