package provider_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// world is a provider with an in-memory Incus server. The tests call the provider like the Terraform CLI does.
type world struct {
	t     *testing.T
	incus *incustest.Server
	clock *fastClock
	// plansOnce leaves out the second plan of `make check`, so that requests count the same in each suite.
	plansOnce bool
	// oneCommand makes all refreshes and plans part of the same CLI command.
	oneCommand bool
	server     tfprotov6.ProviderServer
	options    provider.Options
	settings   values // of the provider
	schema     *tfprotov6.GetProviderSchemaResponse
	agents     *backuptest.Agents // see newOffsite
	replayed   *offsite           // has the agents and the repository of a recording
}

// changesObjects reports whether a request changes anything except locks.
func changesObjects(r incustest.Request) bool {
	return r.Mutating() && r.Query.Get("project") != lease.DefaultProject && (r.Path != "/1.0/projects" || r.Method != http.MethodPost)
}

// values has the attributes of a configuration or a state.
type values = map[string]any

// later is an unknown value.
type later struct{}

// fastClock is a clock whose Sleep returns immediately and advances the time.
type fastClock struct {
	mu  sync.Mutex
	now time.Time
}

func (c *fastClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *fastClock) Sleep(ctx context.Context, d time.Duration) error {
	c.mu.Lock()
	c.now = c.now.Add(d)
	c.mu.Unlock()
	return context.Cause(ctx)
}

// nextCommand advances the clock, so that the next refresh or plan doesn't reuse cached lists.
func (w *world) nextCommand() {
	if !w.oneCommand {
		_ = w.clock.Sleep(w.t.Context(), 2*time.Second)
	}
}

// newWorld returns a world with a configured provider. The server has the images web/1.0.0, web/1.1.0 and web/2.0.0-bad. Instances of
// web/2.0.0-bad never become healthy.
func newWorld(t *testing.T, options ...incustest.Option) *world {
	t.Helper()
	w := newWorldUnconfigured(t, options...)
	w.configure(values{})
	return w
}

func newWorldUnconfigured(t *testing.T, options ...incustest.Option) *world {
	t.Helper()
	return newWorldOf(t, nil, options...)
}

// newWorldOf returns a world with an unconfigured provider. If types is nil, the provider has the default App types.
func newWorldOf(t *testing.T, types *renderer.Registry, options ...incustest.Option) *world {
	t.Helper()
	w := &world{t: t, incus: incustest.New(options...), clock: &fastClock{now: time.Unix(1_800_000_000, 0)}}
	for _, version := range []string{"1.0.0", "1.1.0", "2.0.0-bad"} {
		w.incus.AddImage("web/"+version, version)
	}
	w.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := w.incus.Instance(c.Instance)
		if c.Command[0] == "healthy" && strings.Contains(i.Config["user.homelab-ops.version"], "bad") {
			return incus.ExecResult{ExitCode: 1, Stderr: []byte("500 Internal Server Error")}, nil
		}
		return incus.ExecResult{}, nil
	}
	t.Cleanup(w.incus.Discard)
	t.Cleanup(func() {
		w.server = nil
		w.schema = nil
		w.options = provider.Options{}
	})
	w.serve(provider.Options{Version: "test", Transport: w.incus.Transport(), Registries: w.incus.Registry(), Clock: w.providerClock(), Types: types})
	return w
}

func (w *world) serve(options provider.Options) {
	w.t.Helper()
	server, err := provider.NewServer(options)
	if err != nil {
		w.t.Fatal(err)
	}
	w.server = server
	w.options = options
	if options.Types == nil {
		w.schema, err = usualSchema()
	} else {
		w.schema, err = server.GetProviderSchema(w.t.Context(), &tfprotov6.GetProviderSchemaRequest{})
	}
	w.must(err)
	w.mustNot("get the schema", w.schema.Diagnostics)
}

// usualSchema is read once. The CLI also keeps it for further processes of a provider.
var usualSchema = sync.OnceValues(func() (*tfprotov6.GetProviderSchemaResponse, error) {
	server, err := provider.NewServer(provider.Options{Version: "test"})
	if err != nil {
		return nil, err
	}
	return server.GetProviderSchema(context.Background(), &tfprotov6.GetProviderSchemaRequest{})
})

// served creates the App web in a new world. It returns the world and the resource of the App.
func served(t *testing.T) (*world, *testResource) {
	t.Helper()
	w := newWorld(t)
	r := w.app()
	r.mustApply(web())
	return w, r
}

// has fails unless the server has exactly these instances.
func (w *world) has(names ...string) {
	w.t.Helper()
	if got := w.incus.Names(); !slices.Equal(got, names) {
		w.t.Errorf("the server has %q, want %q", got, names)
	}
}

func (w *world) configure(config values) {
	w.t.Helper()
	w.mustNot("configure", w.tryConfigure(config))
}

func (w *world) tryConfigure(config values) []*tfprotov6.Diagnostic {
	w.t.Helper()
	w.settings = config
	ty := w.schema.Provider.ValueType()
	value := w.dynamic(ty, w.encode(ty, config))
	valid, err := w.server.ValidateProviderConfig(w.t.Context(), &tfprotov6.ValidateProviderConfigRequest{Config: value})
	w.must(err)
	if hasError(valid.Diagnostics) {
		return valid.Diagnostics
	}
	resp, err := w.server.ConfigureProvider(w.t.Context(), &tfprotov6.ConfigureProviderRequest{Config: value, TerraformVersion: "1.11.4"})
	w.must(err)
	return resp.Diagnostics
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) mustNot(doing string, diagnostics []*tfprotov6.Diagnostic) {
	w.t.Helper()
	if hasError(diagnostics) {
		w.t.Fatalf("%s:\n%s", doing, texts(diagnostics))
	}
}

func hasError(diagnostics []*tfprotov6.Diagnostic) bool {
	return slices.ContainsFunc(diagnostics, func(d *tfprotov6.Diagnostic) bool { return d.Severity == tfprotov6.DiagnosticSeverityError })
}

// texts returns the severity, title, attribute and text of all diagnostics.
func texts(diagnostics []*tfprotov6.Diagnostic) string {
	var all []string
	for _, d := range diagnostics {
		all = append(all, fmt.Sprintf("%s: %s [%s]: %s", d.Severity, d.Summary, d.Attribute, d.Detail))
	}
	return strings.Join(all, "\n")
}

// testResource is a homelabops_app or homelabops_instance with its state.
type testResource struct {
	*world
	kind     string
	state    tftypes.Value
	private  []byte
	identity *tfprotov6.ResourceIdentityData
}

const (
	appType     = "homelabops_app"
	machineType = "homelabops_instance"
)

func (w *world) app() *testResource {
	return &testResource{world: w, kind: appType, state: tftypes.NewValue(w.appSchema(), nil)}
}

// machine returns a homelabops_instance.
func (w *world) machine() *testResource {
	return &testResource{world: w, kind: machineType, state: tftypes.NewValue(w.schema.ResourceSchemas[machineType].ValueType(), nil)}
}

func (r *testResource) ty() tftypes.Type { return r.schema.ResourceSchemas[r.kind].ValueType() }

func (w *world) appSchema() tftypes.Type { return w.schema.ResourceSchemas[appType].ValueType() }

// change is a planned change.
type change struct {
	config, planned tftypes.Value
	private         []byte
	replace         bool
	diagnostics     []*tfprotov6.Diagnostic
}

func (c change) empty(r *testResource) bool { return c.planned.Equal(r.state) }

func (r *testResource) validate(config values) []*tfprotov6.Diagnostic {
	r.t.Helper()
	ty := r.ty()
	resp, err := r.server.ValidateResourceConfig(r.t.Context(), &tfprotov6.ValidateResourceConfigRequest{TypeName: r.kind, Config: r.dynamic(ty, r.encode(ty, config)),
		ClientCapabilities: &tfprotov6.ValidateResourceConfigClientCapabilities{WriteOnlyAttributesAllowed: true}})
	r.must(err)
	return resp.Diagnostics
}

// plan plans a change twice, like the Terraform CLI, and fails if the results differ. Only `make check` takes the time for the second plan.
func (r *testResource) plan(config values) change {
	r.t.Helper()
	first := r.planOnce(config)
	applies := !hasError(first.diagnostics) && !first.empty(r)
	if !applies || r.plansOnce || !sample.Thorough() {
		return first
	}

	if second := r.planValid(config); !r.incus.Killed() && !second.planned.Equal(first.planned) {
		r.t.Fatalf("two plans of one configuration differ:\n%s\n%s", first.planned, second.planned)
	}
	return first
}

func (r *testResource) planOnce(config values) change {
	r.t.Helper()
	if diagnostics := r.validate(config); hasError(diagnostics) {
		return change{diagnostics: diagnostics}
	}
	return r.planValid(config)
}

func (r *testResource) planValid(config values) change {
	r.t.Helper()
	r.nextCommand()
	ty := r.ty()
	c := change{config: r.encode(ty, config)}
	resp, err := r.server.PlanResourceChange(r.t.Context(), &tfprotov6.PlanResourceChangeRequest{
		TypeName: r.kind, PriorState: r.dynamic(ty, r.state), Config: r.dynamic(ty, c.config),
		ProposedNewState: r.dynamic(ty, r.proposed(c.config)), PriorPrivate: r.private, PriorIdentity: r.identity,
	})
	r.must(err)
	c.diagnostics = resp.Diagnostics
	if hasError(c.diagnostics) {
		return c
	}
	c.planned, c.private, c.replace = r.decode(ty, resp.PlannedState), resp.PlannedPrivate, len(resp.RequiresReplace) > 0
	return c
}

// proposed merges configuration and prior state like a CLI: computed attributes keep their values.
func (r *testResource) proposed(config tftypes.Value) tftypes.Value {
	prior := fields(r.state)
	merged := maps.Clone(fields(config))
	for _, a := range r.schema.ResourceSchemas[r.kind].Block.Attributes {
		if v := merged[a.Name]; a.Computed && v.IsNull() && prior != nil {
			merged[a.Name] = prior[a.Name]
		}
		if a.WriteOnly {
			merged[a.Name] = tftypes.NewValue(a.Type, nil)
		}
	}
	return tftypes.NewValue(r.ty(), merged)
}

// apply plans and applies. Like the Terraform CLI, it fails if a value differs from the plan, or is unknown after the apply.
func (r *testResource) apply(config values) []*tfprotov6.Diagnostic {
	r.t.Helper()
	c := r.plan(config)
	if hasError(c.diagnostics) {
		return c.diagnostics
	}
	if c.replace {
		r.t.Fatalf("the plan forces a new resource")
	}
	return r.carryOut(c)
}

func (r *testResource) carryOut(c change) []*tfprotov6.Diagnostic {
	r.t.Helper()
	return r.carryOutIn(r.t.Context(), c)
}

func (r *testResource) carryOutIn(ctx context.Context, c change) []*tfprotov6.Diagnostic {
	r.t.Helper()
	ty := r.ty()
	resp, err := r.server.ApplyResourceChange(ctx, &tfprotov6.ApplyResourceChangeRequest{
		TypeName: r.kind, PriorState: r.dynamic(ty, r.state), PlannedState: r.dynamic(ty, c.planned), Config: r.dynamic(ty, c.config), PlannedPrivate: c.private,
		PlannedIdentity: r.identity,
	})
	r.must(err)
	after := r.decode(ty, resp.NewState)
	if !after.IsFullyKnown() {
		r.t.Fatalf("values are unknown after apply: %s", after)
	}
	if !hasError(resp.Diagnostics) {
		checkPlanned(r.t, c.planned, after)
	}
	r.state, r.private = after, resp.Private
	if resp.NewIdentity != nil {
		r.identity = resp.NewIdentity
	}
	return resp.Diagnostics
}

// checkPlanned fails if a value differs from the plan after the apply.
func checkPlanned(t *testing.T, planned, after tftypes.Value) {
	t.Helper()
	differences, err := planned.Diff(after)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range differences {
		if d.Value1 != nil && d.Value1.IsKnown() && (d.Value1.IsFullyKnown() || d.Value1.IsNull()) {
			t.Errorf("planned %s = %s, but it became %s", d.Path, d.Value1, d.Value2)
		}
	}
}

func (r *testResource) mustApply(config values) {
	r.t.Helper()
	r.mustNot("apply", r.apply(config))
}

// mustBeSettled refreshes and fails unless the next plan is empty.
func (r *testResource) mustBeSettled(config values) {
	r.t.Helper()
	r.mustNot("refresh", r.refresh())
	c := r.plan(config)
	r.mustNot("plan", c.diagnostics)
	if !c.empty(r) {
		differences, _ := r.state.Diff(c.planned)
		r.t.Errorf("the next plan is not empty: %v", differences)
	}
}

func (r *testResource) refresh() []*tfprotov6.Diagnostic {
	r.t.Helper()
	r.nextCommand()
	ty := r.ty()
	resp, err := r.server.ReadResource(r.t.Context(), &tfprotov6.ReadResourceRequest{TypeName: r.kind, CurrentState: r.dynamic(ty, r.state), Private: r.private, CurrentIdentity: r.identity})
	r.must(err)
	r.state, r.private = r.decode(ty, resp.NewState), resp.Private
	if resp.NewIdentity != nil {
		r.identity = resp.NewIdentity
	}
	return resp.Diagnostics
}

func (r *testResource) destroy() []*tfprotov6.Diagnostic {
	r.t.Helper()
	c := r.planDestroy()
	if hasError(c.diagnostics) {
		return c.diagnostics
	}
	return r.carryOut(c)
}

// planDestroy has a provider of its own, as each command of the CLI has. That of the world has planned to keep the resource.
func (r *testResource) planDestroy() change {
	r.t.Helper()
	alone := *r
	alone.world = new(*r.world)
	alone.serve(r.options)
	alone.configure(r.settings)
	return alone.planRemoval()
}

// planRemoval plans the destroy of a resource that the configuration no longer has.
func (r *testResource) planRemoval() change {
	r.t.Helper()
	null := tftypes.NewValue(r.ty(), nil)
	ty := r.ty()
	resp, err := r.server.PlanResourceChange(r.t.Context(), &tfprotov6.PlanResourceChangeRequest{
		TypeName: r.kind, PriorState: r.dynamic(ty, r.state), Config: r.dynamic(ty, null), ProposedNewState: r.dynamic(ty, null), PriorPrivate: r.private, PriorIdentity: r.identity,
	})
	r.must(err)
	return change{config: null, planned: null, private: resp.PlannedPrivate, diagnostics: resp.Diagnostics}
}

// planSuccessor is the second plan of a replacement. private is that of the first one; nil for a tainted resource.
func (r *testResource) planSuccessor(config values, private []byte) change {
	r.t.Helper()
	successor := testResource{world: r.world, kind: r.kind, state: tftypes.NewValue(r.ty(), nil), private: private}
	return successor.planOnce(config)
}

// destroyFor is the destroy of a replacement.
func (r *testResource) destroyFor(successor change) []*tfprotov6.Diagnostic {
	r.t.Helper()
	null := tftypes.NewValue(r.ty(), nil)
	diagnostics := r.carryOut(change{config: null, planned: null, private: successor.private})
	if r.state.IsNull() {
		r.private = nil
		r.identity = nil
	}
	return diagnostics
}

// replace does what `terraform apply -replace` does. It calls each of between after the destroy.
func (r *testResource) replace(config values, between ...func()) []*tfprotov6.Diagnostic {
	r.t.Helper()
	r.configure(r.settings)
	defer r.configure(r.settings)
	update := r.planOnce(config)
	if hasError(update.diagnostics) {
		return update.diagnostics
	}
	creation := r.planSuccessor(config, update.private)
	if hasError(creation.diagnostics) {
		return creation.diagnostics
	}

	r.configure(r.settings) // the apply is another run of the provider
	all := append(update.diagnostics, r.destroyFor(creation)...)
	if hasError(all) {
		return all
	}
	for _, do := range between {
		do()
		r.configure(r.settings)
	}
	return append(all, r.apply(config)...)
}

func (r *testResource) importBy(id string, identity *tfprotov6.ResourceIdentityData) []*tfprotov6.Diagnostic {
	r.t.Helper()
	resp, err := r.server.ImportResourceState(r.t.Context(), &tfprotov6.ImportResourceStateRequest{TypeName: r.kind, ID: id, Identity: identity})
	r.must(err)
	if hasError(resp.Diagnostics) {
		return resp.Diagnostics
	}
	one := resp.ImportedResources[0]
	r.state, r.private, r.identity = r.decode(r.ty(), one.State), one.Private, one.Identity
	return r.refresh()
}

func (r *testResource) expect(path, want string) {
	r.t.Helper()
	if got := at(r.state, path); got != want {
		r.t.Errorf("state has %s = %s, want %s", path, got, want)
	}
}

func (c change) expect(t *testing.T, path, want string) {
	t.Helper()
	if got := at(c.planned, path); got != want {
		t.Errorf("the plan has %s = %s, want %s", path, got, want)
	}
}

// badVersion is why a version with "bad" in its name fails.
const badVersion = "exit code 1"

// says fails unless an error has this title and contains all parts.
func says(t *testing.T, diagnostics []*tfprotov6.Diagnostic, summary string, parts ...string) {
	t.Helper()
	if summary == "Rolled back" && len(parts) == 0 {
		t.Errorf("the test has to name the cause of this rollback:\n%s", texts(diagnostics))
	}
	for _, d := range diagnostics {
		text := d.Detail
		if d.Severity == tfprotov6.DiagnosticSeverityError && d.Summary == summary && !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) }) {
			return
		}
	}
	t.Errorf("no error %q with %q, but:\n%s", summary, parts, texts(diagnostics))
}
