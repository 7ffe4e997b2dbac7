package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/members"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/settings"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has the steps of an update in place, which changes a replica's existing instance instead of replacing it. The same steps start a stopped
// instance. Here, rep.Current (the instance before the update) and rep.next (the instance after it) refer to the same instance.
//
// Spec.InPlace is the part of the rendered configuration that can change without a new instance. The files of an App may contain the addresses of
// its upstreams, the Apps that it depends on. Spec.InPlace.Binding then holds the settings from which these files are generated, and is empty otherwise.
//
// The steps record in rep.requested what they have attempted, so that a rollback knows what to undo.

// resizeVolumes creates the replica's missing volumes, and grows the others to their configured size.
func (r *run) resizeVolumes(ctx context.Context, rep *replica) error { return rep.volumes.Provide(ctx) }

// restoreStableName gives an instance its stable name, which it keeps across updates, if an earlier apply has left it with a temporary one.
// It stops the instance first, because Incus can't rename a running instance.
func (r *run) restoreStableName(ctx context.Context, rep *replica) error {
	if stableName := rep.Instance; rep.next.Name == stableName {
		return nil
	}
	if err := r.instances.Stop(ctx, rep.Current.Name, rep.Current.VM); err != nil {
		return err
	}

	var err error
	rep.Current, err = r.withStableName(ctx, rep, rep.Current)
	rep.Current.State = inventory.Stopped
	rep.next.Name = rep.Current.Name
	return err
}

// needsReload reports whether the update changes files that the software has to reload.
func (rep *replica) needsReload() bool {
	filesMayBeOutdated := rep.InPlace
	return filesMayBeOutdated && (len(rep.want.Spec.InPlace.Files) > 0 || rep.hasUpstreams(rep.want))
}

// hasUpstreams reports whether the instance's files contain the addresses of upstreams, either before this run or in want.
func (rep *replica) hasUpstreams(want plan.Rendered) bool {
	return want.Spec.InPlace.Binding != "" || (rep.Current != nil && rep.Current.Config[app.KeyBinding] != "")
}

// reloadFiles installs and reloads the changed files of a running instance. A stopped instance gets them from startInPlace.
func (r *run) reloadFiles(ctx context.Context, rep *replica) error {
	if !rep.Current.Running() || !rep.needsReload() {
		return nil
	}
	rep.requested.reload = true
	return r.reload(ctx, rep, rep.next.App, rep.want)
}

// reload asks the App type to validate an instance's changed files, install them and reload the software.
func (r *run) reload(ctx context.Context, rep *replica, a renderer.App, want plan.Rendered) error {
	if rep.hasUpstreams(want) {
		return r.configureUpstreams(ctx, rep, a, want, nil)
	}
	reloader, ok := r.kind.(renderer.Reloader)
	if !ok {
		return fmt.Errorf("the App type %s can't reload its files. This is a bug in the provider, please report it", r.want.App.Type)
	}
	return reloader.Reload(ctx, r.instances, a, rep.next.Name, want.Spec)
}

// configureUpstreams writes the addresses of the upstreams to an instance's configuration files. It uses the addresses in keep, or the current
// addresses if keep is nil.
func (r *run) configureUpstreams(ctx context.Context, rep *replica, a renderer.App, want plan.Rendered, keep inventory.Upstreams) error {
	_, err := r.engine.newUpstreams().Configure(ctx, a.Name, rep.next.Name, &traffic.Wanted{App: a, Binding: want.Spec.InPlace.Binding, Keep: keep})
	return err
}

// verifyReload checks that the instance stays healthy after a reload. It is skipped while the upgrade of a database to a new major version is
// unfinished, because only the primary has been upgraded, and the health check may need standbys that don't exist yet.
func (r *run) verifyReload(ctx context.Context, rep *replica) error {
	if !rep.requested.reload || r.seen.Upgraded() != nil {
		return nil
	}
	return r.checker.AwaitReload(ctx, &health.Monitored{Name: rep.next.Name, App: rep.next.App, Started: true}, r.want.Rollout.SettleTime)
}

func (r *run) configureInPlace(ctx context.Context, rep *replica) error {
	rep.requested.configure = true
	return r.configure(ctx, rep, rep.want, r.want.App.Version)
}

// configure writes the App's settings to an instance. want is the configuration to write: the planned one (rep.want) in an update, and the previous
// one in a rollback.
func (r *run) configure(ctx context.Context, rep *replica, want plan.Rendered, version string) error {
	change := settings.Target{Want: want, Planned: rep.want, Version: version, Boot: r.site.Boot, Volumes: rep.volumes.All()}
	return r.instances.Change(ctx, rep.next.Name, change.Put)
}

// startInPlace starts a stopped or frozen instance with its new files. It also restarts a running instance that got no address from DHCP, because
// Incus repeats the request only at the next start.
func (r *run) startInPlace(ctx context.Context, rep *replica) error {
	if rep.Current.Running() && rep.Current.Unaddressed {
		if err := r.instances.Stop(ctx, rep.Current.Name, rep.Current.VM); err != nil {
			return err
		}
		rep.Current.State = inventory.Stopped
	}
	staysStopped := r.want.Ended && rep.Action != plan.Start // its program has exited, and is allowed to
	if rep.Current.Running() || staysStopped {
		return nil
	}

	// Files are normally written before the start. But writing the addresses of upstreams includes a reload, which a frozen instance can't do.
	pushAfterStart := rep.hasUpstreams(rep.want) && rep.Current.Frozen()
	if rep.needsReload() && !pushAfterStart {
		if err := r.pushInPlace(ctx, rep); err != nil {
			return err
		}
	}

	restarted, err := r.startCurrent(ctx, rep.next.App, rep)
	if errors.Is(err, members.ErrBroken) { // the other replicas may need this apply, so it fails only at its end
		r.broken = append(r.broken, err)
		return nil
	}
	if err != nil {
		return err
	}
	rep.next.Seen = restarted
	if rep.needsReload() && pushAfterStart {
		return r.pushInPlace(ctx, rep)
	}
	return nil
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
