package sandbox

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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file adds an App's upstreams (the Apps that it depends on, such as its database) to the sandbox. An upstream doesn't change in this apply, and
// only its own apply knows its secrets. So it is not deployed from its configuration: the sandbox gets copies of its instances.
//
// A trial is one run of a sandbox. Its sandboxNames maps the name of each live App to the name of its copy.

// chooseUpstreams selects the upstreams to copy: those with restore = true, whose data is part of the App's restore points, and those that have no data
// and belong to no stack.
func (t *trial) chooseUpstreams() {
	a := t.Wants[0].App // the only App, unless the group is a stack
	upstreamApps := a.Named()
	for n, name := range upstreamApps {
		if a.IsService() || t.sandboxNames[name] != "" { // the upstream is in the sandbox anyway, as are all services of a stack
			continue
		}

		serving := slices.DeleteFunc(t.project.OfApp(name), func(raw incus.Instance) bool {
			return app.InCurrentFormat(raw.Config)[app.KeyPhase] != string(app.Active)
		})
		hasDataOrStack := func(raw incus.Instance) bool {
			return app.HasDataDisk(raw.ExpandedDevices) || app.StackOf(raw.Config) != ""
		}
		if !a.Restore[name] && slices.ContainsFunc(serving, hasDataOrStack) {
			t.recordMissing(fmt.Sprintf("upstream App %q (it has data, and no restore = true)", name))
			continue
		}

		t.sandboxNames[name] = fmt.Sprintf("%s-up%d", t.name, n)
		t.upstreamInstances = append(t.upstreamInstances, serving...)
		for _, raw := range serving {
			t.devicesOfCopy(raw, nil) // called only to record the features that the copy lacks
		}
	}
}

// nameOfCopy returns the name of an upstream instance in the sandbox: the instance's name, with the part for the App replaced.
func (t *trial) nameOfCopy(raw incus.Instance) string {
	return t.sandboxNames[raw.Config[app.KeyApp]] + strings.TrimPrefix(raw.Name, raw.Config[app.KeyApp])
}

// renameUpstreams points the sandbox's request to the copies of the live App's upstreams. Upstreams without a copy are dropped.
func (t *trial) renameUpstreams(live plan.Request, sandboxed *plan.Request) {
	sandboxed.App.Upstreams = map[string]renderer.Upstream{}
	sandboxed.Others.Upstreams = map[string]plan.DesiredState{}
	sandboxed.Start.Loose = nil
	for key, upstream := range live.App.Upstreams {
		name := t.sandboxNames[upstream.App]
		if name == "" {
			continue
		}
		sandboxed.App.Upstreams[key] = renderer.Upstream{App: name}
		if slices.Contains(live.Start.Loose, upstream.App) { // the App doesn't wait for this upstream to become healthy
			sandboxed.Start.Loose = append(sandboxed.Start.Loose, name)
		}
		if config, known := live.Others.Upstreams[upstream.App]; known {
			sandboxed.Others.Upstreams[name] = config
		}
	}
}

// devicesOfCopy returns the device overrides for the copy of an upstream instance. Each managed volume is replaced with its counterpart in copies, or is
// not mounted if it has no counterpart. The other devices go through seal, which removes them or makes them read-only.
func (t *trial) devicesOfCopy(raw incus.Instance, copies []volume.Stored) map[string]map[string]string {
	appName := raw.Config[app.KeyApp]
	rest := maps.Clone(raw.ExpandedDevices)
	overrides := map[string]map[string]string{}
	for name, m := range inventory.MountsOf(raw.Devices) {
		live := slices.IndexFunc(t.live.Volumes, func(v volume.Stored) bool { return v.Name == m.Volume && v.Pool == m.Pool })
		if live < 0 {
			continue
		}
		overrides[name] = map[string]string{"type": "none"}
		for _, v := range copies {
			if v.Identity().Same(t.live.Volumes[live].Identity().WithOwner(t.sandboxNames[appName])) {
				source := v.Name + strings.TrimPrefix(rest[name]["source"], m.Volume) // keep the path within the volume
				overrides[name] = inventory.Patched(rest[name], map[string]string{"pool": v.Pool, "source": source})
			}
		}
		delete(rest, name)
	}

	if rest[app.LogDevice] != nil {
		overrides[app.LogDevice] = map[string]string{"type": "none"}
		delete(rest, app.LogDevice)
	}
	maps.Copy(overrides, t.seal(appName, raw.ExpandedConfig, rest))
	overrides["eth0"]["ipv6.address"] = "none" // otherwise an instance from an OCI image waits for DHCPv6
	return overrides
}

// copyUpstreams copies the selected upstream instances into the sandbox and starts them. copies lists the sandbox's volumes.
func (t *trial) copyUpstreams(ctx context.Context, copies []volume.Stored) error {
	instances := t.Engine.Instances()
	for _, raw := range t.upstreamInstances {
		post := incus.InstancesPost{Name: t.nameOfCopy(raw), Type: raw.Type, Source: incus.InstanceSource{Type: "copy", Source: raw.Name, InstanceOnly: true}}
		post.Source.AllowInconsistent = true // otherwise Incus freezes the original in some pools
		post.Profiles = raw.Profiles
		post.Devices = t.devicesOfCopy(raw, copies)

		post.Config = maps.Clone(t.commonConfig) // the keys that all instances of the sandbox get
		post.Config[app.KeyApp] = t.sandboxNames[raw.Config[app.KeyApp]]
		// The copy must not have the backups, ports, addresses and upstreams of the original. Clear these keys explicitly, because Incus copies every key
		// that the request doesn't set.
		for _, key := range []string{app.KeyBackup, app.KeyPorts, app.KeyUses, app.KeyBinding, app.KeyFloating} {
			post.Config[key] = ""
		}
		post.Config[app.KeyHaltedBackup] = ""        // further backup settings, which would override app.KeyBackup
		if inventory.HasStaticAddress(raw.Devices) { // the copy uses DHCP, which announces the sandbox's name server
			post.Config["oci.dns.nameservers"] = ""
		}
		const rawLXC = renderer.RawLXCKey
		post.Config[rawLXC] = logs.Without(raw.Config[rawLXC]) // remove the lines for the log volume, which the copy lacks
		if raw.Config[rawLXC] != "" {
			t.keepHostName(post.Config, raw.ExpandedConfig, raw.Name)
		}

		// Only the copy of an instance from an OCI image gets this key, and keeps the IPv6 setting from devicesOfCopy.
		const ociKey = "volatile.container.oci"
		post.Config[ociKey] = raw.Config[ociKey]
		if raw.Config[ociKey] == "" {
			delete(post.Config, ociKey)
			delete(post.Devices["eth0"], "ipv6.address")
		}

		// Wait for the creation to end even if ctx is cancelled.
		creation, err := instances.Create(ctx, t.node, post, instances.Clock.Now().Add(retry.OperationTimeout))
		if err = errors.Join(err, instances.Await(context.WithoutCancel(ctx), post.Name, creation)); err == nil {
			err = instances.Start(ctx, post.Name)
		}
		if err != nil {
			return fmt.Errorf("could not start a copy of %s: %w", raw.Name, err)
		}
	}
	return nil
}
