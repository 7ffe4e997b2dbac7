package upgrade

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/members"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Check returns a problem if the plan is a major upgrade, and the data can't be upgraded. After an interrupted upgrade the instances may
// be stopped, so the check is deferred until the apply has restarted them.
func Check(ctx context.Context, m *members.Cluster) []inventory.Problem {
	if m.Plan.Strategy != plan.MajorUpgrade || m.Seen.Upgrading() {
		return nil
	}
	if _, err := checkWriter(ctx, m); err != nil {
		return []inventory.Problem{{Err: fmt.Errorf("can't upgrade from %s to %s: %s", m.Plan.From, m.Plan.To, describe(err))}}
	}
	return nil
}

// findWriter returns the instance that accepts writes. It returns an error if the App type can't upgrade the data.
func findWriter(ctx context.Context, m *members.Cluster) (renderer.Writer, error) {
	upgrader, ok := m.Type.(renderer.Upgrader)
	if !ok {
		return renderer.Writer{}, fmt.Errorf("the App type %s does not support major upgrades", m.Want.App.Type)
	}
	c, err := m.Read(ctx, m.Plan.Tasks[0].Replica.Key, "")
	if err != nil {
		return renderer.Writer{}, err
	}
	return upgrader.CheckUpgrade(ctx, c)
}

// checkWriter returns the instance that accepts writes, and checks that its data and volumes can be upgraded.
func checkWriter(ctx context.Context, m *members.Cluster) (renderer.Writer, error) {
	writer, err := findWriter(ctx, m)
	if err != nil {
		return writer, err
	}
	_, old := m.Seen.Find(writer.Instance)
	if old == nil {
		return writer, fmt.Errorf("the primary is instance %s, which another user or process created during this run", writer.Instance)
	}
	for _, v := range m.Want.App.Volumes {
		if old.OwnDevices[v.Name]["path"] != v.Path {
			return writer, fmt.Errorf("volume %q is new or has a new path. First apply that change with the previous image and version", v.Name)
		}
	}
	if err := m.Volumes.CheckClones(ctx, old); err != nil {
		return writer, err
	}
	return writer, m.Volumes.CheckUpgradeSpace(ctx, writer, old.PlaceOf(writer.Volume.Name))
}
