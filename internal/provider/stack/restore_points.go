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

// This file computes the attributes restore_points and restore_point_details. A restore point holds the images and data of a stack at one moment,
// usually just before an update.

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

// rolloutPolicy returns the settings in the argument `rollout`.
func (m *model) rolloutPolicy(ctx context.Context) plan.Policy {
	d := &argumentReader{config: m}
	d.readRollout(ctx)
	return d.Policy
}

// plannedRestorePoints plans the attribute restore_points. New restore points are unknown elements at the start of the list. The whole list is
// unknown only for a new stack or if the apply may delete a restore point, because Terraform shows every element of a list that becomes unknown as
// removed.
func (m *model) plannedRestorePoints(ctx context.Context, c stack.Change, state *model) types.List {
	count, known := c.NewRestorePoints()
	if !known || state == nil || m.rolloutPolicy(ctx).KeepSnapshots < state.rolloutPolicy(ctx).KeepSnapshots {
		return types.ListUnknown(types.StringType)
	}

	added := slices.Repeat([]attr.Value{types.StringUnknown()}, count)
	return types.ListValueMust(types.StringType, append(added, state.RestorePoints.Elements()...))
}

// plannedPointDetails plans the attribute restore_point_details. A map cannot have an unknown key, so the whole map is unknown unless the restore
// points stay the same.
func (m *model) plannedPointDetails(state *model) types.Map {
	if state == nil || !m.RestorePoints.Equal(state.RestorePoints) {
		return types.MapUnknown(types.StringType)
	}
	return state.PointDetails
}

// resolveRestorePoints fills in the unknown parts of the planned list with the names that were observed after the apply. An apply adds at most one
// restore point, so only the first element can be unknown. Terraform rejects any other difference from the plan, so such differences are left to the
// next refresh.
func resolveRestorePoints(planned, observed types.List) types.List {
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
