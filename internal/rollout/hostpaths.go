package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/hostpath"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// HostLike returns the place for a toolbox beside the Apps of a group.
func (e *Engine) HostLike(ctx context.Context, group []plan.Request) (toolbox.Host, error) {
	want := group[max(0, slices.IndexFunc(group, func(want plan.Request) bool { return len(want.ReplicaList()) > 0 }))]
	want.App.Network = "" // it may not exist yet
	s, err := site.Read(ctx, e.Incus, want, plan.Plan{Tasks: []plan.Task{{Action: plan.Create}}}, inventory.App{})
	return hostOn(s, want.App, renderer.Base(want.App, app.Identity{}), want.Node), errors.Join(append(s.Missing, err)...)
}

func hostOn(s site.Site, a renderer.App, spec renderer.Spec, node string) toolbox.Host {
	at := toolbox.Host{Owner: cmp.Or(a.Owner, a.Name)}
	at.Config, at.Devices = s.Expand(spec)
	if s.Mode == fleet.Cluster {
		at.Node = node
	}
	maps.DeleteFunc(at.Config, func(key, _ string) bool { return app.IsLimit(key) && s.Rules.Config[key] == "" }) // unless the project requires it
	return at
}

// fitHostPaths gives the new instances devices that suit what the server has at their paths.
func fitHostPaths(ctx context.Context, r *run) error {
	for _, rep := range r.replicas {
		if !rep.Creates() || rep.Candidate != nil || len(r.want.App.HostPaths) == 0 {
			continue
		}
		at := hostOn(r.site, r.want.App, rep.want.Spec, rep.node)
		c := hostpath.Container{Paths: r.want.App.HostPaths, Devices: maps.Clone(rep.want.Spec.Devices), Config: at.Config, Old: rep.Current, Warn: r.warn}
		r.log(ctx, "look at its paths on the server", nil)
		switch err := toolbox.Use(ctx, r.instances, at, func(tools *toolbox.Toolbox) error { return c.Fit(ctx, tools) }); {
		case err == nil:
			rep.want.Spec.Devices = c.Devices
		case errors.Is(err, toolbox.ErrNoLauncher):
			r.warn("Mounts not checked", "%s. So the server's folders lack the file systems below them, and with :ro their owners.", err)
		case ctx.Err() != nil || retry.Temporary(err):
			return r.unchanged(nil, "look at its paths on the server", err)
		default:
			f := r.unchanged(inventory.ErrRefused, "mount a path of the server", err)
			if errors.Is(err, toolbox.ErrMissing) {
				f.Advice = "Mount the share or create the path, and apply again."
			}
			return f
		}
	}
	return nil
}

// checkHostPaths returns an error if an old instance would be stopped for a new one that needs a missing device file or folder of its
// host. The old instance often needs the same path, and couldn't start again either.
func (r *run) checkHostPaths(ctx context.Context) error {
	for _, rep := range r.replicas {
		if r.plan.Downtime == "" || rep.Action != plan.Replace || rep.Candidate != nil {
			continue
		}
		node := rep.node
		if r.site.Mode != fleet.Cluster {
			node = ""
		}
		config, devices := r.site.Expand(rep.want.Spec)
		if name, path := r.instances.MissingHostPath(ctx, node, config, devices); name != "" {
			f := r.unchanged(inventory.ErrRefused, "start the rollout",
				fmt.Errorf("device %q needs %s, which does not exist on %s", name, path, site.HostText(node)))
			f.Advice = "Plug in the device or create the folder, and apply again. To start without it, set required = \"false\" on the device."
			return f
		}
		optional, err := r.instances.ExcuseMissingPaths(ctx, node, rep.Current, config, devices)
		if err != nil {
			return r.stopped("prepare "+rep.Current.Name+" for a rollback", rep.Current.Name, err)
		}
		for _, name := range optional {
			r.warn("Device is missing", "the path of device %q does not exist on %s. The provider has made the device optional in the old instance %s, "+
				"so that a rollback can start it.", name, site.HostText(node), rep.Current.Name)
		}
	}
	return nil
}
