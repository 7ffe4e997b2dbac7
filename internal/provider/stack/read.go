package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

// Read implements resource.Resource. It reads no files, so a refresh works without them.
func (r *Resource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	var state model
	if resp.Diagnostics.Append(req.State.Get(ctx, &state)...); resp.Diagnostics.HasError() {
		return
	}
	if !r.Refreshes(ctx, state.ID, state.Name, resp) {
		return
	}
	ctx, stop, diags := r.Begin(ctx, "read", state.ID, state.limits())
	defer stop()
	known, more := recall(ctx, req.Private)
	if resp.Diagnostics.Append(slices.Concat(diags, more)...); resp.Diagnostics.HasError() {
		return
	}
	if resp.Diagnostics.Append(r.refresh(ctx, r.Connection.Reader, &state, &known)...); resp.Diagnostics.HasError() {
		return
	}
	if known.Services.empty() {
		if exists, err := r.network(&state).Exists(ctx, r.Connection.Client); err == nil && !exists {
			resp.State.RemoveResource(ctx)
			return
		}
	}
	if all := known.Services.sorted(); len(all) > 0 {
		resp.Diagnostics.Append(r.RefreshProtection(ctx, state.Name.ValueString(), &state.Protection, state.Rollout, all[0].seen.Project)...)
	}
	resp.Diagnostics.Append(r.refreshTags(ctx, &state, known)...)
	resp.Diagnostics.Append(resp.State.Set(ctx, &state)...)
	resp.Diagnostics.Append(known.remember(ctx, resp.Private)...)
}

// refresh updates the computed attributes and the memory from the server.
func (r *Resource) refresh(ctx context.Context, e *rollout.Engine, m *model, known *memory) diag.Diagnostics {
	name, n := m.Name.ValueString(), r.network(m)
	failed := func(err error) diag.Diagnostics {
		return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("refresh stack %q", name), err)}
	}
	all, err := observe(ctx, e, name, known.Services)
	if err != nil {
		return failed(err)
	}
	matches, err := n.Matches(ctx, e.Incus, all.layout())
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return failed(err)
	}
	points, err := restorePoints(ctx, e, name, all)
	if err != nil {
		return failed(err)
	}
	var endpoints []string
	for s := range maps.Values(all) {
		if s.record != nil {
			endpoints = append(endpoints, endpointsOf(s.record.Config.load())...)
		}
	}
	known.Services = all
	m.Network = types.StringValue(all.bridges().main(n))
	m.ID, m.NetworkStatus = types.StringValue(r.Connection.Project+"/"+name), types.StringValue(ready)
	if !matches {
		m.NetworkStatus = types.StringValue(replica.Drifted)
	}
	m.Services = servicesValue(all.entries(r.Connection.Project))
	m.Endpoints = sortedTexts(endpoints)
	m.RestorePoints = outcome.Texts(points)
	return nil
}

func restorePoints(ctx context.Context, e *rollout.Engine, stack string, all services) ([]string, error) {
	points, err := e.RestorePoints(ctx, stack, slices.Sorted(maps.Keys(all))...)
	names := []string{}
	for _, p := range points {
		names = append(names, p.Name)
	}
	return names, err
}
