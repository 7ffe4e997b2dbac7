package providertest

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// This file supports tests of provider upgrades. Replay loads a recording, which holds the Terraform state and the Incus objects that an earlier release
// created (see package recording), into an in-memory server. The assertions then check that the current provider opens their data, and
// that it leaves the instances of the latest release alone.

// SetTag sets a key in an instance's config. An empty value removes the key.
func (w *World) SetTag(instance, key, value string) {
	w.T.Helper()
	w.Must(w.Incus.Edit(instance, func(i *incus.Instance) {
		i.Config[key] = value
		if value == "" {
			delete(i.Config, key)
		}
	}))
}

// WarnsOf fails if there is an error, or unless a warning has the title summary and contains all parts.
func WarnsOf(t *testing.T, diagnostics []*tfprotov6.Diagnostic, summary string, parts ...string) {
	t.Helper()
	var warnings []*tfprotov6.Diagnostic
	for _, d := range diagnostics {
		if d.Severity == tfprotov6.DiagnosticSeverityError {
			t.Errorf("unexpected error %s: %s", d.Summary, d.Detail)
		}
		title, _, _ := strings.Cut(d.Summary, " (") // drop the resource name, which follows in parentheses
		// Says only matches errors, so present each warning as one.
		warnings = append(warnings, &tfprotov6.Diagnostic{Severity: tfprotov6.DiagnosticSeverityError, Summary: title, Detail: d.Detail})
	}
	Says(t, warnings, summary, parts...)
}

// StoredAdvice tells the developer what to do if a code change has altered a hash that earlier releases stored on their instances.
const StoredAdvice = `An upgrade from the latest release may update an instance only where users gain, and these hashes decide that.
If they don't gain, undo the change. If they do, expect the update in this test, and add the upgrade step to the changelog.
Add no code to spare an instance the update. Never edit a recording in testdata/releases to make this test pass.`

// Volume contents for replayed recordings. Replay fills each volume with OwnData. A test writes ChangedData to simulate a candidate's changes.
const (
	OwnData     = "rows"
	ChangedData = "what the candidate has left"
)

// Replay recreates the objects of a recording on a new server. It returns the World, and the recorded resources by name, with their states upgraded to
// the current schema.
func Replay(t *testing.T, file string) (*World, map[string]*TestResource) {
	t.Helper()
	text, err := os.ReadFile(file)
	var stored recording.Stored
	if err != nil || json.Unmarshal(text, &stored) != nil {
		t.Fatalf("could not read %s: %v", file, err)
	}

	w := NewWorld(t, serverOptionsFor(stored)...)
	w.mayUpdate = filepath.Base(filepath.Dir(file)) != recording.Latest
	for _, m := range stored.Members {
		w.Incus.EditMember(m.ServerName, func(is *incus.ClusterMember) { *is = m })
	}
	if len(stored.Images) > 0 {
		w.Incus.OnRead = ListensAsRecorded
	}

	client := w.Incus.Client(t)
	withFirewall := func() []recording.Network {
		return slices.DeleteFunc(slices.Clone(stored.Networks), func(n recording.Network) bool { return n.ACL.Name == "" })
	}
	for _, n := range withFirewall() {
		w.Must(client.CreateNetworkACL(t.Context(), n.ACL))
	}
	for _, n := range stored.Networks { // after all ACLs exist, because a bridge may also refer to the ACL of another bridge (its hub)
		w.Must(client.CreateNetwork(t.Context(), n.Name, "bridge", n.Config))
	}
	w.replayProfiles(client, stored)
	w.reserveFloatingAddress(client, stored)
	containers := w.replayImages(client, stored.Images)
	for _, v := range stored.Volumes {
		w.replayVolume(client.UseTarget(v.Node), v)
	}

	// The in-memory Incus has a different name, and assigns different fingerprints and addresses. Collect the old and new values while creating
	// the instances.
	server, err := client.GetServer(t.Context())
	w.Must(err)
	replacements := []string{`"server"`, `"` + server.Environment.ServerName + `"`}
	if agent := w.recordedAgent(stored); agent.Server != "" {
		replacements = append(replacements, agent.Server, server.Environment.CertificateFingerprint)
	}
	images, addresses := map[string]string{}, map[string]string{}
	for _, version := range []string{"1.0.0", "1.1.0", "2.0.0-corrupt"} {
		images[version] = w.Incus.AddImage("notes/"+version, version)
	}
	for _, i := range stored.Instances {
		image := images[i.Config[app.KeyVersion]]
		switch {
		case slices.Contains(containers, i.Config[app.KeyImage]):
			image = i.Config[app.KeyImage]
		case systemImages[i.Config[app.KeyType]] != "":
			image = w.Incus.AddImage(systemImages[i.Config[app.KeyType]], i.Config[app.KeyVersion])
			replacements = append(replacements, i.Config[app.KeyImage], image)
			w.AnswersCurl()
			w.Incus.OnRead = ListensAsRecorded
		case image == "" || !strings.HasPrefix(i.Name, "n"):
			image = images["1.0.0"]
		default:
			replacements = append(replacements, i.Config[app.KeyImage], image)
		}
		post := incus.InstancesPost{Name: i.Name, Source: incus.InstanceSource{Type: "image", Fingerprint: image}}
		if i.Config[app.KeyLink] != "" {
			post.Source = incus.InstanceSource{Type: "none"}
		}
		post.Devices, post.Profiles = i.Devices, i.Profiles
		w.Await(client.UseTarget(i.Node).CreateInstance(t.Context(), post))
		if i.Running {
			w.Await(client.UpdateInstanceState(t.Context(), i.Name, incus.InstanceStatePut{Action: "start"}))
			addresses[i.Address] = w.Incus.Address(i.Name)
		}
	}

	// Parse the recording again with the new values substituted, and restore everything that may refer to them.
	moved := ipv4.ReplaceAllStringFunc(string(text), func(was string) string { return cmp.Or(addresses[was], was) })
	stored = recording.Stored{}
	w.Must(json.Unmarshal([]byte(strings.NewReplacer(replacements...).Replace(moved)), &stored))
	for _, n := range withFirewall() {
		w.Must(client.UpdateNetworkACL(t.Context(), n.ACL, ""))
	}
	for _, i := range stored.Instances {
		w.Must(w.Incus.Edit(i.Name, func(is *incus.Instance) {
			maps.Copy(is.Config, i.Config)
			is.Description, is.LastUsedAt = i.Description, i.LastUsed
			maps.Copy(is.Devices, i.Devices)
		}))
	}
	for _, f := range stored.Forwards {
		w.Must(client.CreateNetworkForward(t.Context(), incustest.DefaultNetwork, f))
	}
	if len(stored.Certificates) > 0 {
		w.replayAgents(client, stored)
	}

	resources := map[string]*TestResource{}
	for _, one := range stored.Resources {
		resources[one.Name] = w.Upgraded(one)
	}
	w.Incus.ResetRequests()
	return w, resources
}

// systemImages has the image of each App type whose recorded instances an upgrade may replace.
var systemImages = map[string]string{
	"prometheus": "prometheus/bookworm", "haproxy": "haproxy/bookworm", "nginx": "nginx/bookworm", "static-site": "nginx/bookworm",
	"alloy": "alloy-standin/1.0.0",
}

// AnswersCurl lets each HTTP check succeed that runs inside an instance.
func (w *World) AnswersCurl() {
	others := w.Incus.OnExec
	w.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Command[0] == "curl" {
			return incus.ExecResult{Stdout: []byte("200")}, nil
		}
		return others(ctx, c)
	}
}

// serverOptionsFor returns the options for a server with the networks, API extensions and nodes that a recording needs.
func serverOptionsFor(r recording.Stored) (options []incustest.Option) {
	for _, i := range r.Instances {
		if network := app.NetworkOf(i.Devices["eth0"]); network != "" && len(r.Networks) == 0 {
			options = append(options, incustest.WithNetwork(network, "bridge", i.Address[:strings.LastIndex(i.Address, ".")]+".1/24"))
		}
		if card := i.Devices["eth1"]["parent"]; card != "" {
			options = append(options, incustest.WithNetwork(card, "physical", ""))
		}
	}
	ofStack := func(v recording.Volume) bool { return v.Config[app.KeyStack] != "" }
	if len(r.Images) > 0 || len(r.Backups) > 0 || slices.ContainsFunc(r.Volumes, ofStack) {
		options = append(options, StackIncus, incustest.WithExtensions("instance_protection_start"))
	}
	for _, m := range r.Members {
		options = append(options, incustest.WithMembers(m.ServerName))
	}
	return options
}

// Await waits for an operation, which must succeed.
func (w *World) Await(op incus.Operation, err error) {
	w.T.Helper()
	w.Must(err)
	w.Must(op.Wait(w.T.Context()))
}

// reserveFloatingAddress gives the network of the App vrrp the DHCP range that it has in the lab, which leaves out the floating address.
func (w *World) reserveFloatingAddress(client *incus.Client, r recording.Stored) {
	w.T.Helper()
	for _, i := range r.Instances {
		if i.Config[app.KeyApp] == "vrrp" {
			subnet := i.Address[:strings.LastIndex(i.Address, ".")]
			ranges := map[string]string{"ipv4.dhcp.ranges": subnet + ".100-" + subnet + ".250"}
			w.Must(client.PatchNetwork(w.T.Context(), app.NetworkOf(i.Devices["eth0"]), ranges))
		}
	}
}

// replayProfiles creates the profiles in which the provider stores its own records.
func (w *World) replayProfiles(client *incus.Client, r recording.Stored) {
	w.T.Helper()
	for _, profile := range slices.Concat(r.Fences, r.Rosters, r.Ledgers) {
		w.Must(client.CreateProfile(w.T.Context(), profile))
	}
	if len(r.Histories) == 0 {
		return
	}

	w.Must(client.CreateProject(w.T.Context(), incus.Project{Name: lease.DefaultProject, Config: map[string]string{"features.profiles": "true"}}))
	for _, history := range r.Histories {
		w.Must(client.UseProject(lease.DefaultProject).CreateProfile(w.T.Context(), history))
	}
}

// replayVolume creates a recorded volume that contains OwnData, with its log files and snapshots.
func (w *World) replayVolume(client *incus.Client, v recording.Volume) {
	w.T.Helper()
	w.Must(client.CreateStoragePoolVolume(w.T.Context(), incustest.DefaultPool, incus.StorageVolume{Name: v.Name, Config: v.Config}))
	w.Must(w.Incus.SetVolumeContentOn(v.Node, incustest.DefaultPool, v.Name, OwnData))
	for path, content := range v.Log {
		file := incus.VolumeFile{Path: path, Content: content, Mode: 0o644}
		w.Must(client.WriteStoragePoolVolumeFiles(w.T.Context(), incustest.DefaultPool, v.Name, []incus.VolumeFile{file}))
	}
	for _, name := range v.Snapshots {
		w.Await(client.CreateStoragePoolVolumeSnapshot(w.T.Context(), incustest.DefaultPool, v.Name, name))
		w.Must(client.DescribeStoragePoolVolumeSnapshot(w.T.Context(), incustest.DefaultPool, v.Name, name, v.Descriptions[name]))
	}
}

// replayImages adds container images to the registries and to the server. It returns their fingerprints.
func (w *World) replayImages(client *incus.Client, images []recording.Image) (fingerprints []string) {
	w.T.Helper()
	registries := w.Incus.Registry()
	for _, i := range images {
		registries.AddFile(i.Server, i.Name, i.File)
		registries.AddManifest(i.Server, i.Name, i.Manifest)
		repository, tag, _ := strings.Cut(i.Name, ":")
		name := registry.Name{Remote: registry.Remote{Server: i.Server}, Repository: repository, Reference: tag}
		config, err := registry.New(registries, "test", retry.SystemClock{}).Config(w.T.Context(), name, "x86_64")
		w.Must(err)
		fingerprint, _ := w.Incus.AddContainerImage(i.Server, i.Name, *config)
		_, err = client.EnsureImage(w.T.Context(), incus.ImageSource{Server: i.Server, Protocol: "oci", Alias: i.Name}, "container")
		w.Must(err)
		fingerprints = append(fingerprints, fingerprint)
	}
	return fingerprints
}

var ipv4 = regexp.MustCompile(`\d+\.\d+\.\d+\.\d+`)

// Upgraded passes a recorded state through UpgradeResourceState, as Terraform does when it loads a state, and returns the resource.
func (w *World) Upgraded(one recording.Resource) *TestResource {
	w.T.Helper()
	r := &TestResource{World: w, Kind: one.Type}
	response, err := w.Server.UpgradeResourceState(w.T.Context(), &tfprotov6.UpgradeResourceStateRequest{
		TypeName: one.Type, Version: one.SchemaVersion, RawState: &tfprotov6.RawState{JSON: one.Attributes},
	})
	w.Must(err)
	w.MustNot("upgrade the state of "+one.Name, response.Diagnostics)
	r.State = w.Decode(r.Ty(), response.UpgradedState)
	private := map[string][]byte{}
	for key, value := range one.Private {
		private[key] = value
	}
	r.Private, err = json.Marshal(private)
	w.Must(err)
	return r
}

// Arguments reconstructs the configuration that a recorded state was created from. Write-only secrets are not in the state, so it adds their known
// values.
func (r *TestResource) Arguments() Values {
	config, state := Values{}, Fields(r.State)
	for _, a := range r.Schema.ResourceSchemas[r.Kind].Block.Attributes {
		if (a.Required || a.Optional) && !a.Computed && !state[a.Name].IsNull() {
			config[a.Name] = state[a.Name]
		}
	}
	if params := Fields(state["params"]); params["config_path"].Type() != nil { // the upgrade step for HAProxy
		var text string
		r.Must(params["config"].As(&text))
		config["params"] = Values{"config": text}
	}
	if r.Kind == backupType {
		return With(config, "secrets_wo", Values{"RESTIC_PASSWORD": recordedPassword})
	}
	if r.Kind == StackType || r.Kind == monitorType {
		if config["secrets_wo_version"] != nil {
			config["secrets_wo"] = Values{"PASSWORD": "not-a-real-secret"}
		}
		return config
	}
	if config["follow_tag"] == nil && !strings.HasSuffix(Text(state["image"]), Text(state["version"])) {
		config["version"] = state["version"]
	}
	if config["secrets_wo_version"] != nil {
		config["secrets_wo"] = Values{"superuser": "secret", "replication": "secret", "root": "secret", "token": "secret"}
	}
	return config
}

// ListensAsRecorded is an OnRead hook that makes each instance appear to listen on ports 80 and 8080, like the recorded services.
func ListensAsRecorded(_, path string) []byte {
	if path != "/proc/1/net/tcp" {
		return nil
	}
	return []byte("sl local_address rem_address st\n0: 00000000:0050 00000000:0000 0A\n1: 00000000:1F90 00000000:0000 0A\n")
}

// The repository password of the recorded backups, and the data that Replay puts into them.
const (
	recordedPassword = "not-a-real-secret"
	BackedUpData     = "rows of the backup"
)

// recordedAgent returns the settings of the last backup agent, monitor or Docker socket in a recording, or the zero value if there is none.
func (w *World) recordedAgent(r recording.Stored) (settings backup.Settings) {
	w.T.Helper()
	for _, i := range r.Instances {
		if text := cmp.Or(i.Config[app.KeyAgent], i.Config[app.KeyMonitor], i.Config[app.KeyDockerSocket]); text != "" {
			w.Must(json.Unmarshal([]byte(text), &settings))
		}
	}
	return settings
}

// replayAgents restores the certificates, the secrets and the repository of the recorded backup agents.
func (w *World) replayAgents(client *incus.Client, r recording.Stored) {
	w.T.Helper()
	repository := backuptest.NewRepository()
	repository.AddKey(recordedPassword)
	for _, b := range r.Backups {
		w.Must(repository.AddRecorded(b.Snapshot, b.Manifest, incustest.VolumeData{Content: BackedUpData}))
	}
	w.Replayed = w.NewOffsite(repository)
	w.Incus.SetHTTPSAddress(w.recordedAgent(r).Address)
	for _, c := range r.Certificates {
		block, _ := pem.Decode([]byte(c.Certificate))
		c.Certificate = base64.StdEncoding.EncodeToString(block.Bytes)
		w.Must(client.CreateCertificate(w.T.Context(), c))
	}
	for _, agent := range r.Instances {
		if agent.Config[app.KeyAgent] == "" {
			continue
		}
		secrets := fmt.Sprintf(`{"settings": %s, "variables": {"RESTIC_PASSWORD": %q}}`, agent.Config[app.KeyAgent], recordedPassword)
		w.Must(client.CreateInstanceDirectory(w.T.Context(), agent.Name, path.Dir(backup.SecretsFile), 0o755, 0, 0))
		w.Must(client.CreateInstanceFile(w.T.Context(), agent.Name, backup.SecretsFile, incus.File{Content: strings.NewReader(secrets)}))
	}
}

// HasReplacedOnlyAgentsAndLinks fails unless the provider's own helper instances have been replaced since before, and no other instance has been
// replaced or restarted. The helpers are the agents, the monitors, and the links that connect a bridge across nodes. For an older release
// than the latest, it checks only the helpers.
func (w *World) HasReplacedOnlyAgentsAndLinks(before []incus.Instance) {
	w.T.Helper()
	if w.mayUpdate {
		before = slices.DeleteFunc(slices.Clone(before), func(i incus.Instance) bool { return !app.IsAgent(i.Config) && i.Config[app.KeyLink] == "" })
	}
	for _, old := range before {
		current, exists := w.Incus.Instance(old.Name)
		replaced := current.Config["volatile.uuid"] != old.Config["volatile.uuid"]
		restarted := !current.LastUsedAt.Equal(old.LastUsedAt)
		isAgentOrLink := app.IsAgent(old.Config) || old.Config[app.KeyLink] != ""
		asExpected := replaced == isAgentOrLink && restarted == isAgentOrLink
		if !exists || current.Status != old.Status || !asExpected {
			w.T.Errorf("%s was %s, and is %q. Replaced: %t. Restarted: %t", old.Name, old.Status, current.Status, replaced, restarted)
		}
	}
}

// VolumeHas checks the data of a volume on a node.
func (w *World) VolumeHas(node, volume, want string) {
	w.T.Helper()
	if got, _ := w.Incus.VolumeContentOn(node, incustest.DefaultPool, volume); got != want {
		w.T.Errorf("volume %s has %q, want %q", volume, got, want)
	}
}

// PrintedLog returns what `/.launcher logs` prints in an instance.
func (w *World) PrintedLog(instance string) string {
	w.T.Helper()
	data, _ := w.Incus.ReadMounted(instance, launcher.LogFolder)
	folder := w.T.TempDir()
	for name, content := range data.Files() {
		file := filepath.Join(folder, name)
		w.Must(os.WriteFile(file, []byte(content), 0o644))
		w.Must(os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0))) // so that the names decide the order
	}

	var out strings.Builder
	w.Must(logs.Print(&out, folder, nil, nil))
	return out.String()
}

// Remembers checks the version history, in which the provider records which builds have run on a stack's data. It fails unless version is recorded for
// service both on the volume db and in the profile that covers data outside volumes.
func (w *World) Remembers(stack, service, version string) {
	w.T.Helper()
	client := w.Incus.Client(w.T)
	volume, _, err := client.GetStoragePoolVolume(w.T.Context(), incustest.DefaultPool, stack+"-db")
	w.Must(err)
	profile, _, err := client.UseProject(lease.DefaultProject).GetProfile(w.T.Context(), lease.NameOf("history", "default", "stack", stack))
	w.Must(err)

	for _, tags := range []map[string]string{volume.Config, profile.Config} {
		if build, _ := plan.ParseHistory(tags).OwnBuild(service); build.Version != version {
			w.T.Errorf("the history is %s, want version %s of %s", tags[app.KeyHistory], version, service)
		}
	}
}

// WithStacks is the path of the oldest recording that contains stacks.
const WithStacks = "testdata/releases/4a513180/containers.json"

// MustStayAsItIs fails if a refresh changes the state, if a plan before or after it has a change, or if they write to the server. For an older
// release than the latest, it demands MustKeepItsData in place of an empty plan.
func (r *TestResource) MustStayAsItIs(name string) {
	r.T.Helper()
	isWrite := func(request incustest.Request) bool {
		return ChangesObjects(request) && !strings.HasSuffix(request.Path, "/exec")
	}
	writes := r.Incus.Count(isWrite)
	config, before := r.Arguments(), r.State
	r.MustPlanNothing(name+" without a refresh", config)
	r.MustNot("refresh "+name, r.Refresh())
	r.MustPlanNothing(name, config)
	if n := r.Incus.Count(isWrite) - writes; n > 0 {
		r.T.Errorf("refresh and plan of %s have sent %d writes", name, n)
	}
	if r.mayUpdate || r.GainsAnUpdate {
		r.MustKeepItsData(name, config)
		return
	}

	differences, _ := before.Diff(r.State)
	if differences = slices.DeleteFunc(differences, fillsNewAttribute(before)); len(differences) > 0 {
		r.T.Errorf("the refresh has changed %s: %v", name, differences)
	}
}

// MustKeepItsData plans a resource of an earlier release. If the plan has a change, it applies that, and checks that no volume has lost its data.
func (r *TestResource) MustKeepItsData(name string, config Values) {
	r.T.Helper()
	c := r.Plan(config)
	r.MustNot("plan "+name, c.Diagnostics)
	if c.Empty(r) {
		return
	}

	contents := func() map[string]string {
		all := map[string]string{}
		for _, v := range r.Incus.Volumes() {
			all[v.Location+"/"+v.Name], _ = r.Incus.VolumeContentOn(v.Location, incustest.DefaultPool, v.Name)
		}
		return all
	}
	before := contents()
	r.MustApply(config)
	r.MustBeSettled(config)
	after := contents()
	for volume, want := range before {
		if after[volume] != want {
			r.T.Errorf("after the update of %s, volume %s has %q, want %q", name, volume, after[volume], want)
		}
	}
}

// fillsNewAttribute returns a function that reports whether a difference merely fills in a computed attribute that an earlier release didn't store.
func fillsNewAttribute(before tftypes.Value) func(tftypes.ValueDiff) bool {
	return func(d tftypes.ValueDiff) bool {
		name, _ := d.Path.NextStep().(tftypes.AttributeName)
		isNew := name == "restore_point_details" || name == "on_destroy"
		return isNew && Fields(before)[string(name)].IsNull()
	}
}

// EndsAtOnce makes an instance exit with status 0 right after each start.
func (w *World) EndsAtOnce(name string) {
	w.Incus.OnLog = func(string) string { return LxcStarted + LxcStopped }
	w.Incus.OnStart = func(i incus.Instance) error {
		if i.Name == name {
			w.Incus.Meanwhile(1, incustest.To("GET", "/1.0/instances/"+name), func(context.Context) bool { w.Incus.Crash(name); return true })
		}
		return nil
	}
}

// MustPlanNothing checks that the plan is empty. For an older release than the latest, it only has to succeed.
func (r *TestResource) MustPlanNothing(name string, config Values) {
	r.T.Helper()
	c := r.Plan(config)
	r.MustNot("plan "+name, c.Diagnostics)
	if differences, _ := r.State.Diff(c.Planned); len(differences) > 0 && !r.mayUpdate && !r.GainsAnUpdate {
		r.T.Errorf("after an upgrade of the provider, %s would change: %v\n%s", name, differences, StoredAdvice)
	}
}

// TagVolume sets a key in a volume's config.
func (w *World) TagVolume(name, key, value string) {
	w.T.Helper()
	client := w.Incus.Client(w.T)
	volume, etag, err := client.GetStoragePoolVolume(w.T.Context(), incustest.DefaultPool, name)
	w.Must(err)
	put := volume.Put()
	put.Config[key] = value
	w.Must(client.UpdateStoragePoolVolume(w.T.Context(), incustest.DefaultPool, name, put, etag))
}
