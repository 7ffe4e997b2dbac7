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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/diagnose"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/firewall"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file reads a stack from the server. The result goes into the computed attributes, and into stack.PrivateState, the private state from which the next
// plan is computed. The code calls that private state "memory". Each service runs as one App, and Service.Observed is that App as it was read from the server.

// Refresh implements workload.Workload. It returns the state as read from the server, or nil if the stack no longer exists. It does not read the
// Compose files, so a refresh works without them.
func (o *stackWorkload) Refresh(ctx context.Context) (saved any, diags diag.Diagnostics) {
	m := o.state
	var previousInstances []*inventory.Instance
	for _, s := range o.memory.Services {
		previousInstances = append(previousInstances, s.Observed.Instances()...)
	}

	reader := *o.Connection.Reader
	// Request the runtime state of this stack's instances only. Listing the states of all instances is no faster for a refresh of all stacks, and
	// much slower for a single stack.
	reader.States = inventory.OwnStates
	if diags = o.observe(ctx, &reader, m); diags.HasError() {
		return nil, diags
	}

	// The stack is gone only if neither its instances nor its network exist. In that case, also warn about its volumes that have disappeared.
	if o.memory.Services.Empty() {
		if exists, err := m.network(o.Connection.Project).Exists(ctx, o.Connection.Client); err == nil && !exists {
			gone := retained.On(&reader).GoneVolumes(ctx, previousInstances)
			return nil, append(diags, outcome.Warnings(noun, m.Name.ValueString(), app.GoneVolumes(gone))...)
		}
	}

	if all := o.memory.Services.Sorted(); len(all) > 0 {
		project := all[0].Observed.Project // the listing of the Incus project, which was read along with the services
		diags.Append(o.RefreshProtection(ctx, m.Name.ValueString(), &m.Protection, m.Rollout, project)...)
		diags.Append(o.checkFirewallRules(ctx, m, project)...)
		diags.Append(outcome.Warnings(noun, m.Name.ValueString(), stack.MissingSockets(project, m.Name.ValueString()))...)
	}
	for _, s := range o.memory.Services {
		diagnose.On(o.Connection.Reader).MarkUnhealthy(ctx, s.Observed)
	}
	diags.Append(o.refreshTags(ctx)...)
	return m, append(diags, saveMemory(ctx, o.private, o.memory)...)
}

// checkFirewallRules warns if the stack's rules are missing from the server's firewall, and marks the network as drifted so that the next apply
// restores them. The network is not marked while a node is offline, because Incus cannot change a bridge then.
func (o *stackWorkload) checkFirewallRules(ctx context.Context, m *model, project inventory.Project) diag.Diagnostics {
	missingRules, warnings := firewall.On(o.Connection.Reader).LostRules(ctx, project, m.Name.ValueString())
	if len(missingRules) > 0 && len(o.memory.Cluster.Offline()) == 0 {
		m.NetworkStatus = types.StringValue(replica.Drifted)
	}
	return outcome.Warnings(noun, m.Name.ValueString(), warnings)
}

// observe reads the stack from the server, and updates the computed attributes of m and o.memory.
func (o *stackWorkload) observe(ctx context.Context, e *rollout.Engine, m *model) diag.Diagnostics {
	name, stackNetwork := m.Name.ValueString(), m.network(o.Connection.Project)
	failed := func(err error) diag.Diagnostics {
		return diag.Diagnostics{o.Connection.Diagnose(ctx, fmt.Sprintf("refresh stack %q", name), err)}
	}

	all, err := stack.Observe(ctx, e, name, o.memory.Services)
	if err != nil {
		return failed(err)
	}
	o.memory.Cluster, err = stack.ReadCluster(ctx, e, o.clusterSettings(m), all)
	if err != nil {
		return failed(err)
	}

	server, err := e.Incus.GetServer(ctx)
	if err != nil {
		return failed(err)
	}
	o.memory.NeedsDHCP = !container.SupportsStaticAddresses(server)

	// For instances on an offline node, Incus reports only the names. Mark their services as unreachable, and keep the rest of the state.
	if services, anyUnreachable := markUnreachable(m.Services, all); anyUnreachable {
		o.memory.Services, m.Services = all, services
		return nil
	}

	networkMatches, err := all.NetworkMatches(ctx, e, stackNetwork, o.memory.Cluster)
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

	o.memory.Services = all
	o.memory.RecordSpace(points, m.rolloutPolicy(ctx).KeepSnapshots) // lets the next plan predict whether an apply deletes a restore point
	m.ID = types.StringValue(stackNetwork.Project + "/" + name)
	m.Network = types.StringValue(all.MainNetwork(stackNetwork))
	m.NetworkStatus = types.StringValue(networkReady)
	if !networkMatches {
		m.NetworkStatus = types.StringValue(replica.Drifted)
	}
	m.Services = servicesValue(observedEntries(all, stackNetwork.Project, entriesOf(m.Services)))
	m.Endpoints = sortedTexts(endpoints)
	m.RestorePoints = pointNames(points)
	m.PointDetails = pointDetails(points)
	return nil
}

// clusterSettings returns the settings that stack.ReadCluster needs.
func (r *Resource) clusterSettings(m *model) stack.ClusterSettings {
	settings := stack.ClusterSettings{Stack: m.Name.ValueString(), ManagerGroup: r.Connection.ManagerGroup, StoragePool: m.StoragePool.ValueString()}
	settings.Profiles = new(argument.Reader).List("profiles", m.Profiles)
	if m.Profiles.IsNull() {
		settings.Profiles = []string{"default"}
	}
	return settings
}

// withCluster returns memory with its Cluster field set, and reads the cluster from the server if necessary. The field is missing for a new stack,
// and in private state that an earlier release of the provider wrote.
func (r *Resource) withCluster(ctx context.Context, m *model, d *stack.Draft, memory stack.PrivateState) (stack.PrivateState, diag.Diagnostics) {
	if memory.Cluster != nil {
		return memory, nil
	}

	settings := r.clusterSettings(m)
	for _, s := range d.Project.Services {
		settings.Apps = append(settings.Apps, s.App.Name)
	}

	var err error
	memory.Cluster, err = stack.ReadCluster(ctx, r.Connection.Reader, settings, memory.Services)
	if err != nil {
		return memory, diag.Diagnostics{r.diagnoseCheckError(ctx, m.Name.ValueString(), err)}
	}
	return memory, nil
}

// refreshTags implements follow_tags. It queries the registries for the builds that the services' image tags point to now, and records them in
// o.memory for the plan. Records of images that are no longer followed are deleted.
func (o *stackWorkload) refreshTags(ctx context.Context) diag.Diagnostics {
	policy := follow.Policy{MinAge: argument.ParseInterval(o.state.MinAge.ValueString()), IsNightlyCheck: o.Connection.ChecksHealth}
	now := o.Connection.Reader.Clock.Now()

	var warnings app.Warnings
	queried, records := map[string]bool{}, o.memory.ImageTags
	for _, s := range o.memory.Services.Sorted() {
		source, isInRegistry := follow.SourceOf(o.Connection.Reader, s.Image, stack.ServiceKind)
		first := s.Observed.First()
		if !o.state.FollowTags.ValueBool() || !isInRegistry || first == nil || queried[s.Image] {
			continue
		}

		queried[s.Image] = true
		records[s.Image] = cmp.Or(records[s.Image], &follow.Record{})
		record := records[s.Image]
		record.RecordDevices(s.Observed) // notes whether a device holds data, which the plan can't ask the server
		runningDigest, runningFingerprint := first.Tags.Digest, first.Tags.Image
		if err := record.Refresh(ctx, source, runningDigest, runningFingerprint); err != nil {
			warnings = append(warnings, o.TagCheckWarning(s.Image, source, err))
		}
		record.RecallRejected(first, o.state.FollowRetry.ValueString()) // after an import or a restore, only the instance knows which build was rolled back
		record.Track(ctx, source, policy, now, first)                   // updates the list of new builds that wait to reach min_age
	}

	maps.DeleteFunc(records, func(image string, _ *follow.Record) bool { return !queried[image] })
	return outcome.Warnings(noun, o.state.Name.ValueString(), warnings)
}
