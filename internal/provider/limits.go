package provider

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
)

// sizeLimits checks the sizes of arguments before the plugin framework reads them, which takes seconds for arguments beyond the limits.
type sizeLimits struct{ tfprotov6.ProviderServer }

// ValidateResourceConfig implements tfprotov6.ProviderServer. It only warns about most limits, because the resource may already exist with
// such arguments. It validates the other arguments as usual.
func (s sizeLimits) ValidateResourceConfig(
	ctx context.Context, request *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	if size := len(request.Config.MsgPack); size > argument.MaxResourceSize {
		detail := fmt.Sprintf("The arguments of this resource have %d MiB, but the limit is %d MiB. Put large files into the image or on a volume.",
			(size+1<<20-1)>>20, argument.MaxResourceSize>>20)
		refusal := &tfprotov6.Diagnostic{Severity: tfprotov6.DiagnosticSeverityError, Summary: limitExceeded, Detail: detail}
		return &tfprotov6.ValidateResourceConfigResponse{Diagnostics: []*tfprotov6.Diagnostic{refusal}}, nil
	}
	ty, config, err := s.decodeLarge(ctx, request.TypeName, request.Config)
	if err != nil {
		return nil, err
	}
	excess := argument.FindExcess(config, nil)
	if excess == nil {
		return s.ProviderServer.ValidateResourceConfig(ctx, request)
	}
	config[excess.Argument] = tftypes.NewValue(config[excess.Argument].Type(), tftypes.UnknownValue)
	encoded, err := tfprotov6.NewDynamicValue(ty, tftypes.NewValue(ty, config))
	if err != nil {
		return nil, err
	}
	rest := *request
	rest.Config = &encoded
	response, err := s.ProviderServer.ValidateResourceConfig(ctx, &rest)
	if err == nil {
		response.Diagnostics = append(response.Diagnostics, diagnosticOf(excess, tfprotov6.DiagnosticSeverityWarning))
	}
	return response, err
}

// PlanResourceChange implements tfprotov6.ProviderServer. It refuses an argument that grows beyond its limit.
func (s sizeLimits) PlanResourceChange(ctx context.Context, request *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	_, config, err := s.decodeLarge(ctx, request.TypeName, request.Config)
	if err != nil {
		return nil, err
	}
	_, prior, err := s.decodeLarge(ctx, request.TypeName, request.PriorState)
	if err != nil {
		return nil, err
	}
	if excess := argument.FindExcess(config, prior); excess != nil {
		return &tfprotov6.PlanResourceChangeResponse{Diagnostics: []*tfprotov6.Diagnostic{diagnosticOf(excess, tfprotov6.DiagnosticSeverityError)}}, nil
	}
	return s.ProviderServer.PlanResourceChange(ctx, request)
}

// decodeLarge returns the type and the attributes of a resource. It returns nil if the resource is too small to exceed a limit.
func (s sizeLimits) decodeLarge(ctx context.Context, resource string, encoded *tfprotov6.DynamicValue) (tftypes.Type, map[string]tftypes.Value, error) {
	if encoded == nil || len(encoded.MsgPack) < argument.SmallResourceSize {
		return nil, nil, nil
	}
	return decodeResource(ctx, s, resource, encoded)
}

// decodeResource returns the type and the attributes of a resource.
func decodeResource(
	ctx context.Context, s tfprotov6.ProviderServer, resource string, encoded *tfprotov6.DynamicValue,
) (tftypes.Type, map[string]tftypes.Value, error) {
	ty, err := typeOf(ctx, s, resource)
	if err != nil {
		return nil, nil, err
	}
	value, err := encoded.Unmarshal(ty)
	if err != nil {
		return nil, nil, fmt.Errorf("could not decode a %s: %w", resource, err)
	}
	var attributes map[string]tftypes.Value
	err = value.As(&attributes)
	return ty, attributes, err
}

// resourceTypes remembers the results of typeOf, because the framework converts all schemas for each request.
var resourceTypes sync.Map

func typeOf(ctx context.Context, s tfprotov6.ProviderServer, resource string) (tftypes.Type, error) {
	if ty, isKnown := resourceTypes.Load(resource); isKnown {
		return ty.(tftypes.Type), nil
	}

	schemas, err := s.GetProviderSchema(ctx, &tfprotov6.GetProviderSchemaRequest{})
	if err != nil {
		return nil, err
	}
	ty := schemas.ResourceSchemas[resource].ValueType()
	resourceTypes.Store(resource, ty)
	return ty, nil
}

const limitExceeded = "Limit exceeded"

func diagnosticOf(excess *argument.Excess, severity tfprotov6.DiagnosticSeverity) *tfprotov6.Diagnostic {
	at := tftypes.NewAttributePath().WithAttributeName(excess.Argument)
	return &tfprotov6.Diagnostic{Severity: severity, Summary: limitExceeded, Detail: excess.Detail, Attribute: at}
}
