package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/datasource/schema"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/source"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// healthModel is the state of the data source homelabops_stack_health.
type healthModel struct {
	Name     string                    `tfsdk:"name"`
	Healthy  bool                      `tfsdk:"healthy"`
	Services map[string]*serviceHealth `tfsdk:"services"`
}

// serviceHealth is the result for one service. It omits the output of a failed check, which could leak a secret into the state.
type serviceHealth struct {
	Healthy bool   `tfsdk:"healthy"`
	Status  string `tfsdk:"status"`
}

// NewHealthSource returns the data source homelabops_stack_health.
func NewHealthSource() datasource.DataSource {
	return source.New(source.Source{Name: "stack_health", Attempted: "check the stack", Read: readHealth, Schema: schema.Schema{
		MarkdownDescription: "Runs the health check of each service of a stack once, for a `check` block.",
		Attributes: map[string]schema.Attribute{
			"name":    schema.StringAttribute{Required: true, MarkdownDescription: "Name of the stack."},
			"healthy": schema.BoolAttribute{Computed: true, MarkdownDescription: "Whether all services are healthy."},
			"services": schema.MapNestedAttribute{
				Computed: true, MarkdownDescription: "Services, by their name in the Compose file.",
				NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
					"healthy": schema.BoolAttribute{Computed: true, MarkdownDescription: "Whether the status is `healthy`, `running` or `completed`."},
					"status": schema.StringAttribute{Computed: true, MarkdownDescription: "`healthy`, `unhealthy`, `restarting`, `completed`, `stopped` or " +
						"`missing`. It is `running` if the service has no check, or one with a value from `secrets_wo`."},
				}},
			},
		},
	}})
}

// readHealth runs the health checks of all services of a stack concurrently.
func readHealth(ctx context.Context, c *connection.Connection, config tfsdk.Config) (any, diag.Diagnostics) {
	m := healthModel{Healthy: true, Services: map[string]*serviceHealth{}}
	diags := config.GetAttribute(ctx, path.Root("name"), &m.Name)
	all, err := stack.Observe(ctx, c.Engine, m.Name, nil) // nil: no services are known from a state
	if err != nil {
		return nil, append(diags, c.Diagnose(ctx, fmt.Sprintf("check stack %q", m.Name), err))
	}
	if m.Name == "" || all.Empty() {
		diags.AddError("No such stack", fmt.Sprintf("Project %q has no stack %q. Check the name and the project.", c.Project, m.Name))
		return nil, diags
	}

	var checks sync.WaitGroup
	for _, s := range all {
		result := &serviceHealth{}
		m.Services[s.Name] = result
		checks.Go(func() { *result = checkServiceHealth(ctx, c.Engine, s) })
	}
	checks.Wait()

	// A service that should exist but has no instance counts as missing.
	for _, name := range all.Expected() {
		m.Services[name] = cmp.Or(m.Services[name], &serviceHealth{Status: replica.Missing})
	}
	for _, result := range m.Services {
		m.Healthy = m.Healthy && result.Healthy
	}
	return &m, diags
}

// checkServiceHealth runs the health check of a service once. A service that is missing, stopped or completed is not checked.
func checkServiceHealth(ctx context.Context, e *rollout.Engine, s *stack.Service) serviceHealth {
	want, hasStoredConfig := s.CheckableConfig()
	hasInstance := s.Observed.First() != nil
	switch status := serviceStatus(s); {
	case !hasStoredConfig || !hasInstance:
		return serviceHealth{Status: replica.Missing}
	case status == completed, status == replica.Stopped, status == replica.Missing:
		return serviceHealth{Healthy: status == completed, Status: status}
	}

	switch hasCheck, err := e.CheckNow(ctx, stack.ServiceKind, want, s.Observed); {
	case errors.Is(err, health.ErrRestarting):
		return serviceHealth{Status: "restarting"}
	case err != nil:
		return serviceHealth{Status: "unhealthy"}
	case hasCheck:
		return serviceHealth{Healthy: true, Status: "healthy"}
	}
	return serviceHealth{Healthy: true, Status: replica.Running}
}
