package provider

import (
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// stackWarnings adds the name of a stack to the titles of its warnings, because the CLI shows only the first warning of each title.
type stackWarnings struct{ tfprotov6.ProviderServer }

// ValidateResourceConfig implements tfprotov6.ProviderServer.
func (s stackWarnings) ValidateResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	resp, err := s.ProviderServer.ValidateResourceConfig(ctx, req)
	if err == nil {
		s.retitle(ctx, req.TypeName, resp.Diagnostics, req.Config)
	}
	return resp, err
}

// ReadResource implements tfprotov6.ProviderServer.
func (s stackWarnings) ReadResource(ctx context.Context, req *tfprotov6.ReadResourceRequest) (*tfprotov6.ReadResourceResponse, error) {
	resp, err := s.ProviderServer.ReadResource(ctx, req)
	if err == nil {
		s.retitle(ctx, req.TypeName, resp.Diagnostics, req.CurrentState)
	}
	return resp, err
}

// PlanResourceChange implements tfprotov6.ProviderServer.
func (s stackWarnings) PlanResourceChange(ctx context.Context, req *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	resp, err := s.ProviderServer.PlanResourceChange(ctx, req)
	if err == nil {
		s.retitle(ctx, req.TypeName, resp.Diagnostics, req.Config, req.PriorState)
	}
	return resp, err
}

// ApplyResourceChange implements tfprotov6.ProviderServer.
func (s stackWarnings) ApplyResourceChange(ctx context.Context, req *tfprotov6.ApplyResourceChangeRequest) (*tfprotov6.ApplyResourceChangeResponse, error) {
	resp, err := s.ProviderServer.ApplyResourceChange(ctx, req)
	if err == nil {
		s.retitle(ctx, req.TypeName, resp.Diagnostics, req.Config, req.PriorState)
	}
	return resp, err
}

// retitle takes the name from the first of the values that has one. In a destroy, the configuration is null.
func (s stackWarnings) retitle(ctx context.Context, resource string, diagnostics []*tfprotov6.Diagnostic, values ...*tfprotov6.DynamicValue) {
	if resource != "homelabops_stack" || len(diagnostics) == 0 {
		return
	}
	for _, value := range values {
		if value == nil {
			continue
		}
		var name string
		if _, attributes, err := decodeResource(ctx, s, resource, value); err != nil || attributes["name"].As(&name) != nil || name == "" {
			continue
		}
		for _, d := range diagnostics {
			if d.Severity == tfprotov6.DiagnosticSeverityWarning && !strings.Contains(d.Summary, fmt.Sprintf("Stack %q", name)) {
				d.Summary += fmt.Sprintf(" (stack %q)", name)
			}
		}
		return
	}
}
