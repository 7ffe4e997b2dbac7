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

// inPlaceUpdate has the steps that change or start a replica's existing instance.
type inPlaceUpdate struct {
	*run
	rep *replica
}

// resizeVolumes creates the replica's missing volumes, and grows the others to their configured size.
func (u *inPlaceUpdate) resizeVolumes(ctx context.Context) error { return u.rep.volumes.Provide(ctx) }

// restoreStableName gives an instance its stable name, which it keeps across updates, if an earlier apply has left it with a temporary one.
// It stops the instance first, because Incus can't rename a running instance.
func (u *inPlaceUpdate) restoreStableName(ctx context.Context) error {
	rep := u.rep
	if stableName := rep.Instance; rep.next.Name == stableName {
		return nil
	}
	if err := u.instances.Stop(ctx, rep.Current.Name, rep.Current.VM); err != nil {
		return err
	}

	var err error
	rep.Current, err = rep.old.withStableName(ctx, rep.Current)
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
func (u *inPlaceUpdate) reloadFiles(ctx context.Context) error {
	rep := u.rep
	if !rep.Current.Running() || !rep.needsReload() {
		return nil
	}
	rep.requested.reload = true
	return u.reload(ctx, rep.next.App, rep.want)
}

// reload asks the App type to validate an instance's changed files, install them and reload the software.
func (u *inPlaceUpdate) reload(ctx context.Context, a renderer.App, want plan.Rendered) error {
	if u.rep.hasUpstreams(want) {
		return u.configureUpstreams(ctx, a, want, nil)
	}
	reloader, ok := u.kind.(renderer.Reloader)
	if !ok {
		return fmt.Errorf("the App type %s can't reload its files. This is a bug in the provider, please report it", u.want.App.Type)
	}
	return reloader.Reload(ctx, u.instances, a, u.rep.next.Name, want.Spec)
}

// configureUpstreams writes the addresses of the upstreams to an instance's configuration files. It uses the addresses in keep, or the current
// addresses if keep is nil.
func (u *inPlaceUpdate) configureUpstreams(ctx context.Context, a renderer.App, want plan.Rendered, keep inventory.Upstreams) error {
	_, err := u.engine.newUpstreams().Configure(ctx, a.Name, u.rep.next.Name, &traffic.Wanted{App: a, Binding: want.Spec.InPlace.Binding, Keep: keep})
	return err
}

// verifyReload checks that the instance stays healthy after a reload. It is skipped while the upgrade of a database to a new major version is
// unfinished, because only the primary has been upgraded, and the health check may need standbys that don't exist yet.
func (u *inPlaceUpdate) verifyReload(ctx context.Context) error {
	if !u.rep.requested.reload || u.seen.Upgraded() != nil {
		return nil
	}
	return u.checker.AwaitReload(ctx, &health.Monitored{Name: u.rep.next.Name, App: u.rep.next.App, Started: true}, u.want.Rollout.SettleTime)
}

func (u *inPlaceUpdate) configureInPlace(ctx context.Context) error {
	u.rep.requested.configure = true
	return u.configure(ctx, u.rep.want, u.want.App.Version)
}

// configure writes the App's settings to an instance. want is the configuration to write: the planned one (rep.want) in an update, and the previous
// one in a rollback.
func (u *inPlaceUpdate) configure(ctx context.Context, want plan.Rendered, version string) error {
	change := settings.Target{Want: want, Planned: u.rep.want, Version: version, Boot: u.site.Boot, Volumes: u.rep.volumes.All()}
	return u.instances.Change(ctx, u.rep.next.Name, change.Put)
}

// startInPlace starts a stopped or frozen instance with its new files. It also restarts a running instance that got no address from DHCP, because
// Incus repeats the request only at the next start.
func (u *inPlaceUpdate) startInPlace(ctx context.Context) error {
	rep := u.rep
	if rep.Current.Running() && rep.Current.Unaddressed {
		if err := u.instances.Stop(ctx, rep.Current.Name, rep.Current.VM); err != nil {
			return err
		}
		rep.Current.State = inventory.Stopped
	}
	staysStopped := u.want.Ended && rep.Action != plan.Start // its program has exited, and is allowed to
	if rep.Current.Running() || staysStopped {
		return nil
	}

	// Files are normally written before the start. But writing the addresses of upstreams includes a reload, which a frozen instance can't do.
	pushAfterStart := rep.hasUpstreams(rep.want) && rep.Current.Frozen()
	if rep.needsReload() && !pushAfterStart {
		if err := u.pushInPlace(ctx); err != nil {
			return err
		}
	}

	restarted, err := starterOf(u.run).startCurrent(ctx, rep.next.App, rep)
	if errors.Is(err, members.ErrBroken) { // the other replicas may need this apply, so it fails only at its end
		u.broken = append(u.broken, err)
		return nil
	}
	if err != nil {
		return err
	}
	rep.next.Seen = restarted
	if rep.needsReload() && pushAfterStart {
		return u.pushInPlace(ctx)
	}
	return nil
}

// pushInPlace writes the files that can change without replacing the instance.
func (u *inPlaceUpdate) pushInPlace(ctx context.Context) error {
	rep := u.rep
	if rep.hasUpstreams(rep.want) {
		return u.configureUpstreams(ctx, u.want.AppOf(rep.Replica.Key), rep.want, nil)
	}
	for _, file := range renderer.OnRootDisk(rep.want.Spec.InPlace.Files) {
		if err := u.instances.PushFile(ctx, rep.next.Name, file); err != nil {
			return fmt.Errorf("could not upload %s: %w", file.Path, err)
		}
	}
	return rep.volumes.WriteFiles(ctx, rep.want.Spec.InPlace.Files)
}
