package members

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DeleteReplaced deletes the members that an earlier apply has replaced, and skips candidates. One of them may still be the leader. Other
// changes must wait for this, because a cluster tolerates only one change at a time.
func (m *Cluster) DeleteReplaced(ctx context.Context, leftovers []*inventory.Instance) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	for _, i := range leftovers {
		if i.Tags.Phase == app.Candidate {
			continue
		}
		if err := m.release(ctx, i, m.MayLead(i)); err != nil {
			return err
		}
		if err := m.delete(ctx, i); err != nil {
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
	if err := m.release(ctx, i, true); err != nil {
		return err
	}
	// The instance is about to leave its cluster for good. It must not count as active if this apply is interrupted and the user adds the
	// replica back.
	if err := m.Instances.Demote(ctx, i, false); err != nil {
		return err
	}
	return m.delete(ctx, i)
}

// release takes the connections away from a member, and if handOver is set, its leadership.
func (m *Cluster) release(ctx context.Context, i *inventory.Instance, handOver bool) error {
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

// delete ends the membership of an instance, and deletes it with its volumes.
func (m *Cluster) delete(ctx context.Context, i *inventory.Instance) error {
	if err := m.expel(ctx, i.Tags.Replica, i); err != nil {
		return err
	}
	if err := m.Instances.Delete(ctx, i); err != nil {
		return err
	}
	return m.Volumes.DeleteGeneration(ctx, i)
}

// expel is Leave outside the steps of a strategy, with its own log line and error text.
func (m *Cluster) expel(ctx context.Context, key string, i *inventory.Instance) error {
	m.Log(ctx, "remove "+i.Name+" from its cluster", app.IsStep())
	if err := m.Leave(ctx, key, i); err != nil {
		return fmt.Errorf("could not remove %s from the App's cluster: %w", i.Name, err)
	}
	return nil
}
