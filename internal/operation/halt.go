package operation

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file implements `running = false`, which stops ("halts") a workload or single services of a stack, and keeps them stopped.

// Halt stops all Apps of a workload in reverse start order. removal describes the workload as it does for Destroy, but no App is deleted.
//
// Halt then stores the backup policy on the stopped instances, where the backup agents read it. Normally a rollout does that, but a stopped workload
// has none. If Halt fails, it can be called again. Errors contain a *rollout.Failure.
func Halt(ctx context.Context, e *rollout.Engine, removal Removal, policy recovery.Policy) (warnings app.Warnings, err error) {
	// Delete the temporary objects, such as a sandbox, that a killed apply may have left.
	if removal.isStack() || removal.HasTemporaries {
		var release func()
		e, ctx, release, err = removal.lockOwner(ctx, e)
		if err != nil {
			return nil, err
		}
		defer release()
		if err := e.Sweeper(nil).Sweep(ctx, removal.Owner); err != nil {
			return nil, failureBeforeChange(removal.Owner, "clean up after an earlier apply", err)
		}
	}

	backup := recovery.HaltedPolicy{Policy: policy, Images: removal.Images}
	if err := backup.Check(ctx, e, removal.Owner); err != nil {
		return nil, failureBeforeChange(removal.Owner, "prepare its backup", err)
	}

	_, resume, err := removal.awaitRuns(ctx, e)
	if err != nil {
		return nil, err
	}
	defer resume()

	for _, a := range slices.Backward(removal.Apps) {
		more, err := e.Halt(ctx, a.Name, a)
		warnings = append(warnings, more...)
		if err != nil {
			return warnings, err
		}
	}

	warnings = append(warnings, backup.Warnings(ctx, e)...)
	if err := backup.Apply(ctx, e); err != nil {
		return warnings, &rollout.Failure{
			Kind: err, App: removal.Owner, Doing: "change its backup", Cause: err, Now: []string{"It is stopped."}, Advice: "Fix the cause and apply again.",
		}
	}
	return warnings, nil
}

// haltServices stops the services with running = false before the rollout, so that the rollout doesn't have to stop them.
func haltServices(ctx context.Context, o *operation) error {
	for _, want := range slices.Backward(o.requests()) {
		if !want.Stopped {
			continue
		}
		warnings, err := o.engine.Halt(ctx, want.App.Name, want.Prior.App)
		o.Warnings.Add(warnings...)
		if err != nil {
			return err
		}
	}
	return nil
}

// haltAgain runs after the rollout, and stops the services with running = false whose instances the rollout has started or changed.
func haltAgain(ctx context.Context, o *operation) error {
	if !o.mayCleanUp() {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	for _, result := range slices.Backward(o.Results) {
		// An instance that is stopped but not marked as halted could start again at the next reboot.
		mayRun := slices.ContainsFunc(result.App.Instances(), func(i *inventory.Instance) bool { return i.Running() || !i.Halted })
		if !mayRun || !slices.Contains(o.Stack.Deployment.Stopped, result.App.Name) {
			continue
		}

		warnings, err := o.engine.Halt(ctx, result.App.Name, result.App)
		o.Warnings.Add(warnings...)
		if err != nil { // only warn, because Terraform would taint a new stack after an error
			o.Warnings.Addf("Cleanup incomplete", "could not stop %s: %s. Apply again.", result.App.Name, err)
		}
	}
	return nil
}
