package workload

import (
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Draft is the desired state, as read from a configuration, along with any validation errors. Arguments with unknown values are left
// out.
type Draft struct {
	argument.Reader
	Want     plan.Request
	Renderer renderer.Renderer // nil if the App type isn't known or doesn't exist
	Endpoint *app.Endpoint     // as configured; unlike Want.Endpoint, it is also set for VRRP
	Mode     fleet.Mode        // configured deployment_mode; empty if not set

	remotes map[string]plan.ImageRemote
	tags    follow.Policy
}

// renderArguments are the arguments of homelabops_app and homelabops_instance that affect Incus instances.
var renderArguments = []string{
	"name", "type", "description", "image", "version", "replicas", "nodes", "node", "cluster_group", "params", "overrides", "environment", "files", "limits",
	"config", "profiles", "command", "user", "working_dir", "stop_signal", "volumes", "devices", "network", "static_ip", "mac", "security", "storage_pool", "upstreams", "health", "rollout",
	"secrets_wo_version", "secrets_uid", "restart", "stop_timeout",
	"stable_name", "restore_point", "follow_tag", "follow_tag_retry", "min_age",
	"args", "init", "stdin_open", "extra_hosts", "tmpfs", "shm_size", "ports", "backup",
	"vrrp", // field of endpoint
}

// Read reads the common arguments. The taken map lists reserved device names, each with the argument that creates the device.
func (d *Draft) Read(ctx context.Context, c *Common, taken map[string]string) {
	w, a := &d.Want, &d.Want.App
	if w.OnFailure = plan.OnFailure(d.Text("on_failure", c.OnFailure)); w.OnFailure == "" {
		w.OnFailure = plan.Undo
	}
	w.Group = d.Text("cluster_group", c.ClusterGroup)
	a.Name = d.Name(c.Name)
	a.Image, a.Version = d.Image(c.Image, c.Version)
	w.FollowTag, d.tags.Retry = d.Bool("follow_tag", c.FollowTag, false), d.Text("follow_tag_retry", c.FollowTagRetry)
	d.tags.MinAge = d.MinAge(c.MinAge, "follow_tag", c.FollowTag)
	w.RestorePoint = d.restorePoint(c)
	a.Description = d.Text("description", c.Description)
	a.Network = d.Text("network", c.Network)
	a.StoragePool = d.Text("storage_pool", c.StoragePool)
	a.Environment = d.Texts("environment", c.Environment)
	a.Config = d.Texts("config", c.Config)
	a.Profiles = d.List("profiles", c.Profiles)
	if c.Profiles.IsNull() {
		a.Profiles = []string{"default"}
	}
	a.Container = renderer.Container{
		Command: d.Words("command", c.Command), Args: d.Words("args", c.Args), User: d.Text("user", c.User),
		Init: d.Bool("init", c.Init, false), Hosts: d.Hosts(c.ExtraHosts), Options: launcher.Options{Stdin: d.Bool("stdin_open", c.StdinOpen, false)},
		WorkingDir: d.Text("working_dir", c.WorkingDir), StopSignal: d.Text("stop_signal", c.StopSignal),
	}
	a.Lifecycle = d.Lifecycle(c.Restart, c.StopTimeout)
	a.Limits = d.Limits(a.VM, c.Limits)
	a.Files = d.Files(ctx, c.Files)
	a.Volumes = d.Volumes(ctx, c.Volumes)
	devices := map[string]string{}
	if argument.IsSet(c.Network) {
		devices["eth0"] = "network"
	}
	if argument.IsSet(c.StoragePool) {
		devices["root"] = "storage_pool"
	}
	for name, by := range taken {
		if devices[name] == "" {
			devices[name] = by
		}
	}
	a.Devices = d.Devices(c.Devices, a.Volumes, devices)
	a.Ports = d.Ports(c.Ports, a.Devices)
	a.Tmpfs = d.Tmpfs(c.Tmpfs, c.ShmSize, *a)
	a.Health, w.Health = d.Health(ctx, c.Health)
	a.HealthTimeoutSet = argument.HasTimeout(c.Health)
	w.Watch = d.Watch(c.OnUnhealthy, c.Health, w.Health, a.Lifecycle)
	w.Rollout, a.Backup = d.Rollout(ctx, c.Rollout), d.Backup(ctx, c.Backup).Backup
}

// Complete reports whether the draft is valid and all arguments that affect instances are known.
func (d *Draft) Complete() bool {
	return d.Renderer != nil && len(d.Diagnostics()) == 0 && d.Known(renderArguments...)
}

// Check checks the known arguments against the App type.
func (d *Draft) Check() {
	a := d.Want.App
	if d.Complete() {
		d.add(renderer.Check(d.Renderer, a))
		return
	}
	if len(d.Diagnostics()) == 0 { // invalid values are left out of the draft, so Validate would also report them as missing
		a.Unknown = slices.DeleteFunc(slices.Clone(renderArguments), func(name string) bool { return d.Known(name) })
		if !d.Known("nodes") {
			a.Replicas = 0 // the count is uncertain: unknown node names may turn out to be duplicates
		}
		d.add(renderer.Validate(d.Renderer, a))
	}
	if d.Known("upstreams") {
		d.add(renderer.CheckUpstreams(d.Renderer.Type(), a))
	}
	if !d.Known("health") {
		a.Health = nil
	}
	d.add(slices.DeleteFunc(renderer.CheckArguments(d.Renderer, a), func(p renderer.Problem) bool { return !d.Known(argument.RootOf(p.Path)) }))
}

func (d *Draft) add(problems []renderer.Problem) {
	for _, p := range problems {
		d.AddProblem(p)
	}
}

// Render returns the desired configuration of each replica's instance; nil if the draft is incomplete.
func (d *Draft) Render() map[string]plan.Rendered {
	if !d.Complete() {
		return nil
	}
	rendered, err := plan.RenderChange(d.Renderer, d.Want)
	if err != nil {
		return nil // reported by Check
	}
	return rendered
}

// Class returns the workload's update class and whether it is known. The class depends on the type, volumes and devices.
func (d *Draft) Class() (app.Class, bool) {
	if d.Renderer == nil {
		return 0, false
	}
	class, _ := plan.ClassOf(d.Renderer, d.Want.App)
	return class, !class.Atomic() || d.Known("volumes", "devices", "static_ip", "mac", "security", "type", "stable_name", "upstreams")
}

// follow records in d what Terraform's state says. before is the previous configuration, and seen is the workload at the last refresh.
func (d *Draft) follow(state Model, before *Draft, seen inventory.App) {
	d.Want.Prior = plan.Prior{
		App: seen, Generations: replica.Generations(state.Replicas()), Version: versionOf(state.Shared(), before, seen).ValueString(),
		Node: before.Want.Node, RestorePoint: before.Want.RestorePoint,
	}
	if state.Shared().RolloutPlan.IsNull() { // imported, and never applied since: a forgotten line must not rewind the data
		d.Want.Prior.RestorePoint = d.Want.RestorePoint
	}
	if before.Complete() {
		d.Want.Prior.Config = d.withSameImageName(before.Want.DesiredState)
	}
}

// arguments returns the configuration to store on the instances for a later import. It leaves out secret parameters and private files, because
// anyone with access to the instance's configuration could read them.
func (d *Draft) arguments(config tfsdk.Config) string {
	var leave []string
	params := d.Renderer.Type().Params
	if renderer.HasSecret(params, d.Want.App.Params) {
		leave = append(leave, "params")
	}
	if argument.PrivateFiles(d.Want.App.Files) {
		leave = append(leave, "files")
	}
	for _, o := range d.Want.Overrides {
		if renderer.HasSecret(params, o.Params) || argument.PrivateFiles(o.Files) {
			leave = append(leave, "overrides")
			break
		}
	}
	return argument.Pack(config, leave...)
}
