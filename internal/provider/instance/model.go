package instance

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// replicaKey is the key of the only replica.
const replicaKey = "0"

type model struct {
	workload.Common

	// Arguments that only the user sets.
	StaticIP types.String `tfsdk:"static_ip"`
	MAC      types.String `tfsdk:"mac"`
	Security types.Object `tfsdk:"security"`
	Node     types.String `tfsdk:"node"`

	// Read-only attributes.
	Location   types.String `tfsdk:"location"`
	Generation types.Int64  `tfsdk:"generation"`
	IPv4       types.String `tfsdk:"ipv4"`
	IPv6       types.String `tfsdk:"ipv6"`
	Status     types.String `tfsdk:"status"`
}

type securityModel struct {
	TPM        types.Bool `tfsdk:"tpm"`
	SecureBoot types.Bool `tfsdk:"secure_boot"`
}

// Replicas implements workload.Model: the instance is the only replica.
func (m *model) Replicas() map[string]replica.Model {
	if m.Status.IsNull() || m.Status.IsUnknown() {
		return nil
	}
	return map[string]replica.Model{replicaKey: {
		Instance: m.Name, Node: m.Location, Generation: m.Generation, Version: m.Version, IPv4: m.IPv4, IPv6: m.IPv6, Status: m.Status,
	}}
}

// SetReplicas implements workload.Model.
func (m *model) SetReplicas(all map[string]replica.Model) {
	one := all[replicaKey] // a missing replica leaves all attributes null
	if all == nil {
		one = replica.Model{Node: types.StringUnknown(), Generation: types.Int64Unknown(), IPv4: types.StringUnknown(), IPv6: types.StringUnknown(), Status: types.StringUnknown()}
	}
	m.Location, m.Generation, m.IPv4, m.IPv6, m.Status = one.Node, one.Generation, one.IPv4, one.IPv6, one.Status
}

// Settle implements workload.Model.
func (m *model) Settle(inventory.App) {}

// blank returns a model in which all attributes are null.
func blank(ctx context.Context, of tfsdk.State) (m model, diags diag.Diagnostics) {
	if ty, ok := of.Schema.Type().TerraformType(ctx).(tftypes.Object); ok {
		nulls := map[string]tftypes.Value{}
		for name, attribute := range ty.AttributeTypes {
			nulls[name] = tftypes.NewValue(attribute, nil)
		}
		of.Raw = tftypes.NewValue(ty, nulls)
	}
	diags = of.Get(ctx, &m)
	return m, diags
}
