package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

// secretMasker wraps a provider server to remove secrets from every error and warning that the provider returns.
//
// For each call, it puts a mask.Mask into the context, which knows the values of the request's secrets_wo argument. The resource then registers the
// secrets that only it can find, such as those in files. The log is masked with the same Mask.
type secretMasker struct{ tfprotov6.ProviderServer }

// callMasked runs call with a new Mask in its context, and masks the diagnostics of the response. config is the resource's configuration, or nil if the
// request has none. diagnostics extracts the diagnostics from the response.
func callMasked[Request, Response any](
	ctx context.Context, call func(context.Context, Request) (Response, error), request Request, config *tfprotov6.DynamicValue,
	diagnostics func(Response) []*tfprotov6.Diagnostic,
) (Response, error) {
	m := &mask.Mask{}
	m.Secrets(secretsIn(config))

	ctxWithMask := m.In(ctx)
	response, err := call(ctxWithMask, request)
	if err != nil {
		return response, err
	}

	for _, d := range diagnostics(response) {
		// An empty Mask hides no secrets, and only removes control sequences and limits the length. That is enough for the title, which quotes nothing but
		// names, and which must stay intact because scripts match on it.
		d.Summary = new(mask.Mask).Message(d.Summary)
		d.Detail = m.Message(d.Detail)
	}
	return response, nil
}

// secretsIn returns the known values of the argument secrets_wo. It leaves the other arguments encoded, because decoding them would slow down every plan.
func secretsIn(config *tfprotov6.DynamicValue) map[string]string {
	var attributes, secrets map[string]msgpack.RawMessage
	if config == nil || msgpack.Unmarshal(config.MsgPack, &attributes) != nil || msgpack.Unmarshal(attributes["secrets_wo"], &secrets) != nil {
		return nil // secrets_wo is null or unknown, or the resource has no such argument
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
func (s secretMasker) ValidateProviderConfig(
	ctx context.Context, req *tfprotov6.ValidateProviderConfigRequest,
) (*tfprotov6.ValidateProviderConfigResponse, error) {
	return callMasked(ctx, s.ProviderServer.ValidateProviderConfig, req, nil,
		func(r *tfprotov6.ValidateProviderConfigResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ConfigureProvider implements tfprotov6.ProviderServer.
func (s secretMasker) ConfigureProvider(ctx context.Context, req *tfprotov6.ConfigureProviderRequest) (*tfprotov6.ConfigureProviderResponse, error) {
	return callMasked(ctx, s.ProviderServer.ConfigureProvider, req, nil,
		func(r *tfprotov6.ConfigureProviderResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ValidateResourceConfig implements tfprotov6.ProviderServer.
func (s secretMasker) ValidateResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	return callMasked(ctx, s.ProviderServer.ValidateResourceConfig, req, req.Config,
		func(r *tfprotov6.ValidateResourceConfigResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// UpgradeResourceState implements tfprotov6.ProviderServer.
func (s secretMasker) UpgradeResourceState(ctx context.Context, req *tfprotov6.UpgradeResourceStateRequest) (*tfprotov6.UpgradeResourceStateResponse, error) {
	return callMasked(ctx, s.ProviderServer.UpgradeResourceState, req, nil,
		func(r *tfprotov6.UpgradeResourceStateResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// MoveResourceState implements tfprotov6.ProviderServer.
func (s secretMasker) MoveResourceState(ctx context.Context, req *tfprotov6.MoveResourceStateRequest) (*tfprotov6.MoveResourceStateResponse, error) {
	return callMasked(ctx, s.ProviderServer.MoveResourceState, req, nil,
		func(r *tfprotov6.MoveResourceStateResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ImportResourceState implements tfprotov6.ProviderServer.
func (s secretMasker) ImportResourceState(ctx context.Context, req *tfprotov6.ImportResourceStateRequest) (*tfprotov6.ImportResourceStateResponse, error) {
	return callMasked(ctx, s.ProviderServer.ImportResourceState, req, nil,
		func(r *tfprotov6.ImportResourceStateResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ReadResource implements tfprotov6.ProviderServer.
func (s secretMasker) ReadResource(ctx context.Context, req *tfprotov6.ReadResourceRequest) (*tfprotov6.ReadResourceResponse, error) {
	return callMasked(ctx, s.ProviderServer.ReadResource, req, nil,
		func(r *tfprotov6.ReadResourceResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// PlanResourceChange implements tfprotov6.ProviderServer.
func (s secretMasker) PlanResourceChange(ctx context.Context, req *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	return callMasked(ctx, s.ProviderServer.PlanResourceChange, req, req.Config,
		func(r *tfprotov6.PlanResourceChangeResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ApplyResourceChange implements tfprotov6.ProviderServer.
func (s secretMasker) ApplyResourceChange(ctx context.Context, req *tfprotov6.ApplyResourceChangeRequest) (*tfprotov6.ApplyResourceChangeResponse, error) {
	return callMasked(ctx, s.ProviderServer.ApplyResourceChange, req, req.Config,
		func(r *tfprotov6.ApplyResourceChangeResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ValidateDataResourceConfig implements tfprotov6.ProviderServer.
func (s secretMasker) ValidateDataResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateDataResourceConfigRequest,
) (*tfprotov6.ValidateDataResourceConfigResponse, error) {
	return callMasked(ctx, s.ProviderServer.ValidateDataResourceConfig, req, nil,
		func(r *tfprotov6.ValidateDataResourceConfigResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// ReadDataSource implements tfprotov6.ProviderServer.
func (s secretMasker) ReadDataSource(ctx context.Context, req *tfprotov6.ReadDataSourceRequest) (*tfprotov6.ReadDataSourceResponse, error) {
	return callMasked(ctx, s.ProviderServer.ReadDataSource, req, nil,
		func(r *tfprotov6.ReadDataSourceResponse) []*tfprotov6.Diagnostic { return r.Diagnostics })
}

// CallFunction implements tfprotov6.ProviderServer. A function has no secrets_wo, so an empty Mask only removes control sequences from its error and
// limits the length.
func (s secretMasker) CallFunction(ctx context.Context, req *tfprotov6.CallFunctionRequest) (*tfprotov6.CallFunctionResponse, error) {
	resp, err := s.ProviderServer.CallFunction(ctx, req)
	if err == nil && resp.Error != nil {
		resp.Error.Text = new(mask.Mask).Message(resp.Error.Text)
	}
	return resp, err
}
