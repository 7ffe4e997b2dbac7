package provider

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/spelling"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// misspeltKeys reports the keys of nested arguments that Terraform drops. Earlier releases have accepted them, so a plan refuses such a key only
// in an argument that is new or changed.
type misspeltKeys struct {
	tfprotov6.ProviderServer
	configuration func() *spelling.Configuration
	schemas       func() (*tfprotov6.GetProviderSchemaResponse, error)
}

// withSpelling adds misspeltKeys to a server, unless the folder of the configuration is empty.
func withSpelling(server tfprotov6.ProviderServer, folder string) tfprotov6.ProviderServer {
	if folder == "" {
		return server
	}
	return misspeltKeys{
		ProviderServer: server,
		configuration:  sync.OnceValue(func() *spelling.Configuration { return spelling.Read(folder) }),
		schemas: sync.OnceValues(func() (*tfprotov6.GetProviderSchemaResponse, error) {
			return server.GetProviderSchema(context.Background(), &tfprotov6.GetProviderSchemaRequest{})
		}),
	}
}

// ValidateResourceConfig implements tfprotov6.ProviderServer. An error here would also block a refresh and a destroy.
func (s misspeltKeys) ValidateResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	resp, err := s.ProviderServer.ValidateResourceConfig(ctx, req)
	if err != nil {
		return resp, err
	}

	keys, _, err := s.find(req.TypeName, req.Config)
	for _, key := range keys {
		resp.Diagnostics = append(resp.Diagnostics, unknownKey(key, tfprotov6.DiagnosticSeverityWarning))
	}
	return resp, err
}

// PlanResourceChange implements tfprotov6.ProviderServer.
func (s misspeltKeys) PlanResourceChange(ctx context.Context, req *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	keys, config, err := s.find(req.TypeName, req.Config)
	if err != nil {
		return nil, err
	}

	var refusals []*tfprotov6.Diagnostic
	for _, key := range keys {
		_, prior, err := decodeResource(ctx, s, req.TypeName, req.PriorState)
		if err != nil {
			return nil, err
		}
		written := config[key.Argument]
		edited := len(prior) == 0 || (written.IsFullyKnown() && !written.Equal(prior[key.Argument]))
		if key.Certain && edited {
			refusals = append(refusals, unknownKey(key, tfprotov6.DiagnosticSeverityError))
		}
	}
	if len(refusals) > 0 {
		return &tfprotov6.PlanResourceChangeResponse{Diagnostics: refusals}, nil
	}
	return s.ProviderServer.PlanResourceChange(ctx, req)
}

// find returns the unknown keys in the arguments that a resource has, and these arguments. A destroy has none.
func (s misspeltKeys) find(resource string, encoded *tfprotov6.DynamicValue) ([]spelling.Key, map[string]tftypes.Value, error) {
	schemas, err := s.schemas()
	if err != nil || schemas.ResourceSchemas[resource] == nil {
		return nil, nil, err
	}
	schema := schemas.ResourceSchemas[resource]
	value, err := encoded.Unmarshal(schema.ValueType())
	if err != nil {
		return nil, nil, fmt.Errorf("could not decode a %s: %w", resource, err)
	}

	var (
		config map[string]tftypes.Value
		name   string
		found  []spelling.Key
	)
	if value.As(&config) != nil || len(config) == 0 {
		return nil, nil, nil //nolint:nilerr // an unknown resource has no arguments
	}
	_ = config["name"].As(&name) // it stays empty if it is unknown
	for _, key := range s.configuration().UnknownKeys(resource, name, schema.Block.Attributes) {
		if !config[key.Argument].IsNull() {
			found = append(found, key)
		}
	}
	return found, config, nil
}

func unknownKey(key spelling.Key, severity tfprotov6.DiagnosticSeverity) *tfprotov6.Diagnostic {
	return &tfprotov6.Diagnostic{
		Severity: severity, Summary: "Unknown key", Attribute: tftypes.NewAttributePath().WithAttributeName(key.Argument),
		Detail: fmt.Sprintf("%s: %s has no key %q, so that key has no effect. Correct or remove it. %s",
			key.Where, key.In, key.Name, renderer.Suggestion(key.Name, key.Valid, "keys")),
	}
}
