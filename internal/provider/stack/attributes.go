package stack

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file builds the Terraform values of the computed attributes services, endpoints and rollout_plan. Each service runs as one App, and Service.Observed is
// that App as it was read from the server.

// Status values in addition to those in package replica.
const (
	completed    = "completed" // of a service whose program has exited normally
	networkReady = "ready"     // of the stack's network
)

var (
	serviceType = servicesAttribute().GetType().(types.MapType).ElemType.(types.ObjectType)
	planType    = map[string]attr.Type{"strategy": types.StringType, "summary": types.StringType, "services": types.MapType{ElemType: types.StringType}}
)

// entry holds the attributes of one object in a map of objects, usually one service in the attribute "services".
type entry map[string]attr.Value

// entriesOf converts a Terraform map of objects to Go maps. Null and unknown objects are left out.
func entriesOf(m types.Map) map[string]entry {
	all := map[string]entry{}
	for name, value := range m.Elements() {
		if object, _ := value.(types.Object); !object.IsNull() && !object.IsUnknown() {
			all[name] = object.Attributes()
		}
	}
	return all
}

// servicesValue converts entries to the value of the attribute "services".
func servicesValue(all map[string]entry) types.Map {
	elements := map[string]attr.Value{}
	for name, one := range all {
		elements[name] = types.ObjectValueMust(serviceType.AttrTypes, one)
	}
	return types.MapValueMust(serviceType, elements)
}

// serviceStatus returns the status of a service. That is the status of its first replica with a problem, or else "running" or "completed".
func serviceStatus(s *stack.Service) string {
	replicas := replica.Observed(nil, s.Observed, s.Rendered) // nil: without prior values
	if config, _ := s.Config(); len(replicas) < max(len(config.ReplicaList()), 1) {
		return replica.Missing
	}

	if i := s.Observed.First(); i != nil && i.Running() && jobs.IsPausedForUpdate(i.Config) { // an apply was killed, and the next one resumes the job
		return replica.Unfinished
	}

	// Setting running = false has stopped some of the instances, but others still run.
	isPartlyHalted := s.Observed.Halted() && slices.ContainsFunc(s.Observed.Instances(), (*inventory.Instance).Running)

	status := replica.Running
	for _, key := range slices.Sorted(maps.Keys(replicas)) {
		switch replicaStatus := replicas[key].Status.ValueString(); {
		case replicaStatus == replica.Stopped && s.Ended:
			status = completed
		case replicaStatus == replica.Stopped && isPartlyHalted: // "stopped" would hide from the next plan that instances still have to be stopped
			return replica.Unfinished
		case replicaStatus != replica.Running:
			return replicaStatus
		}
	}
	return status
}

// observedEntries builds the entries of the attribute "services" from the services on the server. Attributes that come from the Compose files are
// copied from the prior entries.
func observedEntries(all stack.Services, project string, prior map[string]entry) map[string]entry {
	entries := map[string]entry{}
	for appName, s := range all {
		var instance, address, digest, version string
		if i := s.Observed.First(); i != nil {
			instance = i.Name
			address = i.IPv4
			digest = i.Tags.Digest // Tags is the metadata that the provider has stored on the instance
			version = i.Tags.Version
		}

		recordedImage := s.ImageInfo
		entries[s.Name] = entry{
			"id": types.StringValue(project + "/" + appName), "image": outcome.Text(s.Image), "digest": outcome.Text(cmp.Or(digest, recordedImage.Digest)),
			"version": outcome.Text(version), "instance": outcome.Text(instance), "address": outcome.Text(address),
			"status":       types.StringValue(serviceStatus(s)),
			"home_address": outcome.Text(s.Addresses().LAN), "mac_address": outcome.Text(s.Addresses().MAC), "nodes": nodesValue(s.Nodes()),
			"host": outcome.Text(s.Host()),
		}
		for key, null := range composeOnlyAttributes {
			entries[s.Name][key] = null
			if value := prior[s.Name][key]; value != nil && !value.IsUnknown() {
				entries[s.Name][key] = value
			}
		}
	}
	return entries
}

// nodesValue returns the attribute "nodes" of a service, which is null if there are no nodes.
func nodesValue(nodes []string) types.List {
	if len(nodes) == 0 {
		return types.ListNull(types.StringType)
	}
	return outcome.Texts(nodes)
}

// markUnreachable returns a copy of services in which each service with a replica on an offline node has the status "unreachable". It also reports
// whether there is such a service.
func markUnreachable(services types.Map, all stack.Services) (types.Map, bool) {
	entries, found := entriesOf(services), false
	for _, s := range all {
		if !slices.ContainsFunc(s.Observed.Instances(), func(i *inventory.Instance) bool { return i.Unreachable() }) {
			continue
		}
		found = true
		if entries[s.Name] != nil {
			entries[s.Name]["status"] = types.StringValue(replica.Unreachable)
		}
	}
	return servicesValue(entries), found
}

// composeOnlyAttributes lists the attributes of a service that come from the Compose files and cannot be read from the server, each with its null
// value.
var composeOnlyAttributes = entry{"labels": types.MapNull(types.StringType), "port": types.Int64Null()}

// keepImportedNulls returns the planned services without the attributes that an import has left null, so that those alone don't cause an update.
func keepImportedNulls(planned types.Map, state *model) types.Map {
	if state == nil {
		return planned
	}
	entries := entriesOf(planned)
	for name, prior := range entriesOf(state.Services) {
		if entries[name] != nil && prior["labels"].IsNull() {
			maps.Copy(entries[name], composeOnlyAttributes)
		}
	}
	return servicesValue(entries)
}

// endpointsOf returns the published ports of a service: the ports of the server, and those on the stack's listen_address.
func endpointsOf(want plan.DesiredState) []string {
	all := outcome.Ports(want.App.Ports)
	if e := want.Endpoint; e != nil {
		for _, p := range e.Ports {
			all = append(all, p.Protocol+"://"+net.JoinHostPort(e.ListenAddress, app.Published{Listen: p.Listen, Count: 1}.ListenText()))
		}
	}
	return all
}

func sortedTexts(texts []string) types.List {
	return outcome.Texts(append([]string{}, slices.Sorted(slices.Values(texts))...))
}

// rolloutPlanValue returns the value of the attribute rollout_plan. edits names the arguments that have changed. state is nil for a new stack.
func rolloutPlanValue(c stack.Change, state *model, edits argument.Edits) types.Object {
	summary := outcome.Summary(cmp.Or(state, &model{}).RolloutPlan, c.Summary(edits.Names))
	if edits.IsIncomplete {
		summary = types.StringUnknown()
	}

	services, _ := types.MapValueFrom(context.Background(), types.StringType, c.Descriptions(edits.Names...)) // can't fail for strings
	return types.ObjectValueMust(planType, map[string]attr.Value{
		"strategy": types.StringValue(string(c.Strategy.Kind)), "services": services, "summary": summary,
	})
}
