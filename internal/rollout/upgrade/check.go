package upgrade

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/members"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Check returns a problem if the plan is a major upgrade, and the data can't be upgraded. m is nil unless the App type is
// renderer.Clustered. After an interrupted upgrade the instances may be stopped, so the check is deferred until the apply has restarted them.
func Check(ctx context.Context, p plan.Plan, m *members.Cluster) []inventory.Problem {
	if p.Strategy != plan.MajorUpgrade {
		return nil
	}
	err := Supported(p, m)
	if err == nil && !m.Seen.Upgrading() {
		_, err = checkWriter(ctx, m)
	}
	if err != nil {
		return []inventory.Problem{{Err: fmt.Errorf("can't upgrade from %s to %s: %s", p.From, p.To, errorWithOutput(err))}}
	}
	return nil
}

// Supported returns an error unless the App type is a renderer.Upgrader.
func Supported(p plan.Plan, m *members.Cluster) error {
	if m != nil {
		if _, ok := m.Type.(renderer.Upgrader); ok {
			return nil
		}
	}
	return fmt.Errorf("the App type %s does not support major upgrades", p.Type)
}

// findWriter returns the instance that accepts writes. It returns an error if the App type can't upgrade the data.
func findWriter(ctx context.Context, m *members.Cluster) (renderer.Writer, error) {
	c, err := m.Read(ctx, m.Plan.Tasks[0].Replica.Key, "")
	if err != nil {
		return renderer.Writer{}, err
	}
	return m.Type.(renderer.Upgrader).CheckUpgrade(ctx, c)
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
		if app.DeviceAsWritten(old.OwnDevices[v.Name])["path"] != v.Path {
			return writer, fmt.Errorf("volume %q is new or has a new path. First apply that change with the previous image and version", v.Name)
		}
	}
	if err := m.Volumes.CheckClones(ctx, old); err != nil {
		return writer, err
	}
	return writer, m.Volumes.CheckUpgradeSpace(ctx, writer, old.LocationOf(writer.Volume.Name))
}
