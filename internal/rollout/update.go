package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// update updates instances in place and starts stopped instances, one at a time.
func (r *run) update(ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Action != plan.Update && rep.Action != plan.Start {
			continue
		}
		err := r.updateOne(ctx, rep)
		if err == nil {
			continue
		}
		failure := r.stopped("update "+rep.next.Name+" in place", rep.next.Name, err)
		switch {
		case errors.Is(errors.Join(err, context.Cause(ctx)), lease.ErrLost):
			failure.Now = nil
			return r.lost(failure, err)
		case errors.As(err, new(unhealthyReload)), cancelled(ctx, err) && r.mustUndoReload(rep):
			return r.undoReload(ctx, rep, err)
		}
		return failure
	}
	return nil
}

func (r *run) updateOne(ctx context.Context, rep *replica) error {
	ctx = r.withReplica(ctx, rep)
	r.log(ctx, "update "+rep.next.Name+" in place", nil)
	if err := rep.volumes.Provide(ctx); err != nil {
		return err
	}
	running := rep.Action == plan.Update
	if rep.Restores() {
		restored, _, err := r.resume(ctx, rep)
		if err != nil {
			return err
		}
		rep.next.Seen, rep.next.Name, running = restored, restored.Name, true
		tags := rep.Current.Tags
		if tags.Spec == rep.want.Cold && tags.InPlace == rep.want.InPlace && len(rep.Current.Drift) == 0 && (r.want.App.Version == "" || tags.Version == r.want.App.Version) {
			return nil
		}
	}
	if rep.next.Name != rep.Instance { // an earlier apply left the instance with a temporary name
		if err := r.instances.Stop(ctx, rep.Current.Name, r.want.App.VM); err != nil {
			return err
		}
		if err := r.restoreName(ctx, rep); err != nil {
			return err
		}
		rep.next.Name = rep.Current.Name
	}
	if running && rep.reloads() {
		if err := r.reload(ctx, rep, r.want.AppOf(rep.Replica.Key), rep.want); err != nil {
			return err
		}
		if err := r.verifyReload(ctx, rep); err != nil {
			return unhealthyReload{err}
		}
		rep.reloaded = true
	}
	if err := r.configure(ctx, rep, rep.want); err != nil || running {
		return err
	}
	unfreezes := rep.reloads() && rep.hasUpstreams(rep.want) && rep.Current.Frozen // a frozen instance can't reload files
	if rep.reloads() && !unfreezes {
		if err := r.pushInPlace(ctx, rep); err != nil {
			return err
		}
	}
	now, since, err := r.restart(ctx, r.want.AppOf(rep.Replica.Key), rep.renamedCurrent(), r.want.Rollout.MinHealthyTime, r.want.Rollout.HealthyDeadline)
	if err != nil {
		return err
	}
	rep.next.Seen, rep.healthySince = now, since
	if unfreezes {
		return r.pushInPlace(ctx, rep)
	}
	return nil
}

// renamedCurrent returns a copy of Current with the instance's latest name, since this apply may have renamed it.
func (rep *replica) renamedCurrent() *inventory.Instance {
	i := *rep.Current
	i.Name = rep.next.Name
	return &i
}

// pushInPlace writes the files that can change without replacing the instance.
func (r *run) pushInPlace(ctx context.Context, rep *replica) error {
	if rep.hasUpstreams(rep.want) {
		return r.configureUpstreams(ctx, rep, r.want.AppOf(rep.Replica.Key), rep.want, nil)
	}
	for _, file := range renderer.OnRootDisk(rep.want.Spec.InPlace.Files) {
		if err := r.instances.PushFile(ctx, rep.next.Name, file); err != nil {
			return fmt.Errorf("could not upload %s: %w", file.Path, err)
		}
	}
	return rep.volumes.WriteFiles(ctx, rep.want.Spec.InPlace.Files)
}

// configure writes the App's configuration to an instance, preserving unrelated settings. It retries after a conflicting change.
func (r *run) configure(ctx context.Context, rep *replica, want plan.Rendered) error {
	const tries = 5
	for try := 1; ; try++ {
		err := r.tryConfigure(ctx, rep, want)
		if try == tries || !errors.Is(err, incus.ErrPrecondition) {
			return err
		}
	}
}

func (r *run) tryConfigure(ctx context.Context, rep *replica, want plan.Rendered) error {
	raw, etag, err := r.Incus.GetInstance(ctx, rep.next.Name)
	if err != nil {
		return err
	}
	spec := want.Spec
	put := raw.Put()
	put.Config, put.Devices = maps.Clone(inventory.Given(raw)), maps.Clone(put.Devices)
	maps.DeleteFunc(put.Config, func(key, _ string) bool {
		_, wanted := spec.InPlace.Config[key]
		return !wanted && (app.IsLimit(key) || key == app.KeyUses)
	})
	for key := range r.plan.Rendered[rep.Replica.Key].Previous.Config() { // user.* and boot.* keys that the App no longer sets
		_, cold := spec.Config[key]
		if _, wanted := spec.InPlace.Config[key]; !wanted && !cold && key != app.KeyStopTimeout &&
			(strings.HasPrefix(key, "user.") || renderer.IsBootKey(key)) {
			delete(put.Config, key)
		}
	}
	if _, set := rep.want.Spec.InPlace.Config[renderer.RestartKey]; set {
		delete(put.Config, renderer.RestartKey) // a rollback returns to the default
	}
	put.Config = inventory.Patched(put.Config, r.site.Boot.Keys(spec, put.Config))
	maps.Copy(put.Config, spec.Config)
	if given, set := spec.Config[renderer.SignalKey]; set {
		put.Config[renderer.SignalKey] = renderer.WithConfiguredLXC(raw.Config[renderer.SignalKey], given)
	}
	maps.Copy(put.Config, spec.InPlace.Config)
	delete(put.Config, app.KeyHeld) // the instance is no longer suspended
	put.Config[app.KeySpec], put.Config[app.KeyInPlace] = want.Cold, want.InPlace
	if r.want.App.Version != "" {
		put.Config[app.KeyVersion] = r.want.App.Version
	}
	put.Description, put.Profiles = spec.InPlace.Description, slices.Clone(spec.Profiles)
	if put.Devices == nil && len(spec.Devices) > 0 {
		put.Devices = map[string]map[string]string{}
	}
	for _, name := range want.Previous.Devices() {
		delete(put.Devices, name) // a profile may provide this device now
	}
	all := devices(rep)
	keepWithoutIPv6(raw, put.Config, all)
	maps.Copy(put.Devices, all)
	return r.instances.Update(ctx, rep.next.Name, put, etag)
}

// startStopped starts stopped instances that will be replaced, so that a rollback can return to them. An instance that stays unhealthy is
// not an error, because the update may fix it.
//
// If the strategy is no longer recreate, startStopped also resumes old instances that an interrupted recreate left stopped. They serve
// until they are replaced.
func (r *run) startStopped(ctx context.Context) error {
	started := false
	for _, rep := range r.replicas {
		suspended := rep.Action == plan.Replace && rep.Current != nil && rep.Current.Suspended && r.plan.Class.Atomic()
		if suspended {
			restored, _, err := r.resume(ctx, rep)
			if err != nil {
				return r.stopped("restart "+rep.Current.Name+", which an earlier apply had stopped", rep.Current.Name, err)
			}
			rep.Current = restored
		}
		if !rep.StartsFirst() {
			continue
		}
		now, _, err := r.restart(ctx, r.want.AppOf(rep.Replica.Key), rep.Current, r.want.Rollout.MinHealthyTime, r.want.Rollout.HealthyDeadline)
		old := *rep.Current
		if err != nil {
			r.log(ctx, "could not start a stopped instance before its update; the update continues", map[string]any{"instance": old.Name, "error": err.Error()})
			if r.plan.Class.Rolls() {
				old.Running = true // the instance may still start, so it must be stopped later
				rep.Current = &old
			}
			continue
		}
		mounts := old.Mounts // now.Mounts doesn't show which volumes are local to a node
		old = *now
		old.Mounts = mounts
		rep.Current, started = &old, true
		r.seen.Replicas[rep.Replica.Key].Active = &old
	}
	if !started {
		return nil
	}
	if err := r.repairEndpoint(ctx); err != nil {
		return r.stopped("switch the endpoint to a running instance", "", err)
	}
	return nil
}

// repairEndpoint switches the endpoint to a running instance if its target is gone or stopped.
func (r *run) repairEndpoint(ctx context.Context) error {
	f, there := r.endpoint.Current()
	if !there {
		return nil
	}
	var first *inventory.Instance
	for _, key := range r.seen.Keys() {
		active := r.seen.Replicas[key].Active
		if active == nil || !active.Running || active.AddressFor(f.ListenAddress) == "" {
			continue
		}
		if active.AddressFor(f.ListenAddress) == f.Target {
			return nil
		}
		if first == nil {
			first = active
		}
	}
	if first == nil {
		return nil
	}
	if err := r.endpoint.Switch(ctx, first); err != nil {
		return err
	}
	return r.endpoint.Confirm(ctx) // the previous target may be a leftover candidate that is about to be deleted
}
