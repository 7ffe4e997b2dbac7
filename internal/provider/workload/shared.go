package workload

import (
	"context"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
)

// This file has what homelabops_stack shares with the other resources.

// Applied returns the configuration to apply, with respect to ignore_changes.
func Applied(config tfsdk.Config, plan tfsdk.Plan) tfsdk.Config { return applied(config, plan) }

// TimeoutsAttribute returns the schema of the argument "timeouts".
func TimeoutsAttribute(ctx context.Context) schema.Attribute { return timeoutsAttribute(ctx) }

// WithTimeout returns a context with the timeout of an operation: "create", "read", "update" or "delete".
func WithTimeout(ctx context.Context, operation string, t timeouts.Value) (context.Context, context.CancelFunc, diag.Diagnostics) {
	one := map[string]struct {
		read     func(context.Context, time.Duration) (time.Duration, diag.Diagnostics)
		standard time.Duration
	}{"create": {t.Create, createTimeout}, "read": {t.Read, readTimeout}, "update": {t.Update, updateTimeout}, "delete": {t.Delete, deleteTimeout}}[operation]
	limit, diags := one.read(withoutLog, one.standard)
	ctx, stop := within(ctx, operation, limit)
	return ctx, stop, diags
}
