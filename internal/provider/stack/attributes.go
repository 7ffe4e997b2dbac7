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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Statuses that replicas of an App don't have.
const (
	completed = "completed"
	ready     = "ready"
)

var (
	serviceType = servicesAttribute().GetType().(types.MapType).ElemType.(types.ObjectType)
	planType    = map[string]attr.Type{"strategy": types.StringType, "summary": types.StringType, "services": types.MapType{ElemType: types.StringType}}
)

// entry is an element of the attribute "services".
type entry map[string]attr.Value

func entriesOf(m types.Map) map[string]entry {
	all := map[string]entry{}
	for name, value := range m.Elements() {
		if object, _ := value.(types.Object); !object.IsNull() && !object.IsUnknown() {
			all[name] = object.Attributes()
		}
	}
	return all
}

func servicesValue(all map[string]entry) types.Map {
	elements := map[string]attr.Value{}
	for name, one := range all {
		elements[name] = types.ObjectValueMust(serviceType.AttrTypes, one)
	}
	return types.MapValueMust(serviceType, elements)
}

// statusOf returns the first problem of the service's replicas, if there is one.
func statusOf(s *stack.Service) string {
	replicas := replica.Observed(nil, s.Seen, s.Rendered)
	if config, _ := s.Config(); len(replicas) < max(len(config.ReplicaList()), 1) {
		return replica.Missing
	}
	isPartlyHalted := s.Seen.Halted() && slices.ContainsFunc(s.Seen.Instances(), (*inventory.Instance).Running)

	status := replica.Running
	for _, key := range slices.Sorted(maps.Keys(replicas)) {
		switch one := replicas[key].Status.ValueString(); {
		case one == replica.Stopped && s.Ended:
			status = completed
		case one == replica.Stopped && isPartlyHalted: // a plan with running = false has to see that something runs
			return replica.Unfinished
		case one != replica.Running:
			return one
		}
	}
	return status
}

// observedEntries returns the attribute "services" as the server shows it.
// It keeps from the prior entries what only the files say.
func observedEntries(all stack.Services, project string, prior map[string]entry) map[string]entry {
	entries := map[string]entry{}
	for name, s := range all {
		var instance, address, digest, version string
		if i := s.Seen.First(); i != nil {
			instance = i.Name
			address = i.IPv4
			digest = i.Tags.Digest
			version = i.Tags.Version
		}
		entries[s.Name] = entry{
			"id": types.StringValue(project + "/" + name), "image": outcome.Text(s.Image), "digest": outcome.Text(cmp.Or(digest, s.Facts.Digest)),
			"version": outcome.Text(version), "instance": outcome.Text(instance), "address": outcome.Text(address), "status": types.StringValue(statusOf(s)),
			"home_address": outcome.Text(s.Addresses().LAN), "mac_address": outcome.Text(s.Addresses().MAC), "nodes": nodesValue(s.Nodes()),
			"host": outcome.Text(s.Host()),
		}
		for key, null := range ofFiles {
			entries[s.Name][key] = null
			if value := prior[s.Name][key]; value != nil && !value.IsUnknown() {
				entries[s.Name][key] = value
			}
		}
	}
	return entries
}

func nodesValue(nodes []string) types.List {
	if len(nodes) == 0 {
		return types.ListNull(types.StringType)
	}
	return outcome.Texts(nodes)
}

// withUnreachable returns the attribute "services" with that status for those that have a replica on an offline node. It reports false if none has.
func withUnreachable(services types.Map, all stack.Services) (types.Map, bool) {
	entries, found := entriesOf(services), false
	for _, s := range all {
		if !slices.ContainsFunc(s.Seen.Instances(), func(i *inventory.Instance) bool { return i.Unreachable() }) {
			continue
		}
		found = true
		if entries[s.Name] != nil {
			entries[s.Name]["status"] = types.StringValue(replica.Unreachable)
		}
	}
	return servicesValue(entries), found
}

// ofFiles has the null values of the attributes that the server doesn't know.
var ofFiles = entry{"labels": types.MapNull(types.StringType), "port": types.Int64Null()}

// withoutNewValues leaves ofFiles, single labels and the host null where an earlier release or an import has, so that these alone cause no change.
func withoutNewValues(planned types.Map, state *model, project *compose.Project) types.Map {
	if state == nil {
		return planned
	}
	entries := entriesOf(planned)
	for name, prior := range entriesOf(state.Services) {
		s, _ := project.Service(name)
		former, _ := types.MapValueFrom(context.Background(), types.StringType, s.FormerLabels)  // can't fail for strings
		if entries[name] != nil && prior["port"].Equal(portValue(s.Exposed)) && s.Exposed != 0 { // see stack.ServiceChange.LowestPort
			entries[name]["port"] = prior["port"]
		}
		if entries[name] != nil && prior["host"].IsNull() {
			entries[name]["host"] = prior["host"]
		}
		switch {
		case entries[name] == nil:
		case prior["labels"].IsNull():
			maps.Copy(entries[name], ofFiles)
		case prior["labels"].Equal(former):
			entries[name]["labels"] = former
		}
	}
	return servicesValue(entries)
}

// endpointsOf returns the published ports of a service.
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

// planValue returns the attribute rollout_plan. state may be nil.
func planValue(c stack.Change, state *model, edits argument.Edits) types.Object {
	summary := outcome.Summary(cmp.Or(state, &model{}).RolloutPlan, c.Summary(edits.Names))
	if edits.Unknown {
		summary = types.StringUnknown()
	}

	services, _ := types.MapValueFrom(context.Background(), types.StringType, c.Descriptions(edits.Names...)) // can't fail for strings
	return types.ObjectValueMust(planType, map[string]attr.Value{
		"strategy": types.StringValue(string(c.Strategy.Kind)), "services": services, "summary": summary,
	})
}
