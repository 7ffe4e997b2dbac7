package provider

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

// This file has what the command homelabops needs of the provider.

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

// StepsVariable names a file that exists, to which the provider appends a line for each step of an apply.
const StepsVariable = environmentPrefix + "STEPS_FILE"

// tellStep takes a masked line of the log. No apply fails because it can't tell a step.
func tellStep(prefix, message string, fields map[string]any) {
	name := os.Getenv(StepsVariable)
	isStep := prefix != "" && fields[rollout.LogSkipped] == nil && fields[rollout.LogRun] == nil // a plan has no prefix
	if name == "" || !isStep {
		return
	}

	file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return
	}
	headline, _, _ := strings.Cut(message, "\n")
	_, _ = fmt.Fprintf(file, "%s%.160s\n", mask.Shorten(prefix, 48), headline) // a prefix may list all services
	_ = file.Close()
}
