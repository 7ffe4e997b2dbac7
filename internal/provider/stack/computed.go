package stack

import (
	"context"
	"maps"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file sets the computed attributes of a stack. setPlannedAttributes predicts them during a plan, and leaves unknown whatever only the apply can
// determine. resolveUnknowns fills in those values after the apply. An entry holds the attributes of one service in the attribute "services".

// protection returns the attributes about backups, or the zero value if m is nil.
func (m *model) protection() workload.Protection {
	if m == nil {
		return workload.Protection{}
	}
	return m.Protection
}

// setPlannedAttributes plans the computed attributes, except for rollout_plan. state is nil for a new stack.
func (m *model) setPlannedAttributes(c stack.Change, state *model) {
	var (
		prior     map[string]entry
		endpoints []string
	)
	if state != nil {
		prior = entriesOf(state.Services)
		m.RestorePoints = state.RestorePoints
		m.PointDetails = state.PointDetails
	}
	// A drill is a trial restore of the latest backup. It waits if the change outdates that backup or restarts a service that is down, because a failed
	// drill would block the resources that depend on the stack.
	postponeDrill := c.OutdatesBackup() || c.Repairs()
	m.PlanDrill(state.protection(), postponeDrill)

	all := map[string]entry{}
	for _, s := range c.Services {
		if !s.Removed() {
			all[s.Name] = plannedEntry(c, s, prior[s.Name])
			endpoints = append(endpoints, endpointsOf(s.Want.DesiredState)...)
		}
	}

	m.ID = types.StringValue(c.Network.Project + "/" + c.Input.Name)
	m.Digest = types.StringValue(c.Project.Digest)
	m.Network = types.StringValue(c.MainNetwork())
	m.NetworkStatus = types.StringValue(networkReady)
	m.Services = servicesValue(all)
	m.Endpoints = sortedTexts(endpoints)

	// Changes to a service with running = false are deferred until it starts. Until then it keeps its old ports, which only the server knows.
	if c.HasDeferredChanges() && state != nil {
		m.Endpoints = state.Endpoints
		if changesAnyService := len(c.Descriptions()) > 0; changesAnyService {
			m.Endpoints = types.ListUnknown(types.StringType)
		}
	}
}

// stoppedEntry returns the planned entry of a service that keeps its instances and is stopped after the apply.
func stoppedEntry(s stack.ServiceChange, prior entry) entry {
	e := maps.Clone(prior)
	if s.NeedsStop() {
		for _, key := range runtimeAttributes {
			e[key] = types.StringUnknown()
		}
	}
	return e
}

// runtimeAttributes lists the attributes that change when a service starts or stops.
var runtimeAttributes = []string{"address", "home_address", "status"}

// plannedEntry returns the planned entry of a service in the attribute "services". prior is its entry in the state, or nil for a new service.
func plannedEntry(c stack.Change, s stack.ServiceChange, prior entry) entry {
	if s.StaysStopped() && prior != nil {
		return stoppedEntry(s, prior)
	}
	if s.WaitsForNode() && prior != nil { // the service's node is offline
		return prior
	}

	// The values of the instances are unknown, unless the service keeps its instances.
	wantApp, unknown := s.Want.App, types.StringUnknown()
	e := entry{"digest": unknown, "version": unknown, "address": unknown, "home_address": unknown, "status": unknown}
	if prior != nil && !s.Plan.Has(plan.Create, plan.Replace) {
		maps.Copy(e, prior)
	}

	e["host"] = outcome.Text(c.HostOf(s))
	e["nodes"] = prior["nodes"]
	if prior == nil || !s.KeepsNodes() {
		e["nodes"] = types.ListUnknown(types.StringType)
	}
	if !c.OnCluster() {
		e["nodes"] = nodesValue(nil)
	}

	e["id"] = types.StringValue(c.Network.Project + "/" + wantApp.Name)
	e["image"] = types.StringValue(wantApp.Image)
	e["instance"] = outcome.Text(s.FirstInstance())
	if s.Want.Replicas.PerNode && s.Plan.Has(plan.Create, plan.Remove) { // the first node may change
		e["instance"], e["address"] = unknown, unknown
	}

	// The plan may already know the build and the version of new instances.
	for name, text := range map[string]string{"digest": s.Want.Expected.Digest, "version": s.PlannedVersion()} {
		if text != "" {
			e[name] = types.StringValue(text)
		}
	}

	// A service that is started may get another address, and one that is allowed to exit may already have completed when the apply ends.
	starts := s.Plan.Has(plan.Start) || c.StopsService(s) || prior == nil // a service that the update stops is started again afterwards
	if s.Plan.Has(plan.Start) || (starts && s.MayEnd()) {
		e["address"], e["status"] = unknown, unknown
		e["home_address"] = unknown
	}

	// home_address is the service's own address on the LAN, if it has one. It is known in advance unless DHCP assigns it.
	addresses := stack.AddressesOf(wantApp)
	e["mac_address"] = outcome.Text(addresses.MAC)
	if usesDHCP := addresses.Leased; !usesDHCP {
		e["home_address"] = outcome.Text(addresses.LAN)
	}
	e["labels"], _ = types.MapValueFrom(context.Background(), types.StringType, s.Labels()) // can't fail for strings
	e["port"] = plannedPort(s)

	// The service will be running if it must not exit, or if it has not completed and is left alone.
	if !s.MayEnd() || (!starts && !s.Want.Ended) {
		e["status"] = types.StringValue(replica.Running)
	}
	if s.Plan.Has(plan.Skip) { // a replica is skipped until its node is back
		e["status"] = unknown
		if s.Plan.Empty() && !starts {
			e["status"] = prior["status"]
		}
	}
	if s.IsStopped() { // by running = false, at the end of this apply
		for _, key := range runtimeAttributes {
			e[key] = unknown
		}
	}
	return e
}

func plannedPort(s stack.ServiceChange) types.Int64 {
	port, known := s.LowestPort()
	if !known {
		return types.Int64Unknown()
	}
	return portValue(port)
}

// portValue returns the attribute "port", which is null if port is 0.
func portValue(port int) types.Int64 {
	if port == 0 {
		return types.Int64Null()
	}
	return types.Int64Value(int64(port))
}

// resolveUnknowns sets the attributes that were unknown in the plan m. observed is the stack as it was read from the server after the apply. Known
// values are left alone, because Terraform rejects a result that differs from the plan.
func (m *model) resolveUnknowns(c stack.Change, w *stack.Work, state *model, observed model) {
	// The plan may have been made with unknown arguments, so plan again now that all of them are known.
	planned := *m
	planned.setPlannedAttributes(c, state)
	for field, value := range map[*types.String]types.String{
		&m.ID: planned.ID, &m.Digest: planned.Digest, &m.Network: planned.Network, &m.NetworkStatus: planned.NetworkStatus,
	} {
		if field.IsUnknown() {
			*field = value
		}
	}
	if m.Services.IsUnknown() {
		m.Services = planned.Services
	}
	if m.Endpoints.IsUnknown() {
		m.Endpoints = planned.Endpoints
	}
	if m.Endpoints.IsUnknown() { // still unknown if a stopped service keeps its old ports
		m.Endpoints = observed.Endpoints
	}
	if m.RolloutPlan.IsUnknown() {
		m.RolloutPlan = rolloutPlanValue(c, state, argument.Edits{})
	}

	m.RestorePoints = resolveRestorePoints(m.RestorePoints, observed.RestorePoints)
	if m.PointDetails.IsUnknown() {
		m.PointDetails = types.MapValueMust(types.StringType, observed.PointDetails.Elements())
	}

	entries, observedServices := entriesOf(m.Services), entriesOf(observed.Services)
	for _, s := range c.Services {
		if service := entries[s.Name]; !s.Removed() && service != nil && service["port"].IsUnknown() {
			service["port"] = portValue(w.LowestPort(s))
		}
	}

	// Take the remaining values of the services from the server. All of them are strings, except for "nodes".
	for name, service := range entries {
		for key, value := range service {
			if value.IsUnknown() && key == "nodes" {
				service[key] = nodesValue(nil)
				if found := observedServices[name][key]; found != nil && !found.IsUnknown() {
					service[key] = found
				}
			} else if value.IsUnknown() {
				text, _ := observedServices[name][key].(types.String)
				service[key] = outcome.KnownOrNull(text)
			}
		}
	}
	m.Services = servicesValue(entries)
}
