package stack

import (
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
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file validates the Terraform arguments of a stack, converts them to stack.Arguments, and loads the Compose files that they name.

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// argumentReader converts config into the embedded stack.Arguments. The embedded argument.Reader collects the validation errors, which
// are added with Refuse.
type argumentReader struct {
	argument.Reader
	stack.Arguments
	config *model
}

// readArguments validates and converts a configuration without reading its Compose files. Arguments with unknown values are left out. project is the
// Incus project, or empty if it is not known yet.
func readArguments(ctx context.Context, m *model, project string) (stack.Arguments, diag.Diagnostics) {
	d := &argumentReader{config: m}
	d.Arguments = stack.Arguments{
		Secrets: map[string]string{}, SecretsVersion: m.SecretsVersion.ValueInt64(), Overrides: map[string]stack.Override{},
		Network: m.network(project), Node: m.Node.ValueString(), StoragePool: m.StoragePool.ValueString(),
		OnFailure: plan.OnFailure(m.OnFailure.ValueString()), RestorePoint: m.RestorePoint.ValueString(),
		FollowTags: m.FollowTags.ValueBool(), Follow: follow.Policy{Retry: m.FollowRetry.ValueString(), IsStack: true},
	}
	d.Follow.MinAge = d.MinAge(m.MinAge, "follow_tags", m.FollowTags)

	d.Input = compose.Input{
		Root: ".", // Terraform starts providers in the folder of the configuration
		Name: d.Name(m.Name), Files: d.List("files", m.Files), Variables: d.Texts("variables", m.Variables), Overrides: map[string]compose.Override{},
	}
	d.Input.Contents = d.List("contents", m.Contents)
	d.Input.EnvFiles = d.List("env_files", m.EnvFiles)
	if len(d.Input.Name) > compose.MaxStackName {
		d.Refuse(path.Root("name"), "Invalid name", "Name %q has %d characters. Use at most %d.", d.Input.Name, len(d.Input.Name), compose.MaxStackName)
	}

	d.Profiles = d.List("profiles", m.Profiles)
	if m.Profiles.IsNull() {
		d.Profiles = []string{"default"}
	}
	_, d.DefaultChecks = d.Health(ctx, types.Object{}) // an unset `health` yields the default settings

	// Both embedded types have a Backup: the Reader's parses the argument, and that of Arguments holds the result.
	policy := d.Reader.Backup(ctx, m.Backup)
	d.Arguments.Backup = policy.Backup
	d.RestoresBackup = policy.RequestsRestore()
	d.StartsEmpty = policy.Restore == recovery.None

	d.readRollout(ctx)
	d.readSecrets()
	d.readVolumes(ctx)
	d.readSharedStorage(ctx)
	d.readAdoptFolders()
	d.readNetwork()
	d.readHostNetwork(ctx)
	d.readDockerSocket(project)
	d.Input.SharesSecretLabels = m.SharesLabels.ValueBool()

	for name, value := range m.Overrides.Elements() {
		var override overrideModel
		object, _ := value.(types.Object)
		if d.IsObjectSet("overrides", object) && d.DecodeFields(ctx, path.Root("overrides").AtMapKey(name), object, &override) {
			d.readOverride(ctx, name, override)
		}
	}
	return d.Arguments, d.Diagnostics()
}

// network identifies the stack's network in the given Incus project.
func (m *model) network(project string) network.Network {
	return network.Network{Project: project, Owner: m.Name.ValueString(), Uplink: m.Uplink.ValueString()}
}

// readNetwork reads the arguments listen_address, uplink and subnet.
func (d *argumentReader) readNetwork() {
	d.ListenAddress = d.Text("listen_address", d.config.ListenAddress)
	if d.ListenAddress != "" {
		if ip, err := netip.ParseAddr(d.ListenAddress); err != nil || !ip.Is4() || !ip.IsGlobalUnicast() {
			d.Refuse(path.Root("listen_address"), "Invalid listen address", "%q is not an IPv4 address that clients can reach, such as 203.0.113.7.",
				d.ListenAddress)
		}
	}

	d.Input.UsesOverlay = !d.config.Uplink.IsNull() // with an uplink, the stack gets an OVN network instead of a bridge
	if text := d.Text("subnet", d.config.Subnet); text != "" {
		var err error
		d.Input.Subnet, err = compose.ParseSubnet(text)
		if err != nil {
			d.Refuse(path.Root("subnet"), "Invalid subnet", "%s.", err)
		}
	}
}

// readDockerSocket reads the argument docker_socket, an ID of the form "<project>/<name>". It rejects a socket in another project, which would expose
// that project's workloads. project is empty if it is not known yet.
func (d *argumentReader) readDockerSocket(project string) {
	id := d.Text("docker_socket", d.config.DockerSocket)
	d.Input.DockerSocket = id

	switch socketProject, name, _ := strings.Cut(id, "/"); {
	case id == "":
	case app.CheckName(name) != nil:
		d.Refuse(path.Root("docker_socket"), "Invalid Docker socket", "%q is not the ID of a socket. Write homelabops_docker_socket.NAME.id.", id)
	case project != "" && socketProject != project:
		d.Refuse(path.Root("docker_socket"), "Invalid Docker socket",
			"The socket is in project %q, but the stack is in %q. Add a socket there.", socketProject, project)
	}
}

// readRollout reads the argument `rollout`. Unlike an App, a stack has no allow_downtime setting: using a stack implies accepting downtime.
func (d *argumentReader) readRollout(ctx context.Context) {
	d.Policy = d.Rollout(ctx, d.config.Rollout)
	d.Policy.AllowDowntime = true
}

// readSecrets reads the argument secrets_wo. The name of a secret is recorded even if its value is not known yet.
func (d *argumentReader) readSecrets() {
	for name, value := range d.config.Secrets.Elements() {
		text, _ := value.(types.String)
		refuse := func(why string) { d.Refuse(path.Root("secrets_wo"), "Invalid secret", "The secret %q %s.", name, why) }
		switch _, alsoVariable := d.Input.Variables[name]; {
		case !variableName.MatchString(name):
			refuse("needs the name of a variable: letters, digits and underscores")
		case alsoVariable:
			refuse("is also in variables. Remove it there")
		case text.IsUnknown(): // checked again during the apply
		case text.ValueString() == "" || strings.ContainsRune(text.ValueString(), 0):
			refuse("is empty, or contains a NUL character")
		default:
			d.Secrets[name] = text.ValueString()
		}
		d.Input.Secrets = append(d.Input.Secrets, name)
	}
}

// readOverride reads the element of `overrides` for the service with the given name.
func (d *argumentReader) readOverride(ctx context.Context, name string, m overrideModel) {
	// The parsers are shared with Apps and report errors under an App's attribute paths. Collect the errors in a separate reader, and report them
	// under overrides[name] at the end.
	var r argument.Reader

	o := stack.Override{Version: m.Version.ValueString(), Config: r.Texts("config", m.Config), HasTimeout: argument.HasTimeout(m.Health)}
	o.EarlyClients = m.EarlyClients.ValueBool()
	o.UpgradeTo = m.UpgradeTo.ValueString()
	o.StartEmpty = r.List("start_empty", m.StartEmpty)
	o.Health, o.Checks = r.Health(ctx, m.Health)
	o.Interval = argument.WrittenInterval(m.Health, o.Checks)
	o.Page = readPage(&r, m.Page)
	o.Stopped = m.Running.Equal(types.BoolValue(false))
	reservedDevices := map[string]string{"root": "storage_pool"} // each with the argument that creates it
	o.Devices = r.Devices(m.Devices, nil, reservedDevices)
	if o.Devices["eth0"] != nil {
		r.Refuse(path.Root("devices"), "Duplicate device", "The device eth0 connects the service to its stack. For an address on your home network, "+
			"use network_mode: host with host_network. For a MAC address, use mac_address. Give any other device another name.")
	}

	// The override has two parts: o is for planning, and the compose.Override is for reading the Compose files.
	d.Overrides[name] = o
	d.Input.Overrides[name] = compose.Override{
		Skip: m.Skip.ValueBool(), Ignore: r.List("ignore", m.Ignore), ShareSafe: m.ShareSafe.ValueString(), OnUnhealthy: m.OnUnhealthy.ValueString(),
		Image:  m.Image.ValueString(),
		HasGPU: slices.ContainsFunc(slices.Collect(maps.Values(o.Devices)), func(device map[string]string) bool { return device["type"] == "gpu" }),
	}

	if r.Known("health", "config") { // validate these two like the arguments of an App, once their values are known
		for _, p := range renderer.CheckApp(renderer.App{AppSpec: renderer.AppSpec{Health: o.Health, Config: o.Config}}) {
			r.AddProblem(p)
		}
	}
	for _, problem := range r.Diagnostics() {
		d.Refuse(path.Root("overrides").AtMapKey(name), problem.Summary(), "%s", problem.Detail())
	}
}

// isFullyKnown reports whether all arguments that the plan depends on are known. The values of secrets may be unknown, because the plan only needs
// their names.
func (m *model) isFullyKnown(ctx context.Context) bool {
	return !m.Secrets.IsUnknown() && !slices.ContainsFunc([]attr.Value{
		m.Volumes, m.Backup, m.Contents, m.EnvFiles, m.AdoptFolders, m.SharedStorage, m.DockerSocket, m.SharesLabels,
		m.Name, m.Files, m.Variables, m.SecretsVersion, m.FollowTags, m.FollowRetry, m.MinAge,
		m.Overrides, m.Rollout, m.RestorePoint, m.StoragePool, m.Profiles,
		m.Node, m.Subnet, m.HostNetwork, m.Uplink, m.ListenAddress, m.OnFailure,
	}, func(v attr.Value) bool {
		raw, err := v.ToTerraformValue(ctx)
		return err != nil || !raw.IsFullyKnown()
	})
}

const invalidProject = "Invalid Compose project"

// loadDraft parses the Compose files and returns them together with the arguments, ready for planning. memory is the stack as it was last read.
func loadDraft(ctx context.Context, a stack.Arguments, memory stack.PrivateState) (*stack.Draft, diag.Diagnostics) {
	d, err := stack.Load(ctx, a, memory.Services)
	if err != nil {
		return d, loadFailure(a.Input.Name, err)
	}
	return d, nil
}

// loadFailure converts an error from loading the Compose files into a diagnostic. It ends each line with a period, except for indented code and for
// lines that end with a colon.
func loadFailure(name string, err error) (diags diag.Diagnostics) {
	lines := slices.Compact(strings.Split(err.Error(), "\n"))
	for n, line := range lines {
		if isCode := strings.HasPrefix(line, " "); !isCode && !strings.HasSuffix(line, ":") {
			lines[n] = sentence.End(line)
		}
	}
	diags.AddAttributeError(path.Root("files"), invalidProject, fmt.Sprintf("Stack %q:\n%s\n\nNothing was changed.", name, strings.Join(lines, "\n")))
	return diags
}

// prior returns the facts from the state m that planning needs. It returns nil if m is nil, as it is for a new stack.
func (m *model) prior() *stack.Prior {
	if m == nil {
		return nil
	}
	wasApplied := !m.RolloutPlan.IsNull() // false between an import and the first apply
	return &stack.Prior{Digest: m.Digest.ValueString(), RestorePoint: m.RestorePoint.ValueString(), Applied: wasApplied}
}
