package argument

import (
	"time"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file defines and reads the arguments that control when instances restart and stop: restart, on_unhealthy, running and stop_timeout.

const maxStopTimeout = time.Hour

// RestartAttribute returns the schema of the argument "restart".
func RestartAttribute() schema.Attribute {
	return schema.BoolAttribute{
		Optional:            true,
		MarkdownDescription: "Whether Incus [restarts an instance after a crash](../guides/health.md#after-a-crash). Defaults to `true`. Updated in place.",
	}
}

// OnUnhealthyAttribute returns the schema of the argument "on_unhealthy". defaultText describes the default value in the documentation.
func OnUnhealthyAttribute(defaultText string) schema.Attribute {
	return schema.StringAttribute{
		Optional: true, Validators: []validator.String{stringvalidator.OneOf(compose.RestartUnhealthy, compose.KeepUnhealthy)},
		MarkdownDescription: "`restart` to [restart an instance that falls sick](../guides/health.md#restart-a-sick-service), or `ignore`. " +
			"Defaults to " + defaultText + ".",
	}
}

// Watch reads the settings for the health checks that keep running between applies: their interval, and whether an unhealthy instance is restarted. checks
// and lifecycle are the results of Reader.Health and Reader.Lifecycle.
func (r *Reader) Watch(onUnhealthy types.String, health types.Object, checks plan.HealthChecks, lifecycle renderer.Lifecycle) plan.Watch {
	w := plan.Watch{Timing: app.Timing{Interval: WrittenInterval(health, checks)}, Restarts: onUnhealthy.ValueString() == compose.RestartUnhealthy}
	forbidsRestarts := lifecycle.Restart != nil && !*lifecycle.Restart
	if w.Restarts && forbidsRestarts {
		r.Refuse(path.Root("on_unhealthy"), "Conflicting arguments",
			`on_unhealthy = "restart" needs restarts, which restart = false forbids. Remove one of the two.`)
	}
	return w
}

// RunningAttribute returns the schema of the argument "running".
func RunningAttribute() schema.Attribute {
	return schema.BoolAttribute{
		Optional: true,
		MarkdownDescription: "If `false`, all instances [stay stopped](../guides/stack-commands.md#stop-a-stack), and other changes wait for the next start. " +
			"Defaults to `true`.",
	}
}

// StopTimeoutAttribute returns the schema of the argument "stop_timeout".
func StopTimeoutAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional: true,
		MarkdownDescription: "[Time for a clean stop](../guides/health.md#time-for-a-clean-stop) before an instance is killed, at most `1h`. " +
			"Defaults to `10s`, or `1m` for a virtual machine. Updated in place.",
		Validators: []validator.String{durationText{above: true}}, // a duration above zero
	}
}

// Lifecycle reads the arguments "restart" and "stop_timeout". It rounds the timeout up to whole seconds, as Incus requires.
func (r *Reader) Lifecycle(restart types.Bool, stopTimeout types.String) renderer.Lifecycle {
	var l renderer.Lifecycle
	if value := r.Bool("restart", restart, true); !restart.IsNull() && !restart.IsUnknown() {
		l.Restart = &value // stays nil unless the user has set the argument
	}

	timeout := r.Duration("stop_timeout", stopTimeout, 0)
	if timeout > maxStopTimeout {
		r.Refuse(path.Root("stop_timeout"), "Invalid duration", "%s is too long. Set stop_timeout to at most \"1h\".", stopTimeout)
	} else if timeout > 0 {
		l.StopTimeout = (timeout + time.Second - 1).Truncate(time.Second)
	}
	return l
}
