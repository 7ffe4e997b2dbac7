package provider

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
)

// sizeLimits wraps a provider server to check the sizes of a resource's arguments. The check has to run before the plugin framework reads the arguments,
// because the framework needs seconds for oversized values.
type sizeLimits struct{ tfprotov6.ProviderServer }

// ValidateResourceConfig implements tfprotov6.ProviderServer. Only the total size is an error here. An argument that exceeds its own limit gets a warning,
// because the resource may already exist with that value, and validation can't see the state.
func (s sizeLimits) ValidateResourceConfig(
	ctx context.Context, request *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	if size := len(request.Config.MsgPack); size > argument.MaxResourceSize {
		const mebibyte = 1 << 20
		roundedUpMiB := (size + mebibyte - 1) / mebibyte
		detail := fmt.Sprintf("The arguments of this resource have %d MiB, but the limit is %d MiB. Put large files into the image or on a volume.",
			roundedUpMiB, argument.MaxResourceSize/mebibyte)
		refusal := &tfprotov6.Diagnostic{Severity: tfprotov6.DiagnosticSeverityError, Summary: limitExceeded, Detail: detail}
		return &tfprotov6.ValidateResourceConfigResponse{Diagnostics: []*tfprotov6.Diagnostic{refusal}}, nil
	}

	ty, config, err := s.decodeIfLarge(ctx, request.TypeName, request.Config)
	if err != nil {
		return nil, err
	}
	excess := argument.FindExcess(config, nil) // nil: no prior state
	if excess == nil {
		return s.ProviderServer.ValidateResourceConfig(ctx, request)
	}

	// Validate the other arguments as usual, and hide the oversized argument from the framework by making it unknown.
	config[excess.Argument] = tftypes.NewValue(config[excess.Argument].Type(), tftypes.UnknownValue)
	encoded, err := tfprotov6.NewDynamicValue(ty, tftypes.NewValue(ty, config))
	if err != nil {
		return nil, err
	}

	rest := *request
	rest.Config = &encoded
	response, err := s.ProviderServer.ValidateResourceConfig(ctx, &rest)
	if err == nil {
		response.Diagnostics = append(response.Diagnostics, excessDiagnostic(excess, tfprotov6.DiagnosticSeverityWarning))
	}
	return response, err
}

// PlanResourceChange implements tfprotov6.ProviderServer. It rejects an argument that exceeds its limit and is larger than in the prior state.
func (s sizeLimits) PlanResourceChange(ctx context.Context, request *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	_, config, err := s.decodeIfLarge(ctx, request.TypeName, request.Config)
	if err != nil {
		return nil, err
	}
	_, prior, err := s.decodeIfLarge(ctx, request.TypeName, request.PriorState)
	if err != nil {
		return nil, err
	}

	if excess := argument.FindExcess(config, prior); excess != nil {
		return &tfprotov6.PlanResourceChangeResponse{Diagnostics: []*tfprotov6.Diagnostic{excessDiagnostic(excess, tfprotov6.DiagnosticSeverityError)}}, nil
	}
	return s.ProviderServer.PlanResourceChange(ctx, request)
}

// decodeIfLarge is like decodeResource, but skips the work and returns nil if the resource is too small to exceed any limit.
func (s sizeLimits) decodeIfLarge(ctx context.Context, resource string, encoded *tfprotov6.DynamicValue) (tftypes.Type, map[string]tftypes.Value, error) {
	if encoded == nil || len(encoded.MsgPack) < argument.SmallResourceSize {
		return nil, nil, nil
	}
	return decodeResource(ctx, s, resource, encoded)
}

// decodeResource decodes a configuration or a state, and returns its type and attributes. resource is a type name such as "homelabops_app".
func decodeResource(
	ctx context.Context, s tfprotov6.ProviderServer, resource string, encoded *tfprotov6.DynamicValue,
) (tftypes.Type, map[string]tftypes.Value, error) {
	ty, err := resourceType(ctx, s, resource)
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

// resourceTypes caches the results of resourceType, because the framework converts all schemas for each GetProviderSchema request.
var resourceTypes sync.Map

func resourceType(ctx context.Context, s tfprotov6.ProviderServer, resource string) (tftypes.Type, error) {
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

func excessDiagnostic(excess *argument.Excess, severity tfprotov6.DiagnosticSeverity) *tfprotov6.Diagnostic {
	at := tftypes.NewAttributePath().WithAttributeName(excess.Argument)
	return &tfprotov6.Diagnostic{Severity: severity, Summary: limitExceeded, Detail: excess.Detail, Attribute: at}
}
