package provider

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
)

// Connect configures a provider without Terraform and returns its connection to the server, for the homelabops command-line tool. arguments holds the
// arguments of a provider block as a JSON object.
func Connect(ctx context.Context, options Options, arguments []byte) (*connection.Connection, error) {
	p, err := New(options)
	if err != nil {
		return nil, err
	}

	var schemaResponse provider.SchemaResponse
	p.Schema(ctx, provider.SchemaRequest{}, &schemaResponse)
	raw, err := tfprotov6.DynamicValue{JSON: arguments}.Unmarshal(schemaResponse.Schema.Type().TerraformType(ctx))
	if err != nil {
		return nil, fmt.Errorf("the provider block is not valid: %w", err)
	}

	var configured provider.ConfigureResponse
	p.Configure(ctx, provider.ConfigureRequest{Config: tfsdk.Config{Raw: raw, Schema: schemaResponse.Schema}}, &configured)
	if failures := configured.Diagnostics.Errors(); len(failures) > 0 {
		return nil, errors.New(failures[0].Detail())
	}
	return configured.ResourceData.(*connection.Connection), nil
}
