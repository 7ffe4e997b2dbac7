package rollout

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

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
	container.KeepWithoutIPv6(raw, put.Config, all)
	maps.Copy(put.Devices, all)
	return r.instances.Update(ctx, rep.next.Name, put, etag)
}
