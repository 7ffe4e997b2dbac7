package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file and the other forecast files produce the warnings that only a plan shows, such as the expected downtime, the placement of the replicas
// and the health checks that will decide on the update. An apply skips them.

// Forecast holds the findings that are only computed for a plan.
type Forecast struct {
	Services []rollout.Planned // planned against the instances that exist now
	Warnings app.Warnings
	Problems []inventory.Problem // found by the rollout engine's preflight checks
}

// Forecast computes the findings for a plan. If it returns an error, the result still contains the warnings collected up to then.
func (w *Work) Forecast(ctx context.Context) (Forecast, error) {
	c := &forecaster{facts: w.facts, deployment: w.Deployment, engine: w.engine, files: fileReader{deployed: w.facts.deployed, client: w.fileClient}}
	services, problems, err := c.forecast(ctx)
	return Forecast{Services: services, Warnings: c.warnings, Problems: problems}, err
}

// forecaster collects the warnings of a Forecast.
type forecaster struct {
	facts      facts        // the change, the stack as it is deployed, and what was read about its images
	deployment deploy.Stack // the requests that the apply will pass to the engine
	engine     *rollout.Engine
	files      fileReader

	warnings app.Warnings
}

// forecast collects the warnings in c. It returns the services as planned against the current instances, and the problems that the engine's preflight
// checks find.
func (c *forecaster) forecast(ctx context.Context) ([]rollout.Planned, []inventory.Problem, error) {
	c.warnOfConflicts(ctx)
	c.warnings.Add(app.GoneVolumes(c.facts.deletedVolumes())...)
	c.warnings.Add(c.facts.placementWarnings()...)
	c.warnings.Add(c.facts.storageWarnings()...)
	c.warnings.Add(c.facts.shareSafeWarnings()...)
	c.warnings.Add(permissionWarnings(c.facts.change.Services, c.facts.deployed.services)...)
	c.warnOfImportSizes(ctx)
	c.warnOfUpgrades(ctx)

	if err := c.checkBridges(ctx); err != nil {
		return nil, nil, err
	}
	services, err := c.planAgain(ctx)
	if err != nil {
		return nil, nil, err
	}
	c.warnOfGates(ctx, services)
	if err := c.warnOfDowntime(ctx, services); err != nil {
		return nil, nil, err
	}

	for n := range services {
		services[n].Want.App.Upstreams = nil // they are all services of this stack, so the engine need not check them
	}
	all, err := c.engine.Preflight(ctx, services...)
	createsBridge := slices.ContainsFunc(c.deployment.Services, func(want plan.Request) bool { return c.lacksBridge(want.App) })
	return services, slices.DeleteFunc(all, func(p inventory.Problem) bool {
		// This package reports image problems itself, and a missing network is no problem if the apply creates the bridge.
		return p.OfImage || (createsBridge && errors.Is(p.Err, publish.ErrNoNetwork))
	}), err
}

// planAgain plans each service against the instances that exist now, as input for the engine's checks and estimates.
func (c *forecaster) planAgain(ctx context.Context) (services []rollout.Planned, err error) {
	for _, want := range c.deployment.Services {
		seen, err := c.engine.Observe(ctx, want.App.Name, inventory.App{})
		if err != nil {
			return nil, err
		}
		if c.lacksBridge(want.App) { // the engine would report the missing bridge and skip its other checks
			want.App.Network = ""
			want.Endpoint = nil
			want.App.Devices = maps.Clone(want.App.Devices)
			delete(want.App.Devices, "eth0")
		}
		if len(c.facts.imageErrors) > 0 {
			want.App.Container.Args = nil // checking the arguments needs the image, and the plan already warns that it is unreadable
		}
		p, err := plan.Of(ServiceKind, want, seen)
		if err != nil {
			return nil, err
		}
		services = append(services, rollout.Planned{Want: want, Seen: seen, Plan: p})
	}
	return services, nil
}

// warnOfDowntime adds a warning that lists the services which the update stops, with an estimate of the downtime.
func (c *forecaster) warnOfDowntime(ctx context.Context, services []rollout.Planned) error {
	kind := c.facts.change.Strategy.Kind
	if kind == plan.StackRolling {
		c.warnings.Add(c.facts.change.rollingWarnings()...)
		return nil
	}
	// There is no downtime to announce if no instance is created, or if the stack has already lost its data together with a node.
	if !c.facts.change.GetsNewInstances() || c.facts.change.losesData(c.facts.deployed) {
		return nil
	}

	// Group the services by what the update does to them. A service can be in several groups:
	//   - stopped: it is stopped.
	//   - running: it keeps running.
	//   - closed: it keeps running, but with its published ports closed.
	//   - caches: it has no volume, and a rollback resets its root disk.
	var stopped, running, closed, caches []string
	for _, s := range c.facts.change.Services {
		if c.facts.change.StopsService(s) && s.existing != nil {
			stopped = append(stopped, s.Name)
		} else if s.Want.KeepsRunning && !s.StaysStopped() {
			running = append(running, s.Name)
		}
		if s.Want.KeepsRunning && !s.Want.StaysOpen && len(s.Want.App.Ports) > 0 {
			closed = append(closed, s.Name)
		}
		if s.Want.RootDisk == plan.ResetDisk {
			caches = append(caches, s.Name)
		}
	}
	if len(stopped)+len(closed) == 0 && len(running) > 0 {
		return nil
	}
	estimate, err := c.engine.EstimateDowntime(ctx, services...)
	if err != nil {
		return err
	}

	for _, u := range c.facts.upgrades() {
		estimate.Add(u.duration(), "to dump and load the databases of "+u.service)
	}

	names := strings.Join(stopped, ", ")
	subject := fmt.Sprintf("A part of stack %q", c.facts.builder.Input.Name)
	purpose := ""
	if c.facts.takesRestorePoint() {
		purpose = app.ForRestorePoint
	}

	var text string
	switch {
	case kind == plan.StackReplace: // only the replaced services stop
		text = fmt.Sprintf("the update stops only %s, which can't touch data of this stack, and takes no restore point.", names)
	case kind == plan.StackRecreate && len(running) > 0: // the services stop together for a restore point, with some exceptions
		text = fmt.Sprintf("the update stops %s%s. It leaves %s running", cmp.Or(names, "no service"), purpose, strings.Join(running, ", "))
		if len(closed) > 0 {
			text += ", but closes the published ports of " + strings.Join(closed, ", ")
		}
		text += "."
	default:
		subject = fmt.Sprintf("Stack %q", c.facts.builder.Input.Name)
		text = fmt.Sprintf("the update stops all services (%s)%s.", names, purpose)
	}

	text += " " + estimate.String()
	if limits := c.facts.rollbackLimits(caches); kind != plan.StackReplace && limits != "" {
		text += "\n\n" + limits
	}
	c.warnings.Add(app.Warning{
		Title: subject + app.WillBeDown + estimate.Summary(), Text: app.UnlessReplaced + text, Kind: app.DowntimeNotice,
		IsOrdinary: estimate.Time <= c.facts.builder.Policy.ClientWait,
	})
	return nil
}

// deletedVolumes returns the volumes that were deleted together with their instances, and that the change creates again, empty.
func (f facts) deletedVolumes() []string {
	if f.change.RestoresBackup {
		return nil
	}
	return slices.DeleteFunc(f.change.lostVolumes(f.deployed), func(name string) bool {
		_, exists := f.deployed.findVolume(name)
		return exists || !slices.Contains(f.mountedVolumes(), name)
	})
}

// takesRestorePoint reports whether the change creates a restore point. A restore point consists of volume snapshots, so at least one volume must exist.
func (f facts) takesRestorePoint() bool {
	exists := func(name string) bool {
		_, found := f.deployed.findVolume(name)
		return found
	}
	return f.change.Strategy.Kind == plan.StackRecreate && slices.ContainsFunc(f.mountedVolumes(), exists)
}

// mountedVolumes returns the names of the volumes that the services mount after the change.
func (f facts) mountedVolumes() (names []string) {
	for _, s := range f.builder.Project.Services {
		want, _ := f.builder.desiredState(s, f.images[s.Name])
		for _, replica := range want.ReplicaList() {
			for _, v := range want.App.Volumes {
				names = append(names, want.VolumeName(replica.Key, v))
			}
		}
	}
	return names
}

// rollbackLimits describes what a rollback of this update could not restore, or returns "". caches names the services that have no volume.
func (f facts) rollbackLimits(caches []string) string {
	var all []string
	switch {
	case len(f.builder.sharedFolders()) == 0:
	case f.hasLocalVolumes():
		all = append(all, "A rollback restores the local volumes, but not those in shared storage.")
	default:
		all = append(all, "A rollback restores all versions, but no data.")
	}
	if len(caches) > 0 {
		all = append(all, fmt.Sprintf("Without a volume, %s may lose what is only in memory in a rollback.", strings.Join(caches, ", ")))
	}
	return strings.TrimSpace(strings.Join(all, " "))
}

// hasLocalVolumes reports whether any service mounts an Incus volume, as opposed to a folder in shared storage.
func (f facts) hasLocalVolumes() bool {
	return slices.ContainsFunc(f.builder.Project.Services, func(s compose.Service) bool {
		a, _ := f.builder.appOf(s, f.images[s.Name])
		return len(a.Volumes) > 0
	})
}

// lacksBridge reports whether no existing service uses the App's bridge, so that the apply probably has to create it.
func (c *forecaster) lacksBridge(a renderer.App) bool {
	usesNetwork := func(m network.Member) bool { return c.facts.builder.Network.ForBridge(m.Bridge).Name() == a.Network }
	// FormerLayout lists the services and their bridges before the apply. IsFormerPartial means that it lacks the services on an offline node, so that it
	// can't show that a bridge is new.
	return !c.deployment.IsFormerPartial && !slices.ContainsFunc(c.deployment.FormerLayout, usesNetwork)
}

// checkBridges warns about subnets of the stack that are already in use.
func (c *forecaster) checkBridges(ctx context.Context) error {
	conflicts, err := c.facts.builder.Network.Check(ctx, c.engine.Incus, c.deployment.Layout)
	for _, text := range conflicts {
		c.warnings.Addf("Subnet is in use", "%s", text)
	}
	return err
}

// warnOfUpgrades describes each major upgrade of PostgreSQL and the space that it needs, and warns if the pool has too little.
func (c *forecaster) warnOfUpgrades(ctx context.Context) {
	for _, u := range c.facts.upgrades() {
		stored := c.facts.deployed.volumes[u.Volume.Name()]
		need := 2 * u.size // the estimate of the free space is twice the size of the data
		text := fmt.Sprintf("service %s goes from PostgreSQL %s to %s. After the restore point, the old image dumps all databases and roles, and the new one "+
			"loads them. Any error restores the old version with its data.", u.service, u.From, u.To)
		if c.facts.builder.Policy.Rehearse {
			text += " The upgrade first runs on a copy, while the stack serves."
		}
		if u.size > 0 {
			text += fmt.Sprintf(" For %s of data, it needs about %s of free space, in pool %q and in volume %s.",
				humanize.IBytes(u.size), humanize.IBytes(need), stored.Pool, stored.Name)
		}
		if free, err := c.engine.Incus.UseTarget(stored.Node).GetStoragePoolFreeSpace(ctx, stored.Pool); err == nil && free < need {
			c.warnings.Addf("Update will fail", "pool %q has only %s free for the upgrade of %s. Free some space first.",
				stored.Pool, humanize.IBytes(free), u.service)
		}
		c.warnings.Addf("Database is upgraded", "%s", text)
	}
}

// placementWarnings lists the nodes of the services if the change adds, removes or moves replicas. For a stack on a single server, it instead lists the
// placement settings that have no effect.
func (f facts) placementWarnings() app.Warnings {
	const title = "Placement"
	if !f.builder.spansCluster {
		var ignored []string
		for _, s := range f.builder.Project.Services {
			if s.Deploy.Global || len(s.Deploy.Constraints) > 0 || s.Deploy.MaxPerNode > 0 {
				ignored = append(ignored, "the placement of "+s.Name)
			}
		}
		ignored = append(ignored, mapSlice(f.builder.Project.Overlays, func(key string) string { return "the overlay network " + key })...)
		if len(ignored) == 0 {
			return nil
		}
		text := fmt.Sprintf("all replicas run on one server. So these have no effect: %s.", strings.Join(ignored, ", "))
		if f.builder.cluster != nil {
			text += " To use all nodes, remove node."
		}
		return app.Warnings{{Title: title, Text: text, Kind: app.ShownOnce}}
	}
	var lines []string
	for _, s := range f.builder.Project.Services {
		lines = append(lines, s.Name+" on "+cmp.Or(strings.Join(f.builder.placement.NodesOf(s.Name), ", "), "no node"))
	}
	changes := func(s ServiceChange) bool { return s.leavesNode() || s.Plan.Has(plan.Create, plan.Remove) }
	if !slices.ContainsFunc(f.change.Services, changes) {
		return nil
	}

	text := strings.Join(lines, "; ")
	if f.hasLocalVolumes() {
		text += ". Local volumes are on " + f.builder.placement.DataNode
	}
	return append(f.singleNodeWarnings(), app.Warningf(title, "%s. A port is published only on the nodes of its service.", text))
}

// singleNodeWarnings warns about services whose replicas all run on one node because the image declares a VOLUME. The user cannot see that cause in the
// Compose file.
func (f facts) singleNodeWarnings() (all app.Warnings) {
	for _, s := range f.builder.Project.Services {
		a, _ := f.builder.appOf(s, f.images[s.Name])
		imageVolumes := slices.DeleteFunc(a.Volumes, func(v renderer.Volume) bool { return !isPerReplica(v) })
		if s.App.Replicas < 2 || len(imageVolumes) == 0 || len(f.builder.placement.NodesOf(s.Name)) != 1 {
			continue
		}
		paths := mapSlice(imageVolumes, func(v renderer.Volume) string { return v.Path })
		all = append(all, app.Warningf("Replicas share one node", "all replicas of %s run on the node with the data, "+
			"because its image declares a volume at %s. If the service keeps nothing there, give it `tmpfs: [%[2]s]`.", s.Name, strings.Join(paths, ", ")))
	}
	return all
}
