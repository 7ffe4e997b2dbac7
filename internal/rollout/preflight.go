package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
)

// Preflight returns the problems that would stop a run, such as a name in use or a missing network. It changes nothing. Terraform's plan
// shows the problems as warnings and errors.
func (e *Engine) Preflight(ctx context.Context, want plan.Request, seen inventory.App, p plan.Plan) ([]inventory.Problem, error) {
	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return nil, err
	}
	r := e.newRun(want, kind, p, seen)
	problems, err := r.problems(ctx)
	if err != nil {
		return nil, err
	}
	found, ofImage, err := e.images(r.server.architectures).Check(ctx, imageRequest(r))
	if err != nil {
		return nil, err
	}
	ofInstances, err := r.newInstanceProblems(ctx, found)
	if err != nil {
		return nil, err
	}
	notices, err := r.upstreamNotices(ctx)
	return slices.Concat(problems, ofImage, ofInstances, notices, r.recoveryNotices(ctx), r.upgradeProblems(ctx)), err
}

// preflight returns an error if a problem would stop the run. It is called before the first change.
func (r *run) preflight(ctx context.Context) error {
	problems, err := r.problems(ctx)
	if err != nil {
		return r.unchanged(nil, "check the server", err)
	}
	var all []error
	kind := inventory.ErrRefused
	for _, p := range problems {
		if p.Notice != "" {
			continue
		}
		all = append(all, p.Err)
		if errors.Is(p.Err, inventory.ErrExists) {
			kind = inventory.ErrExists
		}
	}
	if len(all) == 0 {
		return nil
	}
	return r.unchanged(kind, "start the rollout", errors.Join(all...))
}

// problems returns all problems that would stop the run, and notices for the user.
func (r *run) problems(ctx context.Context) ([]inventory.Problem, error) {
	if err := r.readServer(ctx); err != nil {
		return nil, err
	}
	if err := r.readClusterUpstreams(ctx); err != nil {
		return nil, err
	}
	all := slices.Concat(r.planProblems(), r.nodeProblems(), image.Unsupported(r.server.info, r.Remotes, r.want.App, r.plan), r.skewProblems(ctx))
	defaults, found, err := r.readBootDefaults(ctx, r.want.DesiredState, r.plan)
	if err != nil {
		return nil, err
	}
	r.boot, all = defaults, append(all, found...)
	if len(r.want.App.Upstreams) > 0 && !r.plan.Empty() {
		found, err := r.announcer.Upstreams.Check(ctx, r.want.App, r.want.Others.Uses)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	if !r.plan.Has(plan.Create, plan.Replace) && r.want.Endpoint == nil && len(r.want.App.Volumes) == 0 {
		return all, nil
	}
	missing, err := r.readNetworkAndPool(ctx)
	if err != nil || len(missing) > 0 {
		return append(all, missing...), err
	}
	cluster := r.server.Mode == fleet.Cluster
	for _, check := range []func(context.Context) ([]inventory.Problem, error){
		r.volumeProblems,
		r.writerProblems,
		r.newcomerProblems,
		func(ctx context.Context) ([]inventory.Problem, error) {
			if r.want.App.Floating == nil {
				return nil, nil
			}
			return traffic.CheckFloating(ctx, r.Incus, r.reader(), r.want.App.Name, r.endpoint.Network, *r.want.App.Floating, cluster)
		},
		func(ctx context.Context) ([]inventory.Problem, error) {
			if r.want.Endpoint == nil {
				return nil, nil
			}
			return r.endpoint.Check(ctx, r.Incus, cluster, r.plan.Has(plan.Replace))
		},
	} {
		found, err := check(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// readServer reads the server's nodes and features.
func (r *run) readServer(ctx context.Context) error {
	info, err := r.Incus.GetServer(ctx)
	if err != nil {
		return err
	}
	nodes, err := fleet.Read(ctx, r.Incus)
	if err != nil {
		return err
	}
	r.server = server{
		Fleet: nodes, startsOnCreate: info.HasExtension("instance_create_start"), info: info,
		protectsStart: info.HasExtension("instance_protection_start"),
		version:       info.Environment.ServerVersion, architectures: slices.Clone(info.Environment.Architectures),
	}
	for _, node := range nodes.Nodes {
		if node.Architecture != "" && !slices.Contains(r.server.architectures, node.Architecture) {
			r.server.architectures = append(r.server.architectures, node.Architecture)
		}
	}
	r.volumes.Cluster = nodes.Mode == fleet.Cluster
	if nodes.Mode == fleet.Standalone {
		r.server.node = nodes.Nodes[0].Name
	}
	return nil
}

// planProblems returns problems with the plan itself and with existing instances.
func (r *run) planProblems() []inventory.Problem {
	var all []inventory.Problem
	add := func(format string, args ...any) {
		all = append(all, inventory.Problem{Err: fmt.Errorf(format, args...)})
	}
	if r.plan.Strategy == plan.Refused {
		add("%w: %s", inventory.ErrRefused, r.plan.Reason)
	}
	for _, t := range r.plan.Tasks {
		for _, name := range r.newNames(t) {
			if r.seen.Taken[name] {
				add("%w: instance %q already exists and doesn't belong to App %q: rename or delete it, or choose another name for the App", inventory.ErrExists, name, r.want.App.Name)
			}
		}
	}
	if len(r.seen.Hidden) > 0 && r.plan.Has(plan.Create) {
		add("%w: the server can't read %s, which may belong to this App. Bring the node back and apply again", inventory.ErrOffline, inventory.Joined(r.seen.Hidden))
	}
	for _, t := range r.plan.Tasks {
		deleted := slices.Clone(t.Discard)
		if t.Current != nil && (t.Action == plan.Replace || t.Action == plan.Remove) {
			deleted = append(deleted, t.Current)
		}
		for _, i := range deleted {
			if i.Protected() {
				add("%w: instance %s would be deleted, but is protected from deletion (security.protection.delete): unset that key first", inventory.ErrRefused, i.Name)
			}
		}
	}
	return all
}

// nodeProblems returns problems with nodes, and a notice for each stopped instance that will be started before its update.
func (r *run) nodeProblems() []inventory.Problem {
	var all []inventory.Problem
	if r.want.Group != "" {
		switch nodes := r.server.Group(r.want.Group); {
		case r.server.Mode == fleet.Standalone:
			all = append(all, inventory.Problem{Err: fmt.Errorf("cluster_group %q: the server is not a cluster", r.want.Group)})
		case len(nodes) == 0:
			all = append(all, inventory.Problem{Missing: true, Err: fmt.Errorf("cluster group %q has no node", r.want.Group)})
		}
	}
	for _, t := range r.plan.Tasks {
		if t.StartsFirst() {
			all = append(all, inventory.Problem{Notice: "Instance is stopped", Err: fmt.Errorf("%s is stopped. It will be started before the update, so that a rollback is possible", t.Current.Name)})
		}
		if t.Action == plan.Skip && r.want.OfflineNodes == plan.FailOffline {
			all = append(all, inventory.Problem{Err: fmt.Errorf("%w: replica %q: %s, and offline_nodes is \"fail\"", inventory.ErrRefused, t.Replica.Key, t.Reasons[0])})
		}
		if t.Action != plan.Create && t.Action != plan.Replace || t.Replica.Node == "" {
			continue
		}
		if _, known := r.server.Node(t.Replica.Node); !known {
			all = append(all, inventory.Problem{Missing: true, Err: fmt.Errorf("node %q of replica %q is not known to the server: its nodes are %s", t.Replica.Node, t.Replica.Key, r.server.Names())})
		}
	}
	return all
}

// readNetworkAndPool finds the network and the default storage pool of the instances. It returns a problem for each profile, network or pool
// that is missing on the server.
func (r *run) readNetworkAndPool(ctx context.Context) ([]inventory.Problem, error) {
	var all []inventory.Problem
	check := func(err error, format string, args ...any) error {
		if errors.Is(err, incus.ErrNotFound) {
			all = append(all, inventory.Problem{Missing: true, Err: fmt.Errorf(format, args...)})
			return nil
		}
		return err
	}
	a := r.want.App
	r.profiles = nil
	for _, name := range a.Profiles {
		profile, _, err := r.Incus.GetProfile(ctx, name)
		if err = check(err, "profile %q does not exist in this project", name); err != nil {
			return nil, err
		}
		if profile == nil {
			continue
		}
		r.profiles = append(r.profiles, *profile)
		for _, device := range profile.Devices {
			if device["type"] == "disk" && device["path"] == "/" {
				r.volumes.DefaultPool = device["pool"]
			}
		}
		if network := inventory.ManagedNetwork(profile.Devices); network != "" {
			r.endpoint.Network = network // later profiles override earlier ones
		}
	}
	all = append(all, r.profileProblems(r.profiles)...)
	if a.Network != "" {
		r.endpoint.Network = a.Network
		_, err := r.Incus.GetNetwork(ctx, a.Network)
		if err = check(err, "network %q does not exist", a.Network); err != nil {
			return nil, err
		}
	}
	if a.StoragePool != "" {
		r.volumes.DefaultPool = a.StoragePool
		_, err := r.Incus.GetStoragePool(ctx, a.StoragePool)
		if err = check(err, "storage pool %q does not exist", a.StoragePool); err != nil {
			return nil, err
		}
	}
	r.volumes.KnownPools = append(r.seen.MountedPools(), r.volumes.DefaultPool)
	for _, v := range a.Volumes {
		r.volumes.KnownPools = append(r.volumes.KnownPools, v.Pool)
	}
	return all, nil
}

// profileProblems returns a problem for each exclusive device that several instances would inherit from a profile. Later profiles override
// earlier profiles, and the App's own devices override both.
func (r *run) profileProblems(profiles []incus.Profile) []inventory.Problem {
	if !r.plan.Has(plan.Create, plan.Replace) || len(r.plan.Tasks) == 1 && (r.plan.Strategy == plan.Recreate || r.plan.Strategy == plan.MajorUpgrade) {
		return nil
	}
	a := r.want.App
	overridden := map[string]bool{"eth0": a.Network != "", "root": a.StoragePool != ""}
	for name := range a.Devices {
		overridden[name] = true
	}
	for _, v := range a.Volumes {
		overridden[v.Name] = true
	}
	var all []inventory.Problem
	for _, profile := range slices.Backward(profiles) {
		devices := map[string]map[string]string{}
		for name, device := range profile.Devices {
			if !overridden[name] {
				devices[name], overridden[name] = device, true
			}
		}
		for _, scarce := range app.ScarceIn(devices) {
			device := devices[scarce.Device]
			if r.plan.Strategy == plan.Recreate && r.want.Replicas.PerNode && app.OfItsHost(device) {
				continue
			}
			instead := "move the device from the profile to the App's devices"
			if device["type"] == "disk" {
				instead += `; or set readonly = "true" on it`
			}
			all = append(all, inventory.Problem{Err: fmt.Errorf("profile %q gives every instance the %s, which only one instance can use: %s", profile.Name, scarce, instead)})
		}
	}
	return all
}
