package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// Refresh implements workload.Workload. It reads no files, so a refresh works without them.
func (o *opened) Refresh(ctx context.Context) (saved any, diags diag.Diagnostics) {
	m := o.state
	var former []*inventory.Instance
	for _, s := range o.known.Services {
		former = append(former, s.Seen.Instances()...)
	}

	reader := *o.Connection.Reader
	reader.States = inventory.OwnStates // a list with all states is no quicker for a whole home, and much slower for one stack
	if diags = o.observe(ctx, &reader, m); diags.HasError() {
		return nil, diags
	}
	if o.known.Services.Empty() {
		if exists, err := m.network(o.Connection.Project).Exists(ctx, o.Connection.Client); err == nil && !exists {
			return nil, append(diags, outcome.Warnings(noun, m.Name.ValueString(), app.GoneVolumes(reader.GoneVolumes(ctx, former)))...)
		}
	}
	if all := o.known.Services.Sorted(); len(all) > 0 {
		diags.Append(o.RefreshProtection(ctx, m.Name.ValueString(), &m.Protection, m.Rollout, all[0].Seen.Project)...)
		diags.Append(o.noteLostRules(ctx, m, all[0].Seen.Project)...)
		diags.Append(outcome.Warnings(noun, m.Name.ValueString(), stack.MissingSockets(all[0].Seen.Project, m.Name.ValueString()))...)
	}
	for _, s := range o.known.Services {
		o.Connection.Reader.MarkUnhealthy(ctx, s.Seen)
	}
	diags.Append(o.refreshTags(ctx)...)
	return m, append(diags, remember(ctx, o.private, o.known)...)
}

// noteLostRules makes the next plan restore the stack's rules in the server's firewall. Incus changes no bridge while a node is offline.
func (o *opened) noteLostRules(ctx context.Context, m *model, project inventory.Project) diag.Diagnostics {
	lost, warnings := o.Connection.Reader.LostRules(ctx, project, m.Name.ValueString())
	if len(lost) > 0 && len(o.known.Cluster.Offline()) == 0 {
		m.NetworkStatus = types.StringValue(replica.Drifted)
	}
	return outcome.Warnings(noun, m.Name.ValueString(), warnings)
}

// observe updates the computed attributes of m and the memory from the server.
func (o *opened) observe(ctx context.Context, e *rollout.Engine, m *model) diag.Diagnostics {
	name, n := m.Name.ValueString(), m.network(o.Connection.Project)
	failed := func(err error) diag.Diagnostics {
		return diag.Diagnostics{o.Connection.Diagnose(ctx, fmt.Sprintf("refresh stack %q", name), err)}
	}
	all, err := stack.Observe(ctx, e, name, o.known.Services)
	if err != nil {
		return failed(err)
	}
	o.known.Cluster, err = stack.ReadCluster(ctx, e, o.siteOf(m), all)
	if err != nil {
		return failed(err)
	}
	if services, hidden := withUnreachable(m.Services, all); hidden { // the server tells only the names of the instances
		o.known.Services, m.Services = all, services
		return nil
	}
	matches, err := all.NetworkMatches(ctx, e, n, o.known.Cluster)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return failed(err)
	}
	points, err := e.RestorePoints(ctx, name, slices.Sorted(maps.Keys(all))...)
	if err != nil {
		return failed(err)
	}
	var endpoints []string
	for s := range maps.Values(all) {
		if config, stored := s.Config(); stored {
			endpoints = append(endpoints, endpointsOf(config)...)
		}
	}
	o.known.Services = all
	o.known.RecordSpace(points, m.policy(ctx).KeepSnapshots)
	m.ID = types.StringValue(n.Project + "/" + name)
	m.Network = types.StringValue(all.MainNetwork(n))
	m.NetworkStatus = types.StringValue(ready)
	if !matches {
		m.NetworkStatus = types.StringValue(replica.Drifted)
	}
	m.Services = servicesValue(observedEntries(all, n.Project, entriesOf(m.Services)))
	m.Endpoints = sortedTexts(endpoints)
	m.RestorePoints = pointNames(points)
	m.PointDetails = pointDetails(points)
	return nil
}

func (r *Resource) siteOf(m *model) stack.ClusterSettings {
	at := stack.ClusterSettings{Stack: m.Name.ValueString(), ManagerGroup: r.Connection.ManagerGroup, StoragePool: m.StoragePool.ValueString()}
	at.Profiles = new(argument.Reader).List("profiles", m.Profiles)
	if m.Profiles.IsNull() {
		at.Profiles = []string{"default"}
	}
	return at
}

// withCluster completes a memory that no refresh has written: that of a new stack, or of an earlier release.
func (r *Resource) withCluster(ctx context.Context, m *model, d *stack.Draft, known stack.Memory) (stack.Memory, diag.Diagnostics) {
	if known.Cluster != nil {
		return known, nil
	}

	at := r.siteOf(m)
	for _, s := range d.Project.Services {
		at.Apps = append(at.Apps, s.App.Name)
	}

	var err error
	known.Cluster, err = stack.ReadCluster(ctx, r.Connection.Reader, at, known.Services)
	if err != nil {
		return known, diag.Diagnostics{r.refusal(ctx, m.Name.ValueString(), err)}
	}
	return known, nil
}

// refreshTags asks the registries about the tags of the services.
func (o *opened) refreshTags(ctx context.Context) diag.Diagnostics {
	policy := follow.Policy{MinAge: argument.ParseInterval(o.state.MinAge.ValueString()), OnlyTroubles: o.Connection.ChecksHealth}
	now := o.Connection.Reader.Clock.Now()

	var warnings app.Warnings
	asked, tags := map[string]bool{}, o.known.Tags
	for _, s := range o.known.Services.Sorted() {
		source, ok := follow.SourceOf(o.Connection.Reader, s.Image, stack.Kind)
		i := s.Seen.First()
		if !o.state.FollowTags.ValueBool() || !ok || i == nil || asked[s.Image] {
			continue
		}
		asked[s.Image] = true
		tags[s.Image] = cmp.Or(tags[s.Image], &follow.Record{})
		tags[s.Image].RecordDevices(s.Seen)
		if err := tags[s.Image].Refresh(ctx, source, i.Tags.Digest, i.Tags.Image); err != nil {
			warnings = append(warnings, o.TagNotChecked(s.Image, source, err))
		}
		tags[s.Image].Recall(i, o.state.FollowRetry.ValueString())
		tags[s.Image].Track(ctx, source, policy, now, i)
	}
	maps.DeleteFunc(tags, func(image string, _ *follow.Record) bool { return !asked[image] })
	return outcome.Warnings(noun, o.state.Name.ValueString(), warnings)
}
