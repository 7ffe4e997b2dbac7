package workload

import (
	"context"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// TimeLimits are the arguments that limit how long an operation takes.
type TimeLimits struct {
	Timeouts timeouts.Value
	Rollout  types.Object
	Copies   bool          // the apply may copy any amount of data
	Pause    time.Duration // for which a refresh may have to wait
}

// WrittenDeadline returns healthy_deadline of the argument rollout; 0 if the user hasn't set it.
func WrittenDeadline(rollout types.Object) time.Duration {
	text, _ := rollout.Attributes()["healthy_deadline"].(types.String)
	deadline, _ := time.ParseDuration(text.ValueString())
	return deadline
}

func rehearses(rollout types.Object) bool {
	value, _ := rollout.Attributes()["rehearse"].(types.Bool)
	return value.ValueBool()
}

// isWritten reports whether the user has set the timeout of an operation.
func (l TimeLimits) isWritten(operation string) bool {
	text, _ := l.Timeouts.Attributes()[operation].(types.String)
	return text.ValueString() != ""
}

// of returns the timeout of an operation. Its default leaves room for a long healthy_deadline.
func (l TimeLimits) of(operation string) (time.Duration, diag.Diagnostics) {
	ctx, least := context.Background(), 2*WrittenDeadline(l.Rollout) // with a logger, the timeouts module (0.7) logs each timeout that is not set
	if rehearses(l.Rollout) {
		least *= 2
	}
	if l.Copies {
		least = 7 * 24 * time.Hour
	}
	switch operation {
	case "create":
		return l.Timeouts.Create(ctx, max(20*time.Minute, least))
	case "update":
		return l.Timeouts.Update(ctx, max(time.Hour, least))
	case "delete":
		return l.Timeouts.Delete(ctx, 10*time.Minute)
	}
	return l.Timeouts.Read(ctx, 2*time.Minute+l.Pause) // listing instances takes up to 30 seconds if a node has just stopped responding
}

// Warnings warns if the timeout of an apply ends before an instance has had its time to become healthy.
func (l TimeLimits) Warnings(creates bool, deadline time.Duration) app.Warnings {
	operation := "update"
	if creates {
		operation = "create"
	}
	limit, diags := l.of(operation)
	if diags.HasError() || limit > deadline {
		return nil
	}
	return app.Warnings{app.Warningf("Timeout is too short", "an instance may take %s to become healthy, "+
		"but timeouts.%s ends the apply after %s. Increase that timeout.", retry.Text(deadline), operation, retry.Text(limit))}
}

func (c *Common) limits() TimeLimits {
	return c.Extend(TimeLimits{Timeouts: c.Timeouts, Rollout: c.Rollout}, c.RestorePoint)
}
