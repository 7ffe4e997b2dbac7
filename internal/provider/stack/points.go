package stack

import (
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file has the attributes restore_points and restore_point_details.

func pointNames(points []restore.Point) types.List {
	names := []string{}
	for _, p := range points {
		names = append(names, p.Name)
	}
	return outcome.Texts(names)
}

func pointDetails(points []restore.Point) types.Map {
	details := map[string]attr.Value{}
	for _, p := range points {
		details[p.Name] = types.StringValue(p.Describe())
	}
	return types.MapValueMust(types.StringType, details)
}

// policy returns the argument rollout.
func (m *model) policy(ctx context.Context) plan.Policy {
	d := &reader{m: m}
	d.readPolicy(ctx)
	return d.Policy
}

// plannedPoints is unknown only if the apply may delete a restore point, because Terraform shows each element of such a list as removed.
func (m *model) plannedPoints(ctx context.Context, c stack.Change, state *model) types.List {
	count, known := c.NewPoints()
	if !known || state == nil || m.policy(ctx).KeepSnapshots < state.policy(ctx).KeepSnapshots {
		return types.ListUnknown(types.StringType)
	}

	added := slices.Repeat([]attr.Value{types.StringUnknown()}, count)
	return types.ListValueMust(types.StringType, append(added, state.RestorePoints.Elements()...))
}

// plannedDetails is known only if the planned restore points are the present ones, because a map can't have an unknown key.
func (m *model) plannedDetails(state *model) types.Map {
	if state == nil || !m.RestorePoints.Equal(state.RestorePoints) {
		return types.MapUnknown(types.StringType)
	}
	return state.PointDetails
}

// completedPoints completes the planned list from the observed one. Terraform allows no other difference, so the next refresh has to record that.
func completedPoints(planned, observed types.List) types.List {
	names := append([]attr.Value{}, observed.Elements()...)
	if planned.IsUnknown() {
		return types.ListValueMust(types.StringType, names)
	}

	all := planned.Elements()
	if len(all) == 0 || !all[0].IsUnknown() {
		return planned
	}
	all[0] = types.StringNull()
	if len(names) > 0 {
		all[0] = names[0]
	}
	return types.ListValueMust(types.StringType, all)
}
