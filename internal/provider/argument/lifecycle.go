package argument

import (
	"time"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

const longestStopTimeout = time.Hour

// RestartAttribute returns the schema of the argument "restart".
func RestartAttribute() schema.Attribute {
	return schema.BoolAttribute{
		Optional:            true,
		MarkdownDescription: "Whether Incus [restarts an instance after a crash](../guides/restarts.md#after-a-crash). Defaults to `true`. Updated in place.",
	}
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
		MarkdownDescription: "[Time for a clean stop](../guides/restarts.md#time-for-a-clean-stop) before an instance is killed, at most `1h`. " +
			"Defaults to `10s`, or `1m` for a virtual machine. Updated in place.",
		Validators: []validator.String{durationText{above: true}},
	}
}

// Lifecycle reads the arguments "restart" and "stop_timeout". It rounds the timeout up to whole seconds, as Incus requires.
func (r *Reader) Lifecycle(restart types.Bool, stopTimeout types.String) renderer.Lifecycle {
	var l renderer.Lifecycle
	if value := r.Bool("restart", restart, true); !restart.IsNull() && !restart.IsUnknown() {
		l.Restart = &value
	}
	timeout := r.Duration("stop_timeout", stopTimeout, 0)
	if timeout > longestStopTimeout {
		r.Refuse(path.Root("stop_timeout"), "Invalid duration", "%s is too long. Set stop_timeout to at most \"1h\".", stopTimeout)
	} else if timeout > 0 {
		l.StopTimeout = (timeout + time.Second - 1).Truncate(time.Second)
	}
	return l
}
