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

// TimeLimits holds everything that determines the timeouts of a resource's operations.
type TimeLimits struct {
	Timeouts    timeouts.Value // the argument "timeouts"
	Rollout     types.Object   // the argument "rollout"
	MayCopyData bool           // the apply may copy any amount of data, for example from a backup
	BackupPause time.Duration  // how long a backup may freeze the instances, for which a refresh may have to wait
}

// WrittenDeadline returns rollout.healthy_deadline, the time that a new instance gets to become healthy, or 0 if the user hasn't set it.
func WrittenDeadline(rollout types.Object) time.Duration {
	text, _ := rollout.Attributes()["healthy_deadline"].(types.String)
	deadline, _ := time.ParseDuration(text.ValueString())
	return deadline
}

// rehearses reports whether rollout.rehearse is set, which tries each update on a copy of the workload first.
func rehearses(rollout types.Object) bool {
	value, _ := rollout.Attributes()["rehearse"].(types.Bool)
	return value.ValueBool()
}

// isConfigured reports whether the user has set the timeout of an operation.
func (l TimeLimits) isConfigured(operation string) bool {
	text, _ := l.Timeouts.Attributes()[operation].(types.String)
	return text.ValueString() != ""
}

// timeoutFor returns the timeout of "create", "update", "delete" or "read". The defaults for "create" and "update" grow to leave room for a long
// healthy_deadline, a rehearsal, or the copying of data.
func (l TimeLimits) timeoutFor(operation string) (time.Duration, diag.Diagnostics) {
	ctx := context.Background() // given a context with a logger, the timeouts module (0.7) would log each timeout that is not set

	minDefault := 2 * WrittenDeadline(l.Rollout)
	if rehearses(l.Rollout) {
		minDefault *= 2
	}
	if l.MayCopyData {
		minDefault = 7 * 24 * time.Hour
	}

	switch operation {
	case "create":
		return l.Timeouts.Create(ctx, max(20*time.Minute, minDefault))
	case "update":
		return l.Timeouts.Update(ctx, max(time.Hour, minDefault))
	case "delete":
		return l.Timeouts.Delete(ctx, 10*time.Minute)
	}
	return l.Timeouts.Read(ctx, 2*time.Minute+l.BackupPause) // listing instances takes up to 30 seconds if a node has just stopped responding
}

// Warnings returns a warning if the apply would time out before deadline, the time that an instance gets to become healthy. creates selects the timeout
// for a creation instead of an update.
func (l TimeLimits) Warnings(creates bool, deadline time.Duration) app.Warnings {
	operation := "update"
	if creates {
		operation = "create"
	}
	limit, diags := l.timeoutFor(operation)
	if diags.HasError() || limit > deadline {
		return nil
	}
	return app.Warnings{app.Warningf("Timeout is too short", "an instance may take %s to become healthy, "+
		"but timeouts.%s ends the apply after %s. Increase that timeout.", retry.Text(deadline), operation, retry.Text(limit))}
}

func (c *Common) timeLimits() TimeLimits {
	return c.ExtendTimeouts(TimeLimits{Timeouts: c.Timeouts, Rollout: c.Rollout}, c.RestorePoint)
}
