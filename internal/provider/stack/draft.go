package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// draft is the desired state of a stack, as read from its configuration and its files.
type draft struct {
	argument.Reader
	*model
	input     compose.Input
	secrets   map[string]string // values may be missing until the apply
	overrides map[string]override
	storage   map[string]storage // by the key of the volume
	policy    plan.Policy
	backup    recovery.Policy
	profiles  []string
	listen    string

	// Set by load.
	project *compose.Project
	former  func() *compose.Project // reads it with compose.Input.AsBefore; nil if the stack can't have run that way
	network network.Network

	// Set by newChange.
	keys           volumeKeys
	bridges        bridges
	withoutOptions bool // see asBefore
}

type override struct {
	version    string
	empty      []string // start_empty
	health     *renderer.Health
	checks     plan.HealthChecks
	hasTimeout bool
	config     map[string]string
	devices    map[string]map[string]string
}

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// readArguments reads and checks a configuration, without its files. Arguments with unknown values are left out.
func readArguments(ctx context.Context, m *model) *draft {
	d := &draft{model: m, overrides: map[string]override{}, secrets: map[string]string{}}
	d.input = compose.Input{
		Name: d.Reader.Name(m.Name), Files: d.List("files", m.Files), Variables: d.Texts("variables", m.Variables), Overrides: map[string]compose.Override{},
	}
	if len(d.input.Name) > compose.MaxStackName {
		d.Refuse(path.Root("name"), "Invalid name", "Name %q has %d characters. Use at most %d.", d.input.Name, len(d.input.Name), compose.MaxStackName)
	}
	d.profiles = d.List("profiles", m.Profiles)
	if m.Profiles.IsNull() {
		d.profiles = []string{"default"}
	}
	d.listen = d.Text("listen_address", m.ListenAddress)
	if d.listen != "" {
		if ip, err := netip.ParseAddr(d.listen); err != nil || !ip.Is4() || !ip.IsGlobalUnicast() {
			d.Refuse(path.Root("listen_address"), "Invalid listen address", "%q is not an IPv4 address that clients can reach, such as 203.0.113.7.", d.listen)
		}
	}
	d.backup = d.Backup(ctx, m.Backup)
	d.readPolicy(ctx)
	d.readSecrets()
	d.readStorage(ctx)
	d.readNetwork()
	for name, value := range m.Overrides.Elements() {
		var one overrideModel
		if object, _ := value.(types.Object); d.Given("overrides", object) && d.Fields(ctx, path.Root("overrides").AtMapKey(name), object, &one) {
			d.readOverride(ctx, name, one)
		}
	}
	return d
}

// readPolicy reads "rollout", which is that of an App without allow_downtime: choosing a stack is consent.
func (d *draft) readPolicy(ctx context.Context) {
	object := d.model.Rollout
	if argument.Written(object) {
		of, values := object.AttributeTypes(ctx), object.Attributes()
		of["allow_downtime"], values["allow_downtime"] = types.BoolType, types.BoolNull()
		object = types.ObjectValueMust(of, values)
	}
	d.policy = d.Reader.Rollout(ctx, object)
	d.policy.AllowDowntime = true
}

func (d *draft) readSecrets() {
	for name, value := range d.Secrets.Elements() {
		text, _ := value.(types.String)
		refuse := func(why string) { d.Refuse(path.Root("secrets_wo"), "Invalid secret", "The secret %q %s.", name, why) }
		switch _, twice := d.input.Variables[name]; {
		case !variableName.MatchString(name):
			refuse("needs the name of a variable: letters, digits and underscores")
		case twice:
			refuse("is also in variables. Remove it there")
		case text.IsUnknown():
		case text.ValueString() == "" || strings.ContainsRune(text.ValueString(), 0):
			refuse("is empty, or contains a NUL character")
		default:
			d.secrets[name] = text.ValueString()
		}
		d.input.Secrets = append(d.input.Secrets, name)
	}
}

func (d *draft) readOverride(ctx context.Context, name string, m overrideModel) {
	var r argument.Reader // its paths are those of an App
	o := override{version: m.Version.ValueString(), config: r.Texts("config", m.Config), hasTimeout: argument.HasTimeout(m.Health)}
	o.empty = r.List("start_empty", m.StartEmpty)
	o.health, o.checks = r.Health(ctx, m.Health)
	o.devices = r.Devices(m.Devices, nil, map[string]string{"eth0": "name", "root": "storage_pool"})
	d.overrides[name], d.input.Overrides[name] = o, compose.Override{Skip: m.Skip.ValueBool(), Ignore: r.List("ignore", m.Ignore)}
	if r.Known("health", "config") {
		for _, p := range renderer.CheckApp(renderer.App{AppSpec: renderer.AppSpec{Health: o.health, Config: o.config}}) {
			r.AddProblem(p)
		}
	}
	for _, problem := range r.Diagnostics() {
		d.Refuse(path.Root("overrides").AtMapKey(name), problem.Summary(), "%s", problem.Detail())
	}
}

// known reports whether Terraform knows all that the plan of a stack depends on. That excludes the values of secrets.
func (d *draft) known(ctx context.Context) bool {
	m := d.model
	return !m.Secrets.IsUnknown() && !slices.ContainsFunc([]attr.Value{
		m.Volumes, m.Backup,
		m.Name, m.Files, m.Variables, m.SecretsVersion, m.FollowTags, m.FollowRetry, m.Overrides, m.Rollout, m.RestorePoint, m.StoragePool, m.Profiles,
		m.Node, m.Subnet, m.Uplink, m.ListenAddress, m.OnFailure,
	}, func(v attr.Value) bool {
		raw, err := v.ToTerraformValue(ctx)
		return err != nil || !raw.IsFullyKnown()
	})
}

const invalidProject = "Invalid Compose project"

// load reads the files.
func (d *draft) load(ctx context.Context, n network.Network) (diags diag.Diagnostics) {
	var err error
	d.network, d.input.Root = n, "." // Terraform starts providers in the folder of the configuration
	d.project, err = compose.Load(ctx, d.input)
	if err == nil {
		err = d.checkOverlay()
	}
	d.former = func() *compose.Project {
		in := d.input
		in.AsBefore = true
		p, _ := compose.Load(ctx, in)
		return p
	}
	if err != nil {
		lines := slices.Compact(strings.Split(err.Error(), "\n"))
		for n := range lines {
			lines[n] = sentence.End(lines[n])
		}
		diags.AddAttributeError(path.Root("files"), invalidProject,
			fmt.Sprintf("Stack %q:\n%s\n\nNothing was changed.", d.input.Name, strings.Join(lines, "\n")))
	}
	return diags
}

func (d *draft) checkOverlay() error {
	for _, s := range d.project.Services {
		switch public := slices.IndexFunc(s.App.Ports, func(p app.Published) bool { return !p.Address.IsLoopback() }); {
		case d.network.Uplink == "":
		case s.App.Replicas > 1:
			return fmt.Errorf("service %q has several replicas, but on an overlay a service has one address. Run one replica, or remove uplink", s.Name)
		case public >= 0 && d.listen == "":
			return fmt.Errorf("service %q publishes %s, but an overlay can't use the server's addresses. Set listen_address", s.Name, s.App.Ports[public])
		}
	}
	return nil
}

// desired returns the configuration of a service with an image, and a description of its health check.
func (d *draft) desired(s compose.Service, image compose.Image) (plan.DesiredState, string) {
	o := d.overrides[s.Name]
	s.App.Health, s.App.Devices = cmp.Or(o.health, s.App.Health), maps.Clone(s.App.Devices)
	maps.Copy(s.App.Devices, o.devices)
	s.App.HostPaths = maps.Clone(s.App.HostPaths)
	maps.DeleteFunc(s.App.HostPaths, func(name string, _ renderer.HostPath) bool { return o.devices[name] != nil })
	a, gate := s.WithImage(image)
	d.store(&a)
	if !d.Node.IsNull() {
		a.Config["cluster.evacuate"] = "stop" // on another node, a service would lack its volumes and the other services
	}
	for key, value := range o.config {
		if key == renderer.SignalKey && a.Config[key] != "" {
			value = a.Config[key] + "\n" + value
		}
		a.Config[key] = value
	}
	d.attach(s, &a)
	a.Backup = d.backup.Backup
	a.Version = cmp.Or(o.version, a.Version)
	a.Profiles = d.profiles
	a.StoragePool = d.StoragePool.ValueString()
	if renderer.HasPlaceholder(fmt.Sprint(a.Environment, a.Container, a.Files)) {
		a.SecretsVersion = fmt.Sprint(d.SecretsVersion.ValueInt64())
	}
	want := plan.DesiredState{
		App: a, Replicas: app.Replicas{Count: a.Replicas}, Rollout: d.policy, OnFailure: cmp.Or(plan.OnFailure(d.OnFailure.ValueString()), plan.Undo),
		OfflineNodes: plan.FailOffline,
		FollowTag:    d.FollowTags.ValueBool(), Health: o.checks, Node: d.Node.ValueString(),
	}
	if want.Health == (plan.HealthChecks{}) {
		_, want.Health = defaultChecks()
	}
	want.App.HealthTimeoutSet = o.hasTimeout || s.CheckTimeout > 0
	if !o.hasTimeout {
		want.Health.Timeout = cmp.Or(s.CheckTimeout, want.Health.Timeout)
	}
	if workload.WrittenDeadline(d.model.Rollout) == 0 {
		want.Rollout.HealthyDeadline = max(want.Rollout.HealthyDeadline, s.Deadline+want.Rollout.MinHealthyTime)
	}
	if d.network.Uplink != "" {
		d.onOverlay(s.Name, &want)
	}
	return want, gate
}

// onOverlay gives a service a fixed address, the names of all services in /etc/hosts, and an endpoint for its ports.
func (d *draft) onOverlay(name string, want *plan.DesiredState) {
	var names []string
	for _, s := range d.project.Services {
		names = append(names, s.Name)
	}
	a, addresses := &want.App, d.network.Addresses(names)
	a.Devices["eth0"] = map[string]string{"type": "nic", "name": "eth0", "network": a.Network, "ipv4.address": addresses[name]}
	a.Container.Hosts = slices.Clone(a.Container.Hosts)
	for _, s := range d.project.Services {
		for _, alias := range s.Aliases {
			a.Container.Hosts = append(a.Container.Hosts, renderer.Host{Name: alias, Address: addresses[s.Name]})
		}
	}
	a.Ports = slices.DeleteFunc(slices.Clone(a.Ports), func(p app.Published) bool {
		for n := 0; n < p.Count && !p.Address.IsLoopback(); n++ {
			want.Endpoint = cmp.Or(want.Endpoint, &app.Endpoint{ListenAddress: d.listen})
			want.Endpoint.Ports = append(want.Endpoint.Ports, app.Port{Protocol: p.Protocol, Listen: p.Listen + n, Target: p.Target + n})
		}
		return !p.Address.IsLoopback()
	})
}

func defaultChecks() (*renderer.Health, plan.HealthChecks) {
	return new(argument.Reader).Health(context.Background(), types.Object{})
}
