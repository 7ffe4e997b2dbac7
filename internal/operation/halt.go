package operation

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Halt stops the Apps that a destroy would delete, in the same order, and gives them a backup. If it fails, it can be called again. Errors
// contain a *rollout.Failure.
func Halt(ctx context.Context, e *rollout.Engine, q Removal, policy recovery.Policy) (warnings []plan.Warning, err error) {
	if q.Network != nil || q.HasTemporaries {
		var release func()
		e, ctx, release, err = e.LockOwner(ctx, q.Owner)
		if err != nil {
			return nil, err
		}
		defer release()
		if err := e.Sweeper(nil).Sweep(ctx, q.Owner); err != nil {
			return nil, unchanged(q.Owner, "clean up after an earlier apply", err)
		}
	}

	backup := recovery.Halted{Policy: policy, Images: q.Images}
	if err := backup.Check(ctx, e, q.Owner); err != nil {
		return nil, unchanged(q.Owner, "prepare its backup", err)
	}
	for _, a := range slices.Backward(q.Apps) {
		more, err := e.Halt(ctx, a.Name, a)
		warnings = append(warnings, more...)
		if err != nil {
			return warnings, err
		}
	}

	warnings = append(warnings, backup.Warnings(ctx, e)...)
	if err := backup.Apply(ctx, e); err != nil {
		return warnings, &rollout.Failure{
			Kind: err, App: q.Owner, Doing: "change its backup", Cause: err, Now: []string{"It is stopped."}, Advice: "Fix the cause and apply again.",
		}
	}
	return warnings, nil
}
