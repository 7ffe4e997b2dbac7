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

// This file checks the folders and device files of the server (host paths) that new instances mount. Incus has no API for reading the server's
// files, so the provider inspects them from a toolbox, a temporary helper container.

// ToolboxHostFor returns the node, configuration and devices for a toolbox that runs in the same environment as the Apps of a group. It uses the first App
// that has replicas as the model. If the server lacks something that this App needs, ToolboxHostFor returns an error together with the host.
func (e *Engine) ToolboxHostFor(ctx context.Context, group []plan.Request) (toolbox.Host, error) {
	want := group[max(0, slices.IndexFunc(group, func(want plan.Request) bool { return len(want.ReplicaList()) > 0 }))]
	want.App.Network = "" // the network may not exist yet

	// Read the server's profiles, network and pools as if a new App were about to create one instance.
	createOne := plan.Plan{Tasks: []plan.Task{{Action: plan.Create}}}
	env, err := site.Read(ctx, e.Incus, want, createOne, inventory.App{})
	return toolboxHost(env, want.App, renderer.Base(want.App, app.Identity{}), want.Node), errors.Join(append(env.MissingErrors, err)...)
}

// toolboxHost returns the settings for a toolbox that resembles an instance of App a on the given node.
func toolboxHost(s site.Site, a renderer.App, spec renderer.Spec, node string) toolbox.Host {
	host := toolbox.Host{Owner: cmp.Or(a.Owner, a.Name)}
	host.Config, host.Devices = s.Expand(spec) // including those from the profiles
	if s.Mode == fleet.Cluster {
		host.Node = node
	}

	// Drop the App's resource limits, except those that the project requires.
	maps.DeleteFunc(host.Config, func(key, _ string) bool { return app.IsLimit(key) && s.Rules.Config[key] == "" })
	return host
}

// adaptHostPaths inspects the host paths that each new container mounts, and adapts its devices so that the container sees the same files as it
// would under Docker; see package hostpath.
func adaptHostPaths(ctx context.Context, r *run) error {
	for _, rep := range r.replicas {
		reusesCandidate := rep.Candidate != nil // an interrupted apply has already created the new instance
		if !rep.Creates() || reusesCandidate || len(r.want.App.HostPaths) == 0 {
			continue
		}

		// c.Fit inspects the paths from the toolbox, and adapts c.Devices. Those are a copy, so the spec changes only if Fit succeeds.
		host := toolboxHost(r.site, r.want.App, rep.want.Spec, rep.node)
		c := hostpath.Container{Paths: r.want.App.HostPaths, Devices: maps.Clone(rep.want.Spec.Devices), Config: host.Config, Old: rep.Current, Warn: r.warn}
		r.log(ctx, "look at its paths on the server", nil)
		switch err := toolbox.Use(ctx, r.instances, host, func(tools *toolbox.Toolbox) error { return c.Fit(ctx, tools) }); {
		case err == nil:
			rep.want.Spec.Devices = c.Devices
		case errors.Is(err, toolbox.ErrNoLauncher): // no toolbox can run, so the devices stay as configured
			r.warn("Mounts not checked", "%s. So the server's folders lack the file systems below them, and with :ro their owners.", err)
		case ctx.Err() != nil || retry.Temporary(err):
			return r.unchangedFailure(nil, "look at its paths on the server", err)
		default:
			f := r.unchangedFailure(inventory.ErrRefused, "mount a path of the server", err)
			if errors.Is(err, toolbox.ErrMissing) {
				f.Advice = "Mount the share or create the path, and apply again."
			}
			return f
		}
	}
	return nil
}

// checkHostPaths returns an error if the rollout would stop an old instance although a host path that the new instance needs is missing. The old
// instance often needs the same path, so a rollback couldn't start it either. If only the old instance needs a missing path, checkHostPaths makes
// that device optional in the old instance, so that a rollback can start it.
func (r *run) checkHostPaths(ctx context.Context) error {
	for _, rep := range r.replicas {
		stopsOldFirst := r.plan.Downtime != "" && rep.Action == plan.Replace
		reusesCandidate := rep.Candidate != nil
		if !stopsOldFirst || reusesCandidate {
			continue
		}

		node := rep.node
		if r.site.Mode != fleet.Cluster {
			node = ""
		}
		config, devices := r.site.Expand(rep.want.Spec)
		if name, path := r.instances.MissingHostPath(ctx, node, config, devices); name != "" {
			f := r.unchangedFailure(inventory.ErrRefused, "start the rollout",
				fmt.Errorf("device %q needs %s, which does not exist on %s", name, path, site.HostText(node)))
			f.Advice = "Plug in the device or create the folder, and apply again. To start without it, set required = \"false\" on the device."
			return f
		}

		optional, err := r.instances.MakeMissingOptional(ctx, node, rep.Current, config, devices)
		if err != nil {
			return r.partwayFailure("prepare "+rep.Current.Name+" for a rollback", rep.Current.Name, err)
		}
		for _, name := range optional {
			r.warn("Device is missing", "the path of device %q does not exist on %s. The provider has made the device optional in the old instance %s, "+
				"so that a rollback can start it.", name, site.HostText(node), rep.Current.Name)
		}
	}
	return nil
}
