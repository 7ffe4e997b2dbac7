package provider

import (
	"context"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// absoluteLinks wraps a provider server to turn the relative links in schema descriptions, such as "../guides/backup.md", into full URLs of the manual. An
// editor shows a description without a page around it, so it can't follow a relative link.
type absoluteLinks struct{ tfprotov6.ProviderServer }

// GetProviderSchema implements tfprotov6.ProviderServer.
func (s absoluteLinks) GetProviderSchema(ctx context.Context, request *tfprotov6.GetProviderSchemaRequest) (*tfprotov6.GetProviderSchemaResponse, error) {
	response, err := s.ProviderServer.GetProviderSchema(ctx, request)
	if err != nil {
		return response, err
	}

	resolveSchema(response.Provider)
	for _, schema := range response.ResourceSchemas {
		resolveSchema(schema)
	}
	for _, schema := range response.DataSourceSchemas {
		resolveSchema(schema)
	}
	for _, function := range response.Functions {
		function.Description = resolveLinks(function.Description)
	}
	return response, nil
}

func resolveSchema(schema *tfprotov6.Schema) {
	if schema == nil { // only happens if the response contains an error
		return
	}
	schema.Block.Description = resolveLinks(schema.Block.Description)
	resolveAttributes(schema.Block.Attributes)
}

func resolveAttributes(attributes []*tfprotov6.SchemaAttribute) {
	for _, attribute := range attributes {
		attribute.Description = resolveLinks(attribute.Description)
		if attribute.NestedType != nil {
			resolveAttributes(attribute.NestedType.Attributes)
		}
	}
}

func resolveLinks(markdown string) string {
	return strings.ReplaceAll(markdown, "](../", "]("+app.ManualURL)
}
