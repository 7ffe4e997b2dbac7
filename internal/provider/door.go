package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

// door is the way by which each error and each warning leaves the provider. It gives a call a Mask with the secrets_wo of its request. The
// resource adds the secrets that only it can find, such as those in files. The log uses the same Mask.
type door struct{ tfprotov6.ProviderServer }

// through makes a call, and masks the diagnostics of its response. config may be nil.
func through[Request, Response any](
	ctx context.Context, call func(context.Context, Request) (Response, error), request Request, config *tfprotov6.DynamicValue,
	diagnostics func(Response) []*tfprotov6.Diagnostic,
) (Response, error) {
	m := &mask.Mask{}
	m.Secrets(secretsIn(config))

	response, err := call(m.In(ctx), request)
	if err != nil {
		return response, err
	}

	for _, d := range diagnostics(response) {
		d.Summary = new(mask.Mask).Message(d.Summary) // a title quotes nothing but names, and scripts match it
		d.Detail = m.Message(d.Detail)
	}
	return response, nil
}

// secretsIn returns the known values of secrets_wo. It decodes nothing else, because that would take long in each plan.
func secretsIn(config *tfprotov6.DynamicValue) map[string]string {
	var attributes, secrets map[string]msgpack.RawMessage
	if config == nil || msgpack.Unmarshal(config.MsgPack, &attributes) != nil || msgpack.Unmarshal(attributes["secrets_wo"], &secrets) != nil {
		return nil // it is null, unknown, or no argument of this resource
	}

	all := map[string]string{}
	for name, encoded := range secrets {
		var value string
		if msgpack.Unmarshal(encoded, &value) == nil {
			all[name] = value
		}
	}
	return all
}

// ValidateProviderConfig implements tfprotov6.ProviderServer.
func (s door) ValidateProviderConfig(ctx context.Context, req *tfprotov6.ValidateProviderConfigRequest) (*tfprotov6.ValidateProviderConfigResponse, error) {
	return through(ctx, s.ProviderServer.ValidateProviderConfig, req, nil,
		func(r *tfprotov6.ValidateProviderConfigResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ConfigureProvider implements tfprotov6.ProviderServer.
func (s door) ConfigureProvider(ctx context.Context, req *tfprotov6.ConfigureProviderRequest) (*tfprotov6.ConfigureProviderResponse, error) {
	return through(ctx, s.ProviderServer.ConfigureProvider, req, nil,
		func(r *tfprotov6.ConfigureProviderResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ValidateResourceConfig implements tfprotov6.ProviderServer.
func (s door) ValidateResourceConfig(ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest) (*tfprotov6.ValidateResourceConfigResponse, error) {
	return through(ctx, s.ProviderServer.ValidateResourceConfig, req, req.Config,
		func(r *tfprotov6.ValidateResourceConfigResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// UpgradeResourceState implements tfprotov6.ProviderServer.
func (s door) UpgradeResourceState(ctx context.Context, req *tfprotov6.UpgradeResourceStateRequest) (*tfprotov6.UpgradeResourceStateResponse, error) {
	return through(ctx, s.ProviderServer.UpgradeResourceState, req, nil,
		func(r *tfprotov6.UpgradeResourceStateResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// MoveResourceState implements tfprotov6.ProviderServer.
func (s door) MoveResourceState(ctx context.Context, req *tfprotov6.MoveResourceStateRequest) (*tfprotov6.MoveResourceStateResponse, error) {
	return through(ctx, s.ProviderServer.MoveResourceState, req, nil,
		func(r *tfprotov6.MoveResourceStateResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ImportResourceState implements tfprotov6.ProviderServer.
func (s door) ImportResourceState(ctx context.Context, req *tfprotov6.ImportResourceStateRequest) (*tfprotov6.ImportResourceStateResponse, error) {
	return through(ctx, s.ProviderServer.ImportResourceState, req, nil,
		func(r *tfprotov6.ImportResourceStateResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ReadResource implements tfprotov6.ProviderServer.
func (s door) ReadResource(ctx context.Context, req *tfprotov6.ReadResourceRequest) (*tfprotov6.ReadResourceResponse, error) {
	return through(ctx, s.ProviderServer.ReadResource, req, nil,
		func(r *tfprotov6.ReadResourceResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// PlanResourceChange implements tfprotov6.ProviderServer.
func (s door) PlanResourceChange(ctx context.Context, req *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	return through(ctx, s.ProviderServer.PlanResourceChange, req, req.Config,
		func(r *tfprotov6.PlanResourceChangeResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ApplyResourceChange implements tfprotov6.ProviderServer.
func (s door) ApplyResourceChange(ctx context.Context, req *tfprotov6.ApplyResourceChangeRequest) (*tfprotov6.ApplyResourceChangeResponse, error) {
	return through(ctx, s.ProviderServer.ApplyResourceChange, req, req.Config,
		func(r *tfprotov6.ApplyResourceChangeResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ValidateDataResourceConfig implements tfprotov6.ProviderServer.
func (s door) ValidateDataResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateDataResourceConfigRequest,
) (*tfprotov6.ValidateDataResourceConfigResponse, error) {
	return through(ctx, s.ProviderServer.ValidateDataResourceConfig, req, nil,
		func(r *tfprotov6.ValidateDataResourceConfigResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ReadDataSource implements tfprotov6.ProviderServer.
func (s door) ReadDataSource(ctx context.Context, req *tfprotov6.ReadDataSourceRequest) (*tfprotov6.ReadDataSourceResponse, error) {
	return through(ctx, s.ProviderServer.ReadDataSource, req, nil,
		func(r *tfprotov6.ReadDataSourceResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// CallFunction implements tfprotov6.ProviderServer.
func (s door) CallFunction(ctx context.Context, req *tfprotov6.CallFunctionRequest) (*tfprotov6.CallFunctionResponse, error) {
	resp, err := s.ProviderServer.CallFunction(ctx, req)
	if err == nil && resp.Error != nil {
		resp.Error.Text = new(mask.Mask).Message(resp.Error.Text)
	}
	return resp, err
}
