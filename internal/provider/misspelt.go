package provider

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/spelling"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// misspeltKeys wraps a provider server to refuse unknown keys in nested arguments. Terraform silently drops such keys before the provider sees them,
// so package spelling looks for them in the configuration's files.
//
// The validation only warns, and the plan refuses. Terraform validates before every command, so an error there would also block the refresh, the destroy
// and the recovery of a resource that an earlier release has deployed with such a key.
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
	resp.Diagnostics = append(resp.Diagnostics, describeUnknownKeys(keys, tfprotov6.DiagnosticSeverityWarning)...)
	return resp, err
}

// PlanResourceChange implements tfprotov6.ProviderServer.
func (s misspeltKeys) PlanResourceChange(ctx context.Context, req *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	keys, err := s.findUnknownKeys(req.TypeName, req.Config)
	if err != nil {
		return nil, err
	}
	if len(keys) > 0 && !s.toleratesUnknownKeys(req) {
		return &tfprotov6.PlanResourceChangeResponse{Diagnostics: describeUnknownKeys(keys, tfprotov6.DiagnosticSeverityError)}, nil
	}

	resp, err := s.ProviderServer.PlanResourceChange(ctx, req)
	if err != nil || len(keys) > 0 {
		return resp, err
	}
	private := decodePrivate(resp.PlannedPrivate)
	private[hadNoUnknownKey] = []byte("true")
	resp.PlannedPrivate, err = json.Marshal(private)
	return resp, err
}

// hadNoUnknownKey is a key of the private state. It is set once a resource has been applied without unknown keys, so that any such key is new. A new
// unknown key is an edit, although it changes nothing that Terraform sends.
const hadNoUnknownKey = "spelling"

// decodePrivate decodes a private state, which the plugin framework stores as a JSON object.
func decodePrivate(encoded []byte) map[string][]byte {
	var private map[string][]byte
	if json.Unmarshal(encoded, &private) != nil || private == nil { // a new resource has none
		return map[string][]byte{}
	}
	return private
}

// toleratesUnknownKeys reports whether a plan creates a resource from a backup. For a resource that was deployed with its unknown keys, it reports
// whether the plan leaves the resource as it is, or restores its data.
func (s misspeltKeys) toleratesUnknownKeys(req *tfprotov6.PlanResourceChangeRequest) bool {
	prior, _ := s.argumentsOf(req.TypeName, req.PriorState)
	proposed, _ := s.argumentsOf(req.TypeName, req.ProposedNewState)
	asksForRestore := restoreOf(proposed) != "" && restoreOf(proposed) != recovery.None && restoreOf(proposed) != restoreOf(prior)
	if len(prior) == 0 {
		return asksForRestore
	}

	schemas, _ := s.schemas()
	isChanged := func(name string) bool { return !proposed[name].Equal(prior[name]) }
	isEdited := slices.ContainsFunc(schemas.ResourceSchemas[req.TypeName].Block.Attributes, func(a *tfprotov6.SchemaAttribute) bool {
		return !a.WriteOnly && isChanged(a.Name)
	})
	return decodePrivate(req.PriorPrivate)[hadNoUnknownKey] == nil && (!isEdited || asksForRestore || isChanged("restore_point"))
}

// restoreOf returns the value of backup.restore among a resource's arguments, or "" if it is null or unknown.
func restoreOf(arguments map[string]tftypes.Value) (restore string) {
	var backup map[string]tftypes.Value
	if arguments["backup"].As(&backup) == nil {
		_ = backup["restore"].As(&restore)
	}
	return restore
}

// argumentsOf decodes the configuration or the state of a resource. The result is empty if the value is null or unknown.
func (s misspeltKeys) argumentsOf(resource string, encoded *tfprotov6.DynamicValue) (arguments map[string]tftypes.Value, err error) {
	schemas, err := s.schemas()
	if err != nil || encoded == nil || schemas.ResourceSchemas[resource] == nil {
		return nil, err
	}
	value, err := encoded.Unmarshal(schemas.ResourceSchemas[resource].ValueType())
	if err != nil {
		return nil, fmt.Errorf("could not decode a %s: %w", resource, err)
	}
	_ = value.As(&arguments) // fails for an unknown value
	return arguments, nil
}

// findUnknownKeys returns the unknown keys of the resource whose configuration is encoded. It ignores arguments that are null in that configuration.
// resource is a type name such as "homelabops_app".
func (s misspeltKeys) findUnknownKeys(resource string, encoded *tfprotov6.DynamicValue) ([]spelling.Key, error) {
	config, err := s.argumentsOf(resource, encoded)
	if len(config) == 0 {
		return nil, err
	}

	var name string
	_ = config["name"].As(&name) // name stays empty if its value is unknown
	schemas, _ := s.schemas()
	keys := s.configuration().UnknownKeys(resource, name, schemas.ResourceSchemas[resource].Block.Attributes)
	return slices.DeleteFunc(keys, func(key spelling.Key) bool { return config[key.Argument].IsNull() }), nil
}

func describeUnknownKeys(keys []spelling.Key, severity tfprotov6.DiagnosticSeverity) (all []*tfprotov6.Diagnostic) {
	for _, key := range keys {
		all = append(all, &tfprotov6.Diagnostic{
			Severity: severity, Summary: "Unknown key", Attribute: tftypes.NewAttributePath().WithAttributeName(key.Argument),
			Detail: fmt.Sprintf("%s: %s has no key %q, so that key can have no effect. Correct or remove it. %s",
				key.Where, key.In, key.Name, renderer.Suggestion(key.Name, key.Valid, "keys")),
		})
	}
	return all
}
