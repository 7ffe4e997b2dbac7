package provider

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// mockable shows each computed list or map of nested attributes as a plain one of objects, which is the same to a configuration and a state.
// In Terraform 1.11, a mock of `terraform test` can give no elements to the former.
type mockable struct{ tfprotov6.ProviderServer }

// GetProviderSchema implements tfprotov6.ProviderServer.
func (s mockable) GetProviderSchema(ctx context.Context, request *tfprotov6.GetProviderSchemaRequest) (*tfprotov6.GetProviderSchemaResponse, error) {
	response, err := s.ProviderServer.GetProviderSchema(ctx, request)
	if err != nil {
		return response, err
	}

	for _, schemas := range []map[string]*tfprotov6.Schema{response.ResourceSchemas, response.DataSourceSchemas} {
		for _, schema := range schemas {
			for _, attribute := range schema.Block.Attributes {
				makePlain(attribute)
			}
		}
	}
	return response, nil
}

// makePlain keeps the descriptions of the fields in that of the attribute.
func makePlain(a *tfprotov6.SchemaAttribute) {
	isCollection := a.NestedType != nil && a.NestedType.Nesting != tfprotov6.SchemaObjectNestingModeSingle
	if !isCollection || a.Optional || a.Required {
		return
	}

	if !a.Deprecated {
		a.Description += " Each has these attributes:\n"
		for _, field := range a.NestedType.Attributes {
			a.Description += fmt.Sprintf("\n  - `%s`: %s", field.Name, field.Description)
		}
		a.Description += "\n\n  Their types are below."
	}
	a.Type = a.ValueType()
	a.NestedType = nil
}
