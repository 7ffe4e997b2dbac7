package app

import (
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

type model struct {
	workload.Common

	// Arguments that only the user sets.
	Count        types.String  `tfsdk:"replicas"`
	Nodes        types.Set     `tfsdk:"nodes"`
	OfflineNodes types.String  `tfsdk:"offline_nodes"`
	Overrides    types.Dynamic `tfsdk:"overrides"`
	Params       types.Dynamic `tfsdk:"params"`
	Upstreams    types.Map     `tfsdk:"upstreams"`
	Endpoint     types.Object  `tfsdk:"endpoint"`
	StableName   types.Bool    `tfsdk:"stable_name"`

	// Secrets is write-only: it is null in plans and state.
	Secrets        types.Map   `tfsdk:"secrets_wo"`
	SecretsVersion types.Int64 `tfsdk:"secrets_wo_version"`
	SecretsUID     types.Int64 `tfsdk:"secrets_uid"`

	// Arguments that the provider computes if the user doesn't set them.
	DeploymentMode types.String `tfsdk:"deployment_mode"`

	// Read-only attributes.
	Instances types.Map  `tfsdk:"instances"`
	Endpoints types.List `tfsdk:"endpoints"`
}

// Replicas implements workload.Model.
func (m *model) Replicas() map[string]replica.Model {
	return replica.Read(m.Instances)
}

// SetReplicas implements workload.Model.
func (m *model) SetReplicas(all map[string]replica.Model) {
	if m.Instances = types.MapUnknown(replica.Type); all != nil {
		m.Instances = replica.Value(all)
	}
}

// Settle implements workload.Model.
func (m *model) Settle(now inventory.App) {
	if m.DeploymentMode.IsUnknown() {
		m.DeploymentMode = types.StringValue(string(modeOf(now)))
	}
}

type endpointModel struct {
	ListenAddress types.String `tfsdk:"listen_address"`
	Ports         types.List   `tfsdk:"ports"`
	VRRP          types.Object `tfsdk:"vrrp"`
}

type vrrpModel struct {
	Router       types.Int64  `tfsdk:"router_id"`
	PrefixLength types.Int64  `tfsdk:"prefix_length"`
	Interface    types.String `tfsdk:"interface"`
}

type portModel struct {
	Listen   types.Int64  `tfsdk:"listen"`
	Target   types.Int64  `tfsdk:"target"`
	Protocol types.String `tfsdk:"protocol"`
}
