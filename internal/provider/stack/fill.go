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

// This file gives the computed attributes their values, in a plan and after an apply.

// protection returns the attributes about backups of a state, which may be nil.
func (m *model) protection() workload.Protection {
	if m == nil {
		return workload.Protection{}
	}
	return m.Protection
}

// fill plans the computed attributes, except rollout_plan.
func (m *model) fill(c stack.Change, state *model) {
	var (
		prior     map[string]entry
		endpoints []string
	)
	if state != nil {
		prior = entriesOf(state.Services)
		m.RestorePoints = state.RestorePoints
		m.PointDetails = state.PointDetails
	}
	m.Plan(state.protection(), c.OutdatesBackup() || c.Repairs())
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
	m.NetworkStatus = types.StringValue(ready)
	m.Services = servicesValue(all)
	m.Endpoints = sortedTexts(endpoints)
	if c.HasWaiting() && state != nil { // only the server knows the ports that a stopped service still has
		m.Endpoints = state.Endpoints
		if len(c.Descriptions()) > 0 {
			m.Endpoints = types.ListUnknown(types.StringType)
		}
	}
}

// stoppedEntry is plannedEntry for a service that keeps its stopped instances.
func stoppedEntry(s stack.ServiceChange, prior entry) entry {
	e := maps.Clone(prior)
	if s.NeedsStop() {
		for _, key := range ofRunning {
			e[key] = types.StringUnknown()
		}
	}
	return e
}

// ofRunning are the attributes that change when a service starts or stops.
var ofRunning = []string{"address", "home_address", "status"}

func plannedEntry(c stack.Change, s stack.ServiceChange, prior entry) entry {
	if s.StaysStopped() && prior != nil {
		return stoppedEntry(s, prior)
	}
	if s.Waits() && prior != nil {
		return prior
	}

	a, unknown := s.Want.App, types.StringUnknown()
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
	e["id"] = types.StringValue(c.Network.Project + "/" + a.Name)
	e["image"] = types.StringValue(a.Image)
	e["instance"] = outcome.Text(s.FirstInstance())
	if s.Want.Replicas.PerNode && s.Plan.Has(plan.Create, plan.Remove) { // the first node may change
		e["instance"], e["address"] = unknown, unknown
	}
	for name, text := range map[string]string{"digest": s.Want.Expected.Digest, "version": s.PlannedVersion()} {
		if text != "" {
			e[name] = types.StringValue(text)
		}
	}
	starts := s.Plan.Has(plan.Start) || c.StopsService(s) || prior == nil
	if s.Plan.Has(plan.Start) || (starts && s.MayEnd()) {
		e["address"], e["status"] = unknown, unknown
		e["home_address"] = unknown
	}
	addresses := stack.AddressesOf(a)
	e["mac_address"] = outcome.Text(addresses.MAC)
	if !addresses.Leased {
		e["home_address"] = outcome.Text(addresses.LAN)
	}
	e["labels"], _ = types.MapValueFrom(context.Background(), types.StringType, s.Labels()) // can't fail for strings
	e["port"] = plannedPort(s)
	if !s.MayEnd() || (!starts && !s.Want.Ended) {
		e["status"] = types.StringValue(replica.Running)
	}
	if s.Plan.Has(plan.Skip) { // a replica waits for its node
		e["status"] = unknown
		if s.Plan.Empty() && !starts {
			e["status"] = prior["status"]
		}
	}
	if s.IsStopped() {
		for _, key := range ofRunning {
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

func portValue(port int) types.Int64 {
	if port == 0 {
		return types.Int64Null()
	}
	return types.Int64Value(int64(port))
}

// complete sets the attributes that were unknown in the plan. now is the stack after the apply.
func (m *model) complete(c stack.Change, w *stack.Work, state *model, now model) {
	planned := *m
	planned.fill(c, state)
	for to, value := range map[*types.String]types.String{
		&m.ID: planned.ID, &m.Digest: planned.Digest, &m.Network: planned.Network, &m.NetworkStatus: planned.NetworkStatus,
	} {
		if to.IsUnknown() {
			*to = value
		}
	}
	if m.Services.IsUnknown() {
		m.Services = planned.Services
	}
	if m.Endpoints.IsUnknown() {
		m.Endpoints = planned.Endpoints
	}
	if m.Endpoints.IsUnknown() {
		m.Endpoints = now.Endpoints
	}
	if m.RolloutPlan.IsUnknown() {
		m.RolloutPlan = planValue(c, state, argument.Edits{})
	}

	m.RestorePoints = completedPoints(m.RestorePoints, now.RestorePoints)
	if m.PointDetails.IsUnknown() {
		m.PointDetails = types.MapValueMust(types.StringType, now.PointDetails.Elements())
	}

	entries, seen := entriesOf(m.Services), entriesOf(now.Services)
	for _, s := range c.Services {
		if one := entries[s.Name]; !s.Removed() && one != nil && one["port"].IsUnknown() {
			one["port"] = portValue(w.LowestPort(s))
		}
	}

	for name, one := range entries {
		for key, value := range one {
			if value.IsUnknown() && key == "nodes" {
				one[key] = nodesValue(nil)
				if found := seen[name][key]; found != nil && !found.IsUnknown() {
					one[key] = found
				}
			} else if value.IsUnknown() {
				text, _ := seen[name][key].(types.String)
				one[key] = outcome.KnownOrNull(text)
			}
		}
	}
	m.Services = servicesValue(entries)
}
