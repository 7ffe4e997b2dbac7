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

// Connect configures a provider without Terraform. arguments is a JSON object with those of a provider block.
func Connect(ctx context.Context, options Options, arguments []byte) (*connection.Connection, error) {
	p, err := New(options)
	if err != nil {
		return nil, err
	}
	var described provider.SchemaResponse
	p.Schema(ctx, provider.SchemaRequest{}, &described)
	raw, err := tfprotov6.DynamicValue{JSON: arguments}.Unmarshal(described.Schema.Type().TerraformType(ctx))
	if err != nil {
		return nil, fmt.Errorf("the provider block is not valid: %w", err)
	}

	var configured provider.ConfigureResponse
	p.Configure(ctx, provider.ConfigureRequest{Config: tfsdk.Config{Raw: raw, Schema: described.Schema}}, &configured)
	if failures := configured.Diagnostics.Errors(); len(failures) > 0 {
		return nil, errors.New(failures[0].Detail())
	}
	return configured.ResourceData.(*connection.Connection), nil
}
