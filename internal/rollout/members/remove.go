package members

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DeleteReplaced deletes the leftover members that an earlier apply has replaced but not deleted. It skips candidates, the new instances that were
// never promoted. A leftover member may still be the leader, in which case it hands over first. DeleteReplaced must run before any other change, because
// a cluster tolerates only one change at a time.
func (m *Cluster) DeleteReplaced(ctx context.Context, leftovers []*inventory.Instance) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	for _, i := range leftovers {
		if i.Tags.Phase == app.Candidate {
			continue
		}
		if err := m.drainMember(ctx, i, m.MayLead(i)); err != nil {
			return err
		}
		if err := m.deleteMember(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// Remove deletes the active instance of a replica that is no longer configured, if the cluster tolerates that.
func (m *Cluster) Remove(ctx context.Context, i *inventory.Instance) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	if err := m.Tolerates(ctx, i.Tags.Replica, i.Name, renderer.StepRemove); err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	mayHaveOwnWrites, err := m.MayHaveOwnWrites(ctx, i)
	if err != nil {
		return err
	}
	if keepsVolumes := i.Config[app.KeyRebuilds] == i.Name; keepsVolumes != mayHaveOwnWrites {
		tags := map[string]string{app.KeyRebuilds: ""}
		if mayHaveOwnWrites {
			tags[app.KeyRebuilds] = i.Name
		}
		if err := m.Instances.Tag(ctx, i.Name, i.Description, tags); err != nil {
			return err
		}
	}

	const handOver = true // an active instance may be the leader
	if err := m.drainMember(ctx, i, handOver); err != nil {
		return err
	}

	// The instance is about to leave its cluster for good. It must not count as active if this apply is interrupted and the user adds the
	// replica back.
	const turnOffRestarts = false
	if err := m.Instances.Demote(ctx, i, turnOffRestarts); err != nil {
		return err
	}
	return m.deleteMember(ctx, i)
}

// drainMember moves client traffic away from a member and waits for its connections to finish. If handOver is set, it first transfers the leadership.
func (m *Cluster) drainMember(ctx context.Context, i *inventory.Instance, handOver bool) error {
	if handOver {
		if err := m.HandOver(ctx, i.Tags.Replica, i.Name); err != nil {
			return err
		}
	}
	if err := m.Router.Withdraw(ctx, i); err != nil {
		return fmt.Errorf("could not update the Apps that use this App as an upstream: %w", err)
	}
	return m.Router.Drain(ctx, i)
}

// deleteMember removes an instance from the cluster, and deletes it together with its volumes.
func (m *Cluster) deleteMember(ctx context.Context, i *inventory.Instance) error {
	if err := m.removeFromCluster(ctx, i.Tags.Replica, i); err != nil {
		return err
	}
	if err := m.Instances.Delete(ctx, i); err != nil {
		return err
	}
	return m.Volumes.DeleteGeneration(ctx, i)
}

// removeFromCluster calls Leave, and adds a log line and context to the error. It is for removals that are not a step of an update strategy.
func (m *Cluster) removeFromCluster(ctx context.Context, key string, i *inventory.Instance) error {
	m.Log(ctx, "remove "+i.Name+" from its cluster", app.StepLogFields())
	if err := m.Leave(ctx, key, i); err != nil {
		return fmt.Errorf("could not remove %s from the App's cluster: %w", i.Name, err)
	}
	return nil
}
