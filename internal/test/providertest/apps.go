package providertest

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"github.com/hashicorp/terraform-plugin-log/tflogtest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file contains general-purpose configurations, assertions and simulated faults, mostly for tests of homelabops_app and homelabops_instance.

// Firewall simulates a firewall that blocks DHCP. Instances that start while it is closed get their IPv4 address late. They still assign themselves an
// IPv6 address.
type Firewall struct {
	Closed atomic.Bool
	Until  sync.Map // maps an instance's name to the time at which it gets its IPv4 address
}

// Firewall installs a Firewall that delays IPv4 addresses by delay. It is initially open.
func (w *World) Firewall(delay time.Duration) *Firewall {
	f := &Firewall{}
	w.Incus.OnStart = func(i incus.Instance) error {
		f.Until.Delete(i.Name)
		if f.Closed.Load() {
			f.Until.Store(i.Name, w.Clock.Now().Add(delay))
		}
		return nil
	}
	w.Incus.OnState = func(i incus.Instance, state *incus.InstanceState) {
		if until, waits := f.Until.Load(i.Name); waits && w.Clock.Now().Before(until.(time.Time)) {
			own := incus.InstanceStateAddress{Family: "inet6", Address: "fd42::2", Netmask: "64", Scope: "global"}
			state.Network["eth0"] = incus.InstanceStateNetwork{State: "up", Addresses: []incus.InstanceStateAddress{own}}
		}
	}
	return f
}

// Counted returns the configuration of Web with the given number of replicas and no endpoint. changes add or override arguments.
func Counted(replicas int, changes ...Values) Values {
	return Web(append([]Values{{"replicas": replicas, "endpoint": nil}}, changes...)...)
}

// Warns fails unless a warning contains all parts.
func Warns(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	for _, d := range diagnostics {
		isMissing := func(part string) bool { return !strings.Contains(d.Summary+d.Detail, part) }
		if d.Severity == tfprotov6.DiagnosticSeverityWarning && !slices.ContainsFunc(parts, isMissing) {
			return
		}
	}
	t.Errorf("no warning with %q, but:\n%s", parts, Texts(diagnostics))
}

// changed returns the names of the attributes that the plan changes. For the attribute "instances", it returns the changed replicas
// instead, such as "+m3", "~m3" or "-m3".
func (c Change) changed(r *TestResource) []string {
	var all []string
	before, after := Fields(r.State), Fields(c.Planned)
	for name := range after {
		if name != "instances" && !after[name].Equal(before[name]) {
			all = append(all, name)
		}
	}
	old, now := Fields(before["instances"]), Fields(after["instances"])
	for key := range now {
		if was, had := old[key]; !had {
			all = append(all, "+"+key)
		} else if !now[key].Equal(was) {
			all = append(all, "~"+key)
		}
	}
	for key := range old {
		if _, stays := now[key]; !stays {
			all = append(all, "-"+key)
		}
	}
	slices.Sort(all)
	return all
}

// ExpectChanged checks which attributes the plan changes.
func (c Change) ExpectChanged(r *TestResource, want ...string) {
	r.T.Helper()
	r.MustNot("plan", c.Diagnostics)
	if got := c.changed(r); !slices.Equal(got, want) {
		r.T.Errorf("the plan changes %v, want %v", got, want)
	}
}

// MustBeSettledAfter refreshes and applies. It fails if the apply does not create the instance, or if the next plan has changes.
func (r *TestResource) MustBeSettledAfter(config Values, instance string) {
	r.T.Helper()
	r.MustNot("refresh", r.Refresh())
	r.MustApply(config)
	if !slices.Contains(r.Incus.Names(), instance) {
		r.T.Errorf("the server has %v, want %s too", r.Incus.Names(), instance)
	}
	r.MustBeSettled(config)
}

// Works fails unless the provider can connect to the server with this configuration.
func (w *World) Works(config Values) {
	w.T.Helper()
	w.Configure(config)
	_, diagnostics := w.Nodes(nil)
	w.MustNot("list the nodes", diagnostics)
}

// ConfigOf returns the Incus config of an instance, which must exist.
func (w *World) ConfigOf(name string) map[string]string {
	w.T.Helper()
	i, ok := w.Incus.Instance(name)
	if !ok {
		w.T.Fatalf("%s does not exist; the server has %v", name, w.Incus.Names())
	}
	return i.Config
}

// LaunchOf returns the settings of the launcher, the provider's program that starts the application inside an instance.
func (w *World) LaunchOf(name string) launcher.Settings {
	w.T.Helper()
	settings, _ := launcher.Parse(w.ConfigOf(name)[launcher.Key])
	return settings
}

// Tagged sets keys in an instance's config, outside of Terraform.
func (w *World) Tagged(instance string, tags map[string]string) {
	w.T.Helper()
	w.Must(w.Incus.Edit(instance, func(i *incus.Instance) {
		for key, value := range tags {
			i.Config[key] = value
		}
	}))
}

// Edit changes an instance outside of Terraform.
func (w *World) Edit(name string, change func(*incus.Instance)) {
	w.T.Helper()
	w.Must(w.Incus.Edit(name, change))
}

// With returns a copy of config in which one argument is set to value.
func With(config Values, argument string, value any) Values {
	changed := maps.Clone(config)
	changed[argument] = value
	return changed
}

// CreateConcurrently causes a name conflict. It delays the provider's request to create the instance `name` until the instance `started`
// is running. Another client then creates `name` first.
func (w *World) CreateConcurrently(name, started string) {
	up := make(chan struct{})
	isUp := sync.OnceFunc(func() { close(up) })
	w.Incus.OnStart = func(i incus.Instance) error {
		if i.Name == started {
			isUp()
		}
		return nil
	}
	createsInstance := func(r incustest.Request) bool {
		return incustest.To(http.MethodPost, "/1.0/instances")(r) && strings.Contains(string(r.Body), name)
	}
	w.Incus.Meanwhile(1, createsInstance, func(ctx context.Context) bool {
		select {
		case <-up:
		case <-ctx.Done():
		}
		other := w.Incus.Client(w.T)
		images, err := other.GetImages(ctx)
		if err != nil {
			w.T.Error(err)
			return true
		}
		op, err := other.CreateInstance(ctx, incus.InstancesPost{
			Name: name, Type: "container", Source: incus.InstanceSource{Type: "image", Fingerprint: images[0].Fingerprint},
		})
		if err == nil {
			err = op.Wait(ctx)
		}
		if err != nil {
			w.T.Error(err)
		}
		return true
	})
}

// RestartWithWork reconfigures the provider with WorkRegistry as the image remote "work". Like a new process, the provider then has no cached images.
func (w *World) RestartWithWork() {
	w.T.Helper()
	w.Configure(Values{"image_remotes": Values{"work": Values{"server": WorkRegistry, "protocol": "oci"}}})
}

// PushWeb moves the tag work:web:1 to a new image.
func (w *World) PushWeb(build string) (fingerprint, digest string) {
	return w.Incus.AddContainerImage(WorkRegistry, "web:1", app.ImageConfig{Command: []string{"web"}, Layers: []string{"sha256:" + build}})
}

// ExpectImage checks the image of the App's newest instance.
func (w *World) ExpectImage(fingerprint, digest string) {
	w.T.Helper()
	names := w.Incus.Names()
	i, _ := w.Incus.Instance(names[len(names)-1])
	if i.Config["volatile.base_image"] != fingerprint || i.Config[app.KeyDigest] != digest {
		w.T.Errorf("%s has image %s and digest %q, want %s and %q", i.Name, i.Config["volatile.base_image"], i.Config[app.KeyDigest], fingerprint, digest)
	}
}

// PushPostgres pushes an image to work:db:<tag> that declares itself as the given version of PostgreSQL.
func (w *World) PushPostgres(tag, version string) {
	major, _, _ := strings.Cut(version, ".")
	w.Incus.AddContainerImage(WorkRegistry, "db:"+tag, app.ImageConfig{Env: map[string]string{"PG_MAJOR": major, "PG_VERSION": version + "-1.pgdg13+1"}})
}

// KeepsRunning checks that no request has changed an instance since the last ResetRequests.
func (w *World) KeepsRunning() {
	w.T.Helper()
	for _, request := range w.Incus.Requests() {
		if request.Method != http.MethodGet && strings.Contains(request.Path, "/instances") {
			w.T.Errorf("the apply sent %v", request)
		}
	}
}

// CheckImport checks that the first plan after an import changes no instance and that the second plan is empty.
func (r *TestResource) CheckImport(t *testing.T) {
	t.Helper()
	r.Expect("id", "default/web")
	r.Expect("type", "generic-stateless")
	r.MustNot("refresh", r.Refresh())
	r.Expect("version", "1.0.0")
	r.Expect("instances.1.instance", "web-1-g0")
	r.Expect("endpoints", "[tcp://10.99.1.1:80]")
	c := r.Plan(Web())
	if c.Replace {
		t.Error("the plan after the import forces a new resource")
	}
	for _, attribute := range []string{"instances", "image_fingerprint", "version", "endpoints", "class"} {
		c.Expect(t, attribute, At(r.State, attribute))
	}
	if !c.Empty(r) {
		c.Expect(t, "rollout_plan.strategy", "none")
	}
	r.Incus.ResetRequests()
	r.MustNot("apply", r.CarryOut(c))
	if n := r.Incus.Count(ChangesObjects); n > 1 {
		t.Errorf("the apply changed %d objects, want at most the stored arguments of one instance", n)
	}
	r.MustBeSettled(Web())
}

// CreateUnmanaged creates and starts an instance like the Incus CLI.
func (w *World) CreateUnmanaged(post incus.InstancesPost) {
	w.T.Helper()
	client := w.Incus.Client(w.T)
	for _, image := range w.Images() {
		for _, alias := range image.Aliases {
			if alias.Name == post.Source.Alias {
				post.Source = incus.InstanceSource{Type: "image", Fingerprint: image.Fingerprint}
			}
		}
	}
	op, err := client.CreateInstance(w.T.Context(), post)
	w.Must(err)
	w.Must(op.Wait(w.T.Context()))
	op, err = client.UpdateInstanceState(w.T.Context(), post.Name, incus.InstanceStatePut{Action: "start"})
	w.Must(err)
	w.Must(op.Wait(w.T.Context()))
}

// Images returns the images on the server.
func (w *World) Images() []incus.Image {
	w.T.Helper()
	images, err := w.Incus.Client(w.T).GetImages(w.T.Context())
	w.Must(err)
	return images
}

// Nas returns the configuration of a homelabops_instance named nas. changes add or override arguments.
func Nas(changes ...Values) Values {
	config := Values{"name": "nas", "image": "web/1.0.0"}
	for _, change := range changes {
		maps.Copy(config, change)
	}
	return config
}

// Disposable returns the configuration of a homelabops_instance whose root disk an update may delete.
func Disposable(config Values) Values {
	rollout := Values{"discard": []any{"/"}}
	if other, isSet := config["rollout"].(Values); isSet {
		maps.Copy(rollout, other)
	}
	return With(config, "rollout", rollout)
}

// Probed adds a health check that runs a command.
var Probed = Values{"health": Values{"exec": Values{"command": []any{"healthy"}}}}

// Web returns the configuration of a small App with two replicas and an endpoint. changes add or override arguments.
func Web(changes ...Values) Values {
	config := Values{
		"name": "web", "type": "generic-stateless", "image": "web/1.0.0", "replicas": 2,
		"environment": Values{"LOG": "info"},
		"health":      Values{"exec": Values{"command": []any{"healthy"}}},
		"endpoint":    Values{"listen_address": "10.99.1.1", "ports": []any{Values{"listen": 80, "target": 8080}}},
	}
	for _, change := range changes {
		maps.Copy(config, change)
	}
	return config
}

// Leases returns a lock client that acts as another process with the given holder name.
func (w *World) Leases(holder string) *lease.Leases {
	client := w.Incus.Client(w.T)
	return &lease.Leases{
		Profiles:      lease.ProfilesOf(client),
		CreateProject: client.CreateProject, Holder: holder,
	}
}

// Declares writes a main.tf that declares this resource with its name and the given line of HCL, and restarts the provider with that directory as its
// Terraform configuration.
func (r *TestResource) Declares(config Values, argument string) {
	r.T.Helper()
	folder := r.T.TempDir()
	text := fmt.Sprintf("resource %q \"one\" {\n  name = %q\n  %s\n}\n", r.Kind, config["name"], argument)
	r.Must(os.WriteFile(filepath.Join(folder, "main.tf"), []byte(text), 0o644))
	r.Serve(provider.Options{Version: "test", Transport: r.Incus.Transport(), Registries: r.Incus.Registry(), Clock: r.Clock, Configuration: folder})
	r.Configure(Values{})
}

// WorkRegistry is the address of the simulated image registry.
const WorkRegistry = "https://registry.example.net"

// MountsTmpfs mounts a tmpfs in all instances whose image has the given version.
func (w *World) MountsTmpfs(version string, mount incustest.Tmpfs) {
	w.Incus.OnMount = func(i incus.Instance) []incustest.Tmpfs {
		if i.Config["image.version"] != version {
			return nil
		}
		return []incustest.Tmpfs{mount}
	}
}

// MoveFrom moves a resource of another provider and refreshes it, like the Terraform CLI with a moved block.
func (r *TestResource) MoveFrom(provider, kind, state string) []*tfprotov6.Diagnostic {
	r.T.Helper()
	resp, err := r.Server.MoveResourceState(r.T.Context(), &tfprotov6.MoveResourceStateRequest{
		SourceProviderAddress: provider, SourceTypeName: kind, SourceState: &tfprotov6.RawState{JSON: []byte(state)}, TargetTypeName: r.Kind,
	})
	r.Must(err)
	if HasError(resp.Diagnostics) {
		return resp.Diagnostics
	}
	r.State, r.Private = r.Decode(r.Ty(), resp.TargetState), resp.TargetPrivate
	return append(resp.Diagnostics, r.Refresh()...)
}

const nodesType = "homelabops_nodes"

// Nodes reads the data source homelabops_nodes.
func (w *World) Nodes(config Values) (tftypes.Value, []*tfprotov6.Diagnostic) {
	w.T.Helper()
	ty := w.Schema.DataSourceSchemas[nodesType].ValueType()
	resp, err := w.Server.ReadDataSource(w.T.Context(), &tfprotov6.ReadDataSourceRequest{TypeName: nodesType, Config: w.Dynamic(ty, w.Encode(ty, config))})
	w.Must(err)
	if HasError(resp.Diagnostics) {
		return tftypes.Value{}, resp.Diagnostics
	}
	return w.Decode(ty, resp.State), nil
}

// Call calls a provider function. It returns the result, or the text of the error.
func (w *World) Call(name string, arguments ...string) (string, string) {
	w.T.Helper()
	var given []*tfprotov6.DynamicValue
	for _, a := range arguments {
		given = append(given, w.Dynamic(tftypes.String, tftypes.NewValue(tftypes.String, a)))
	}
	resp, err := w.Server.CallFunction(w.T.Context(), &tfprotov6.CallFunctionRequest{Name: name, Arguments: given})
	w.Must(err)
	if resp.Error != nil {
		return "", resp.Error.Text
	}
	return Text(w.Decode(w.Schema.Functions[name].Return.Type, resp.Result)), ""
}

// KilledAtFirst applies config, and kills the provider after its first non-GET request whose path matches the regular expression pattern. Terraform's
// state is left as it was before the apply.
func (r *TestResource) KilledAtFirst(pattern string, config Values) {
	state, private := r.State, r.Private
	matches := regexp.MustCompile(pattern).MatchString
	r.Incus.Kill(1, func(q incustest.Request) bool { return q.Method != http.MethodGet && matches(q.Path) }, true)
	r.Apply(config)
	r.State, r.Private = state, private
	r.Incus.Revive()
	time.Sleep(2 * time.Minute) // let the locks of the killed provider expire
}

// Serves fails unless the named instances are running. If o is not nil, it first waits out the deadline for frozen instances, and lets the backup agent
// unfreeze any that a killed apply has left frozen.
func (w *World) Serves(o *Offsite, names ...string) {
	w.T.Helper()
	if o != nil {
		w.Pass(restore.DefaultPause + 10*time.Second)
		w.Must(o.Agents.ThawOverdue(w.T.Context(), TheAgent))
	}
	for _, name := range names {
		if raw, _ := w.Incus.Instance(name); !raw.Running() {
			w.T.Errorf("%s is %s without another apply", name, raw.Status)
		}
	}
}

// HasFrozen reports whether any instance is frozen.
func (w *World) HasFrozen() bool {
	return slices.ContainsFunc(w.Incus.Instances(), func(i incus.Instance) bool { return i.Status == incus.StatusFrozen })
}

// EnvironmentOf returns an instance's environment as sorted NAME=value pairs separated by spaces, without the provider's own variables.
func (w *World) EnvironmentOf(instance string) string {
	w.T.Helper()
	i, there := w.Incus.Instance(instance)
	if !there {
		w.T.Fatalf("instance %s does not exist", instance)
	}
	var all []string
	for key, value := range i.Config {
		if name, ok := strings.CutPrefix(key, "environment."); ok && !strings.HasPrefix(name, "HOMELABOPS_") {
			all = append(all, name+"="+value)
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// Omits fails if the diagnostics contain any of the parts.
func Omits(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(Texts(diagnostics), part) {
			t.Errorf("%q is in:\n%s", part, Texts(diagnostics))
		}
	}
}

// AppliesExactly applies config and returns the plan. It fails if the next refresh changes restore_points in the state.
func (s *Shop) AppliesExactly(config Values) Change {
	s.T.Helper()
	c := s.Plan(config)
	s.MustNot("plan", c.Diagnostics)
	s.MustNot("apply", s.CarryOut(c))
	saved := At(s.State, "restore_points")
	s.MustNot("refresh", s.Refresh())
	s.Expect("restore_points", saved)
	return c
}

// BlamesNobody kills the apply of the configuration after at the given write. It fails if a plan for either configuration then mistakes the unfinished
// work for manual changes. It returns true if the apply had fewer writes, as AfterEachWrite expects.
func (r *TestResource) BlamesNobody(write int, before, after Values) (over bool) {
	r.T.Helper()
	if !r.KilledAt(write, after) {
		return true
	}

	r.MustNot("refresh", r.Refresh())
	for _, config := range []Values{before, after} {
		c := r.PlanOnce(config)
		r.MustNot("plan", c.Diagnostics)
		Omits(r.T, c.Diagnostics, "Manual changes")
		if strings.Contains(c.Planned.String(), "by hand") {
			r.T.Errorf("the plan has %s", Fields(c.Planned)["rollout_plan"])
		}
	}
	return false
}

// PortLeadsTo checks which instance a published TCP port of the server routes to.
func (w *World) PortLeadsTo(port int, want string) {
	w.T.Helper()
	if got := w.Incus.PortLeadsTo("", "tcp", incustest.HostAddress, port); got != want {
		w.T.Errorf("port %d routes to %q, want %q", port, got, want)
	}
}

// CarriesOutQuietly applies a plan. It fails if the apply has any diagnostics, or if the provider's log does not contain line.
func (r *TestResource) CarriesOutQuietly(c Change, line string) {
	r.T.Helper()
	var log bytes.Buffer
	HasTitles(r.T, r.CarryOutIn(tflogtest.RootLogger(r.T.Context(), &log), c))
	if !strings.Contains(log.String(), line) {
		r.T.Errorf("the log lacks %q:\n%s", line, &log)
	}
}

// HasTitles fails unless there are as many diagnostics as parts, and each part occurs in them.
func HasTitles(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	if len(diagnostics) != len(parts) {
		t.Errorf("want only %q, but:\n%s", parts, Texts(diagnostics))
	}
	Mentions(t, diagnostics, parts...)
}

// Crashes makes an instance look as if it had just printed text and exited, three times in a row.
func (w *World) Crashes(name, text string) {
	w.T.Helper()
	now := w.Clock.Now()
	w.Edit(name, func(i *incus.Instance) {
		i.LastUsedAt = now
		i.Config[app.KeyStarted] = strconv.FormatInt(now.Unix()-60, 10)
	})
	data, _ := w.Incus.ReadMounted(name, "/.launcher-logs")
	for n := range int64(3) {
		data = data.With(map[string]string{fmt.Sprint("/", now.Unix()-n, launcher.RunSuffix(0, "1.0.0")): text})
	}
	if !w.Incus.WriteMounted(name, "/.launcher-logs", data) {
		w.T.Fatalf("%s has no log", name)
	}
}

// WriteDB sets the content of the data volume of the App named db.
func (w *World) WriteDB(content string) {
	w.T.Helper()
	w.Must(w.Incus.SetVolumeContent(incustest.DefaultPool, "db-0-data", content))
}

// ExpectDB checks the content of the data volume of the App named db.
func (w *World) ExpectDB(want string) {
	w.T.Helper()
	if got, _ := w.Incus.VolumeContent(incustest.DefaultPool, "db-0-data"); got != want {
		w.T.Errorf("db has the data %q, want %q", got, want)
	}
}

// Halted returns a copy of config with running = false.
func Halted(config Values) Values { return With(config, "running", false) }

// Rests fails unless the instances are stopped and would stay stopped after a reboot.
func (w *World) Rests(names ...string) {
	w.T.Helper()
	for _, name := range names {
		if i, there := w.Incus.Instance(name); !there || i.Running() || i.Config["boot.autostart"] != "false" {
			w.T.Errorf("%s is %s, with boot.autostart = %q", name, i.Status, i.Config["boot.autostart"])
		}
	}
}

// Boots fails unless the instances are running and would start again after a reboot.
func (w *World) Boots(names ...string) {
	w.T.Helper()
	for _, name := range names {
		if i, _ := w.Incus.Instance(name); !i.Running() || i.Config["boot.autostart"] == "false" || i.Config[app.KeyHalted] != "" {
			w.T.Errorf("%s is %s, with %v", name, i.Status, i.Config)
		}
	}
}

// ShopServices are the instances of a Shop.
var ShopServices = []string{"shop-cron", "shop-db", "shop-web"}

// HasLogs fails unless exactly these log volumes exist, and none of them has a snapshot.
func (w *World) HasLogs(want ...string) {
	w.T.Helper()
	var got []string
	for _, v := range w.Incus.Volumes() {
		if strings.HasSuffix(v.Name, ".log") {
			got = append(got, v.Name)
			w.HasSnapshots(v.Name)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.T.Errorf("the logs are %q, want %q", got, want)
	}
}

// StableName sets the argument stable_name.
var StableName = Values{"stable_name": true}

// MacOf returns the MAC address of an instance.
func (w *World) MacOf(name string) string {
	w.T.Helper()
	i, _ := w.Incus.Instance(name)
	if i.Config["volatile.eth0.hwaddr"] == "" {
		w.T.Fatalf("%s has no MAC address; the server has %q", name, w.Incus.Names())
	}
	return i.Config["volatile.eth0.hwaddr"]
}

// Expiring is a transport that simulates an expiring OIDC token. From the time expiresAt, it rejects every request the way Incus does.
type Expiring struct {
	http.RoundTripper
	expiresAt time.Time
}

// RoundTrip implements http.RoundTripper.
func (e Expiring) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().Before(e.expiresAt) {
		r = r.Clone(r.Context())
		r.URL.Scheme = "http" // the in-memory server has no TLS
		return e.RoundTripper.RoundTrip(r)
	}
	const body = `{"type":"error","error":"Failed to authenticate: token has expired","error_code":401}`
	return &http.Response{StatusCode: http.StatusUnauthorized, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

// LogIn starts a new provider with a token that expires after the given time. The test must run in a synctest bubble.
func (w *World) LogIn(lifetime time.Duration) {
	w.T.Helper()
	at := time.Now().Add(lifetime)
	w.Serve(provider.Options{Version: "test", Transport: Expiring{w.Incus.Transport(), at}, Clock: retry.SystemClock{}})
	claims := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"sub":"ci","exp":%d}`, at.Unix()))
	w.Configure(Values{"address": "https://incus.example.net", "oidc_token": "e30." + claims + ".c2ln"})
}

// Foresees plans a configuration with unknown values, and returns that plan. Each of finals is the same configuration with the values resolved. The test
// fails if the plan for one of them changes a value that was already known in the first plan.
func (r *TestResource) Foresees(config Values, finals ...Values) Change {
	r.T.Helper()
	first := r.Plan(config)
	r.MustNot("plan", first.Diagnostics)
	for _, one := range finals {
		final := r.Plan(one)
		r.MustNot("final plan", final.Diagnostics)
		CheckPlanned(r.T, first.Planned, final.Planned)
	}
	return first
}

// Vars returns the configuration with the given Compose variables.
func (s *Shop) Vars(variables Values) Values { return With(s.Config, "variables", variables) }

// FollowerFile is the file in which the test App type "follower" lists its upstream replicas.
const FollowerFile = "/etc/follower"

// RoutesTo returns the content of FollowerFile in an instance: the follower's mode and its upstream replicas.
func (w *World) RoutesTo(instance string) string {
	w.T.Helper()
	content, _, _ := w.Incus.File(instance, FollowerFile)
	return string(content)
}

// AppData reads the data source homelabops_app.
func (w *World) AppData(name string) (tftypes.Value, []*tfprotov6.Diagnostic) {
	w.T.Helper()
	ty := w.Schema.DataSourceSchemas[AppType].ValueType()
	if diagnostics := w.ValidateAppData(name); HasError(diagnostics) {
		return tftypes.Value{}, diagnostics
	}
	resp, err := w.Server.ReadDataSource(w.T.Context(), &tfprotov6.ReadDataSourceRequest{TypeName: AppType, Config: w.Dynamic(ty, w.Encode(ty, Values{"name": name}))})
	w.Must(err)
	if HasError(resp.Diagnostics) {
		return tftypes.Value{}, resp.Diagnostics
	}
	return w.Decode(ty, resp.State), resp.Diagnostics
}

// ValidateAppData validates the data source homelabops_app.
func (w *World) ValidateAppData(name any) []*tfprotov6.Diagnostic {
	w.T.Helper()
	ty := w.Schema.DataSourceSchemas[AppType].ValueType()
	resp, err := w.Server.ValidateDataResourceConfig(w.T.Context(), &tfprotov6.ValidateDataResourceConfigRequest{
		TypeName: AppType, Config: w.Dynamic(ty, w.Encode(ty, Values{"name": name})),
	})
	w.Must(err)
	return resp.Diagnostics
}

// Keeper returns the configuration of an App with one replica and a volume. changes add or override arguments.
func Keeper(changes ...Values) Values {
	config := Values{
		"name": "web", "type": "generic-stateless", "image": "web/1.0.0", "replicas": 1,
		"health":  Values{"exec": Values{"command": []any{"healthy"}}},
		"volumes": Values{"data": Values{"path": "/data", "size": "1GiB"}},
	}
	for _, change := range changes {
		for name, value := range change {
			config[name] = value
		}
	}
	return config
}

// Allowed sets rollout.allow_downtime.
var Allowed = Values{"rollout": Values{"allow_downtime": true}}

// Volume returns a volume of the default pool, or nil if it does not exist.
func (w *World) Volume(name string) *incus.StorageVolume {
	w.T.Helper()
	v, _, err := w.Incus.Client(w.T).GetStoragePoolVolume(w.T.Context(), incustest.DefaultPool, name)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		w.T.Fatal(err)
	}
	return v
}
