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

// misspeltKeys wraps a provider server to warn about unknown keys in nested arguments. Terraform silently drops such keys before the provider sees them,
// so package spelling looks for them in the configuration's files.
//
// An unknown key is not an error, because earlier releases accepted it. An error would break existing configurations, even in the apply that recovers a
// lost server.
type misspeltKeys struct {
	tfprotov6.ProviderServer
	configuration func() *spelling.Configuration
	schemas       func() (*tfprotov6.GetProviderSchemaResponse, error)
}

// withSpellingCheck wraps server in misspeltKeys. folder is the folder of the root module; if it is "", the check is turned off.
func withSpellingCheck(server tfprotov6.ProviderServer, folder string) tfprotov6.ProviderServer {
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

// ValidateResourceConfig implements tfprotov6.ProviderServer.
func (s misspeltKeys) ValidateResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	resp, err := s.ProviderServer.ValidateResourceConfig(ctx, req)
	if err != nil {
		return resp, err
	}

	keys, err := s.findUnknownKeys(req.TypeName, req.Config)
	for _, key := range keys {
		resp.Diagnostics = append(resp.Diagnostics, unknownKeyWarning(key))
	}
	return resp, err
}

// findUnknownKeys returns the unknown keys of the resource whose configuration is encoded. It ignores arguments that are null in that configuration.
// resource is a type name such as "homelabops_app".
func (s misspeltKeys) findUnknownKeys(resource string, encoded *tfprotov6.DynamicValue) ([]spelling.Key, error) {
	schemas, err := s.schemas()
	if err != nil || schemas.ResourceSchemas[resource] == nil {
		return nil, err
	}
	schema := schemas.ResourceSchemas[resource]
	value, err := encoded.Unmarshal(schema.ValueType())
	if err != nil {
		return nil, fmt.Errorf("could not decode a %s: %w", resource, err)
	}

	var (
		config map[string]tftypes.Value
		name   string
		found  []spelling.Key
	)
	if value.As(&config) != nil || len(config) == 0 {
		return nil, nil //nolint:nilerr // an unknown resource has no arguments
	}
	_ = config["name"].As(&name) // name stays empty if its value is unknown
	for _, key := range s.configuration().UnknownKeys(resource, name, schema.Block.Attributes) {
		if !config[key.Argument].IsNull() {
			found = append(found, key)
		}
	}
	return found, nil
}

func unknownKeyWarning(key spelling.Key) *tfprotov6.Diagnostic {
	return &tfprotov6.Diagnostic{
		Severity: tfprotov6.DiagnosticSeverityWarning, Summary: "Unknown key", Attribute: tftypes.NewAttributePath().WithAttributeName(key.Argument),
		Detail: fmt.Sprintf("%s: %s has no key %q, so that key has no effect. Correct or remove it. %s",
			key.Where, key.In, key.Name, renderer.Suggestion(key.Name, key.Valid, "keys")),
	}
}
