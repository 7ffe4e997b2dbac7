package provider

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// mockable wraps a provider server so that `terraform test` can mock all computed attributes.
//
// In Terraform 1.11, a mock can't supply the elements of a computed list or map that is declared with nested attributes. mockable therefore declares each
// such attribute as a plain list or map of objects, which makes no difference to configurations and states.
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
				flattenNestedType(attribute)
			}
		}
	}
	return response, nil
}

// flattenNestedType replaces the nested attributes of a read-only collection with the equivalent plain type. A plain type can't describe its fields, so
// their descriptions are appended to the description of the attribute.
func flattenNestedType(a *tfprotov6.SchemaAttribute) {
	isCollection := a.NestedType != nil && a.NestedType.Nesting != tfprotov6.SchemaObjectNestingModeSingle
	if !isCollection || a.Optional || a.Required {
		return
	}

	a.Description += " Each has these attributes:\n"
	for _, field := range a.NestedType.Attributes {
		a.Description += fmt.Sprintf("\n  - `%s`: %s", field.Name, field.Description)
	}
	a.Description += "\n\n  Their types are below."
	a.Type = a.ValueType()
	a.NestedType = nil
}
