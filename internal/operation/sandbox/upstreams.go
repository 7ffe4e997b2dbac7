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

// An upstream outside the group doesn't change, and only its own apply knows its secrets. So the sandbox has copies of its instances.

// chooseUpstreams takes those that the App owns, and those without data.
func (t *trial) chooseUpstreams() {
	a := t.Wants[0].App
	for n, name := range a.Named() {
		if a.IsService() || t.names[name] != "" {
			continue
		}
		serving := slices.DeleteFunc(t.project.OfApp(name), func(raw incus.Instance) bool {
			return app.Current(raw.Config)[app.KeyPhase] != string(app.Active)
		})
		foreign := func(raw incus.Instance) bool {
			return app.HasDataDisk(raw.ExpandedDevices) || app.OwnerOf(raw.Config) != ""
		}
		if !a.Restore[name] && slices.ContainsFunc(serving, foreign) {
			t.lack(fmt.Sprintf("upstream App %q (it has data, and no restore = true)", name))
			continue
		}
		t.names[name], t.upstreams = fmt.Sprintf("%s-up%d", t.name, n), append(t.upstreams, serving...)
		for _, raw := range serving {
			t.devicesOfCopy(raw, nil) // notes what it lacks
		}
	}
}

func (t *trial) nameOfCopy(raw incus.Instance) string {
	return t.names[raw.Config[app.KeyApp]] + strings.TrimPrefix(raw.Name, raw.Config[app.KeyApp])
}

func (t *trial) renameUpstreams(live plan.Request, in *plan.Request) {
	in.App.Upstreams = map[string]renderer.Upstream{}
	in.Others.Upstreams = map[string]plan.DesiredState{}
	in.Start.Loose = nil
	for key, upstream := range live.App.Upstreams {
		name := t.names[upstream.App]
		if name == "" {
			continue
		}
		in.App.Upstreams[key] = (renderer.Upstream{App: name})
		if slices.Contains(live.Start.Loose, upstream.App) {
			in.Start.Loose = append(in.Start.Loose, name)
		}
		if config, known := live.Others.Upstreams[upstream.App]; known {
			in.Others.Upstreams[name] = config
		}
	}
}

// devicesOfCopy returns the devices that differ in the copy of an instance. A volume without a copy is left out.
func (t *trial) devicesOfCopy(raw incus.Instance, copies []volume.Stored) map[string]map[string]string {
	of := raw.Config[app.KeyApp]
	rest := maps.Clone(raw.ExpandedDevices)
	own := map[string]map[string]string{}
	for name, m := range inventory.MountsOf(raw.Devices) {
		live := slices.IndexFunc(t.live.Volumes, func(v volume.Stored) bool { return v.Name == m.Volume && v.Pool == m.Pool })
		if live < 0 {
			continue
		}
		own[name] = map[string]string{"type": "none"}
		for _, v := range copies {
			if v.Identity().Same(t.live.Volumes[live].Identity().For(t.names[of])) {
				source := v.Name + strings.TrimPrefix(rest[name]["source"], m.Volume)
				own[name] = inventory.Patched(rest[name], map[string]string{"pool": v.Pool, "source": source})
			}
		}
		delete(rest, name)
	}
	if rest[app.LogDevice] != nil {
		own[app.LogDevice] = map[string]string{"type": "none"}
		delete(rest, app.LogDevice)
	}
	maps.Copy(own, t.seal(of, raw.ExpandedConfig, rest))
	own["eth0"]["ipv6.address"] = "none" // or a container image waits for DHCPv6
	return own
}

func (t *trial) copyUpstreams(ctx context.Context, copies []volume.Stored) error {
	instances := t.Engine.Instances()
	for _, raw := range t.upstreams {
		post := incus.InstancesPost{Name: t.nameOfCopy(raw), Type: raw.Type, Source: incus.InstanceSource{Type: "copy", Source: raw.Name, InstanceOnly: true}}
		post.Source.AllowInconsistent = true // or Incus freezes the original in some pools
		post.Profiles = raw.Profiles
		post.Devices = t.devicesOfCopy(raw, copies)
		post.Config = maps.Clone(t.config)
		post.Config[app.KeyApp] = t.names[raw.Config[app.KeyApp]]
		for _, key := range []string{app.KeyBackup, app.KeyPorts, app.KeyUses, app.KeyBinding, app.KeyFloating} { // Incus copies the keys that a request lacks
			post.Config[key] = ""
		}
		post.Config[app.KeyHaltedBackup] = ""
		post.Config[renderer.SignalKey] = logs.Without(raw.Config[renderer.SignalKey])
		if raw.Config[renderer.SignalKey] != "" {
			t.keepHostName(post.Config, raw.ExpandedConfig, raw.Name)
		}
		const ofImage = "volatile.container.oci"
		post.Config[ofImage] = raw.Config[ofImage]
		if raw.Config[ofImage] == "" {
			delete(post.Config, ofImage)
			delete(post.Devices["eth0"], "ipv6.address")
		}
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
