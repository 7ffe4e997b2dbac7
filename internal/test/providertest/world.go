package providertest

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

// World is a provider connected to an in-memory Incus server. Tests call the provider the way the Terraform CLI does.
type World struct {
	T     *testing.T
	Incus *incustest.Server
	Clock *FastClock
	// PlansOnce disables the second plan that Plan runs under `make check`, so that the number of requests is the same in every test suite.
	PlansOnce bool
	// OneCommand treats all refreshes and plans as part of a single CLI command, so that they share the provider's caches.
	OneCommand bool
	Server     tfprotov6.ProviderServer
	Options    provider.Options
	settings   Values // the provider's configuration
	Schema     *tfprotov6.GetProviderSchemaResponse
	Agents     *backuptest.Agents // set by NewOffsite
	Replayed   *Offsite           // set by Replay if the recording includes backup agents or monitors
	// mayUpdate is set by Replay for a release before recording.Latest. Only its data has to open, so an upgrade may update or replace its instances.
	mayUpdate bool
}

// ChangesObjects reports whether a request changes anything except locks.
func ChangesObjects(r incustest.Request) bool {
	return r.Mutating() && r.Query.Get("project") != lease.DefaultProject && (r.Path != "/1.0/projects" || r.Method != http.MethodPost)
}

// Values holds the attributes of a configuration or a state.
type Values = map[string]any

// Later is a placeholder in Values for a value that is unknown at plan time.
type Later struct{}

// FastClock is a clock whose Sleep returns immediately and advances the time.
type FastClock struct {
	mu   sync.Mutex
	Time time.Time
}

// Now implements retry.Clock.
func (c *FastClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Time
}

// Sleep implements retry.Clock.
func (c *FastClock) Sleep(ctx context.Context, d time.Duration) error {
	c.mu.Lock()
	c.Time = c.Time.Add(d)
	c.mu.Unlock()
	return context.Cause(ctx)
}

// NextCommand simulates the start of a new CLI command. It advances the clock, so that the next refresh or plan doesn't reuse cached lists.
func (w *World) NextCommand() {
	if !w.OneCommand {
		_ = w.Clock.Sleep(w.T.Context(), 2*time.Second)
	}
}

// NewWorld returns a world with a configured provider. The server has the images web/1.0.0, web/1.1.0 and web/2.0.0-bad. Instances of
// web/2.0.0-bad never become healthy.
func NewWorld(t *testing.T, options ...incustest.Option) *World {
	t.Helper()
	w := NewWorldUnconfigured(t, options...)
	w.Configure(Values{})
	return w
}

// NewWorldUnconfigured returns a World whose provider is not configured yet.
func NewWorldUnconfigured(t *testing.T, options ...incustest.Option) *World {
	t.Helper()
	return NewWorldOf(t, nil, options...)
}

// NewWorldOf returns a world with an unconfigured provider. If types is nil, the provider has the default App types.
func NewWorldOf(t *testing.T, types *renderer.Registry, options ...incustest.Option) *World {
	t.Helper()
	w := &World{T: t, Incus: incustest.New(options...), Clock: &FastClock{Time: time.Unix(1_800_000_000, 0)}}
	for _, version := range []string{"1.0.0", "1.1.0", "2.0.0-bad"} {
		w.Incus.AddImage("web/"+version, version)
	}
	w.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := w.Incus.Instance(c.Instance)
		if c.Command[0] == "healthy" && strings.Contains(i.Config["user.homelab-ops.version"], "bad") {
			return incus.ExecResult{ExitCode: 1, Stderr: []byte("500 Internal Server Error")}, nil
		}
		return incus.ExecResult{}, nil
	}
	t.Cleanup(w.Incus.Discard)
	t.Cleanup(func() {
		w.Server = nil
		w.Schema = nil
		w.Options = provider.Options{}
	})
	w.Serve(provider.Options{Version: "test", Transport: w.Incus.Transport(), Registries: w.Incus.Registry(), Clock: w.ProviderClock(), Types: types})
	return w
}

// Serve replaces the provider with a new, unconfigured one.
func (w *World) Serve(options provider.Options) {
	w.T.Helper()
	server, err := provider.NewServer(options)
	if err != nil {
		w.T.Fatal(err)
	}
	w.Server = server
	w.Options = options
	if options.Types == nil {
		w.Schema, err = defaultSchema()
	} else {
		w.Schema, err = server.GetProviderSchema(w.T.Context(), &tfprotov6.GetProviderSchemaRequest{})
	}
	w.Must(err)
	w.MustNot("get the schema", w.Schema.Diagnostics)
}

// defaultSchema returns the schema of a provider with the default App types. It is read only once, just as the CLI reuses a schema across provider
// processes.
var defaultSchema = sync.OnceValues(func() (*tfprotov6.GetProviderSchemaResponse, error) {
	server, err := provider.NewServer(provider.Options{Version: "test"})
	if err != nil {
		return nil, err
	}
	return server.GetProviderSchema(context.Background(), &tfprotov6.GetProviderSchemaRequest{})
})

// Has fails unless the server has exactly these instances.
func (w *World) Has(names ...string) {
	w.T.Helper()
	if got := w.Incus.Names(); !slices.Equal(got, names) {
		w.T.Errorf("the server has %q, want %q", got, names)
	}
}

// Configure configures the provider, which must succeed.
func (w *World) Configure(config Values) {
	w.T.Helper()
	w.MustNot("configure", w.TryConfigure(config))
}

// TryConfigure validates and configures the provider.
func (w *World) TryConfigure(config Values) []*tfprotov6.Diagnostic {
	w.T.Helper()
	w.settings = config
	ty := w.Schema.Provider.ValueType()
	value := w.Dynamic(ty, w.Encode(ty, config))
	valid, err := w.Server.ValidateProviderConfig(w.T.Context(), &tfprotov6.ValidateProviderConfigRequest{Config: value})
	w.Must(err)
	if HasError(valid.Diagnostics) {
		return valid.Diagnostics
	}
	resp, err := w.Server.ConfigureProvider(w.T.Context(), &tfprotov6.ConfigureProviderRequest{Config: value, TerraformVersion: "1.11.4"})
	w.Must(err)
	return resp.Diagnostics
}

// Must ends the test if err is not nil.
func (w *World) Must(err error) {
	w.T.Helper()
	if err != nil {
		w.T.Fatal(err)
	}
}

// MustNot ends the test if the diagnostics contain an error. doing names the operation in the failure message.
func (w *World) MustNot(doing string, diagnostics []*tfprotov6.Diagnostic) {
	w.T.Helper()
	if HasError(diagnostics) {
		w.T.Fatalf("%s:\n%s", doing, Texts(diagnostics))
	}
}

// HasError reports whether any diagnostic is an error.
func HasError(diagnostics []*tfprotov6.Diagnostic) bool {
	return slices.ContainsFunc(diagnostics, func(d *tfprotov6.Diagnostic) bool { return d.Severity == tfprotov6.DiagnosticSeverityError })
}

// Texts formats diagnostics as text, each with its severity, title, attribute and detail.
func Texts(diagnostics []*tfprotov6.Diagnostic) string {
	var all []string
	for _, d := range diagnostics {
		all = append(all, fmt.Sprintf("%s: %s [%s]: %s", d.Severity, d.Summary, d.Attribute, d.Detail))
	}
	return strings.Join(all, "\n")
}

// TestResource is one resource of any of the provider's types, with the data that Terraform would store about it.
type TestResource struct {
	*World
	Kind     string // the resource type
	State    tftypes.Value
	Private  []byte
	Identity *tfprotov6.ResourceIdentityData
	// GainsAnUpdate is set for a recorded resource that an upgrade updates, as the changelog says. It then only has to keep its data.
	GainsAnUpdate bool
}

// The Terraform resource types.
const (
	AppType     = "homelabops_app"
	MachineType = "homelabops_instance"
)

// App returns a new homelabops_app.
func (w *World) App() *TestResource {
	return &TestResource{World: w, Kind: AppType, State: tftypes.NewValue(w.AppSchema(), nil)}
}

// Machine returns a new homelabops_instance.
func (w *World) Machine() *TestResource {
	return &TestResource{World: w, Kind: MachineType, State: tftypes.NewValue(w.Schema.ResourceSchemas[MachineType].ValueType(), nil)}
}

// Ty returns the type of the resource's state.
func (r *TestResource) Ty() tftypes.Type { return r.Schema.ResourceSchemas[r.Kind].ValueType() }

// AppSchema returns the type of an App's state.
func (w *World) AppSchema() tftypes.Type { return w.Schema.ResourceSchemas[AppType].ValueType() }

// Change is a planned change.
type Change struct {
	Config, Planned tftypes.Value
	Private         []byte
	Replace         bool
	Diagnostics     []*tfprotov6.Diagnostic
}

// Empty reports whether the plan changes nothing.
func (c Change) Empty(r *TestResource) bool { return c.Planned.Equal(r.State) }

// Validate validates a configuration.
func (r *TestResource) Validate(config Values) []*tfprotov6.Diagnostic {
	r.T.Helper()
	ty := r.Ty()
	resp, err := r.Server.ValidateResourceConfig(r.T.Context(), &tfprotov6.ValidateResourceConfigRequest{TypeName: r.Kind, Config: r.Dynamic(ty, r.Encode(ty, config)),
		ClientCapabilities: &tfprotov6.ValidateResourceConfigClientCapabilities{WriteOnlyAttributesAllowed: true}})
	r.Must(err)
	return resp.Diagnostics
}

// Plan validates and plans a configuration. The Terraform CLI plans each change a second time during the apply, so in thorough test runs such as `make
// check`, Plan does so too, and fails if the results differ.
func (r *TestResource) Plan(config Values) Change {
	r.T.Helper()
	first := r.PlanOnce(config)
	applies := !HasError(first.Diagnostics) && !first.Empty(r)
	if !applies || r.PlansOnce || !sample.Thorough() {
		return first
	}

	if second := r.planValid(config); !r.Incus.Killed() && !second.Planned.Equal(first.Planned) {
		r.T.Fatalf("two plans of one configuration differ:\n%s\n%s", first.Planned, second.Planned)
	}
	return first
}

// PlanOnce validates and plans, without comparing a second plan.
func (r *TestResource) PlanOnce(config Values) Change {
	r.T.Helper()
	if diagnostics := r.Validate(config); HasError(diagnostics) {
		return Change{Diagnostics: diagnostics}
	}
	return r.planValid(config)
}

// planValid plans a configuration that has already been validated.
func (r *TestResource) planValid(config Values) Change {
	r.T.Helper()
	r.NextCommand()
	ty := r.Ty()
	c := Change{Config: r.Encode(ty, config)}
	resp, err := r.Server.PlanResourceChange(r.T.Context(), &tfprotov6.PlanResourceChangeRequest{
		TypeName: r.Kind, PriorState: r.Dynamic(ty, r.State), Config: r.Dynamic(ty, c.Config),
		ProposedNewState: r.Dynamic(ty, r.proposed(c.Config)), PriorPrivate: r.Private, PriorIdentity: r.Identity,
	})
	r.Must(err)
	c.Diagnostics = resp.Diagnostics
	if HasError(c.Diagnostics) {
		return c
	}
	c.Planned = r.Decode(ty, resp.PlannedState)
	c.Private = resp.PlannedPrivate
	c.Replace = len(resp.RequiresReplace) > 0
	return c
}

// proposed merges the configuration and the prior state like the Terraform CLI: unset computed attributes keep their prior values, and write-only
// attributes are null.
func (r *TestResource) proposed(config tftypes.Value) tftypes.Value {
	prior := Fields(r.State)
	merged := maps.Clone(Fields(config))
	for _, a := range r.Schema.ResourceSchemas[r.Kind].Block.Attributes {
		if v := merged[a.Name]; a.Computed && v.IsNull() && prior != nil {
			merged[a.Name] = prior[a.Name]
		}
		if a.WriteOnly {
			merged[a.Name] = tftypes.NewValue(a.Type, nil)
		}
	}
	return tftypes.NewValue(r.Ty(), merged)
}

// Apply plans and applies. Like the Terraform CLI, it fails if a value differs from the plan, or is unknown after the apply.
func (r *TestResource) Apply(config Values) []*tfprotov6.Diagnostic {
	r.T.Helper()
	c := r.Plan(config)
	if HasError(c.Diagnostics) {
		return c.Diagnostics
	}
	if c.Replace {
		r.T.Fatalf("the plan forces a new resource")
	}
	return r.CarryOut(c)
}

// CarryOut applies a planned change and stores the new state.
func (r *TestResource) CarryOut(c Change) []*tfprotov6.Diagnostic {
	r.T.Helper()
	return r.CarryOutIn(r.T.Context(), c)
}

// CarryOutIn is like CarryOut, but with the given context.
func (r *TestResource) CarryOutIn(ctx context.Context, c Change) []*tfprotov6.Diagnostic {
	r.T.Helper()
	ty := r.Ty()
	resp, err := r.Server.ApplyResourceChange(ctx, &tfprotov6.ApplyResourceChangeRequest{
		TypeName: r.Kind, PriorState: r.Dynamic(ty, r.State), PlannedState: r.Dynamic(ty, c.Planned), Config: r.Dynamic(ty, c.Config), PlannedPrivate: c.Private,
		PlannedIdentity: r.Identity,
	})
	r.Must(err)
	after := r.Decode(ty, resp.NewState)
	if !after.IsFullyKnown() {
		r.T.Fatalf("values are unknown after apply: %s", after)
	}
	if !HasError(resp.Diagnostics) {
		CheckPlanned(r.T, c.Planned, after)
	}
	r.State, r.Private = after, resp.Private
	if resp.NewIdentity != nil {
		r.Identity = resp.NewIdentity
	}
	return resp.Diagnostics
}

// CheckPlanned fails if a value differs from the plan after the apply.
func CheckPlanned(t *testing.T, planned, after tftypes.Value) {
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

// MustApply plans and applies, which must succeed.
func (r *TestResource) MustApply(config Values) {
	r.T.Helper()
	r.MustNot("apply", r.Apply(config))
}

// MustBeSettled refreshes and fails unless the next plan is empty.
func (r *TestResource) MustBeSettled(config Values) {
	r.T.Helper()
	r.MustNot("refresh", r.Refresh())
	c := r.Plan(config)
	r.MustNot("plan", c.Diagnostics)
	if !c.Empty(r) {
		differences, _ := r.State.Diff(c.Planned)
		r.T.Errorf("the next plan is not empty: %v", differences)
	}
}

// Refresh reads the resource into its state.
func (r *TestResource) Refresh() []*tfprotov6.Diagnostic {
	r.T.Helper()
	r.NextCommand()
	ty := r.Ty()
	resp, err := r.Server.ReadResource(r.T.Context(), &tfprotov6.ReadResourceRequest{TypeName: r.Kind, CurrentState: r.Dynamic(ty, r.State), Private: r.Private, CurrentIdentity: r.Identity})
	r.Must(err)
	r.State, r.Private = r.Decode(ty, resp.NewState), resp.Private
	if resp.NewIdentity != nil {
		r.Identity = resp.NewIdentity
	}
	return resp.Diagnostics
}

// Destroy plans and applies a destroy.
func (r *TestResource) Destroy() []*tfprotov6.Diagnostic {
	r.T.Helper()
	c := r.PlanDestroy()
	if HasError(c.Diagnostics) {
		return c.Diagnostics
	}
	return r.CarryOut(c)
}

// PlanDestroy plans `terraform destroy`. Like a new CLI command, it uses a new provider, because the World's provider remembers that it has planned to
// keep the resource.
func (r *TestResource) PlanDestroy() Change {
	r.T.Helper()
	isolated := *r
	isolated.World = new(*r.World)
	isolated.Serve(r.Options)
	isolated.Configure(r.settings)
	return isolated.PlanRemoval()
}

// PlanRemoval plans the destruction of a resource that has been removed from the configuration, using the World's provider.
func (r *TestResource) PlanRemoval() Change {
	r.T.Helper()
	null := tftypes.NewValue(r.Ty(), nil)
	ty := r.Ty()
	resp, err := r.Server.PlanResourceChange(r.T.Context(), &tfprotov6.PlanResourceChangeRequest{
		TypeName: r.Kind, PriorState: r.Dynamic(ty, r.State), Config: r.Dynamic(ty, null), ProposedNewState: r.Dynamic(ty, null), PriorPrivate: r.Private, PriorIdentity: r.Identity,
	})
	r.Must(err)
	return Change{Config: null, Planned: null, Private: resp.PlannedPrivate, Diagnostics: resp.Diagnostics}
}

// PlanSuccessor runs the second of the two plans that Terraform makes for a replacement, which creates the new resource. private is the private data
// from the first plan, or nil for a tainted resource.
func (r *TestResource) PlanSuccessor(config Values, private []byte) Change {
	r.T.Helper()
	successor := TestResource{World: r.World, Kind: r.Kind, State: tftypes.NewValue(r.Ty(), nil), Private: private}
	return successor.PlanOnce(config)
}

// DestroyFor runs the destroy step of a replacement. successor is the result of PlanSuccessor.
func (r *TestResource) DestroyFor(successor Change) []*tfprotov6.Diagnostic {
	r.T.Helper()
	null := tftypes.NewValue(r.Ty(), nil)
	diagnostics := r.CarryOut(Change{Config: null, Planned: null, Private: successor.Private})
	if r.State.IsNull() {
		r.Private = nil
		r.Identity = nil
	}
	return diagnostics
}

// Replace simulates `terraform apply -replace`. The functions in between are called after the destroy and before the creation.
func (r *TestResource) Replace(config Values, between ...func()) []*tfprotov6.Diagnostic {
	r.T.Helper()
	r.Configure(r.settings)
	defer r.Configure(r.settings)
	update := r.PlanOnce(config)
	if HasError(update.Diagnostics) {
		return update.Diagnostics
	}
	creation := r.PlanSuccessor(config, update.Private)
	if HasError(creation.Diagnostics) {
		return creation.Diagnostics
	}

	r.Configure(r.settings) // the CLI starts a new provider process for the apply
	all := append(update.Diagnostics, r.DestroyFor(creation)...)
	if HasError(all) {
		return all
	}
	for _, do := range between {
		do()
		r.Configure(r.settings)
	}
	return append(all, r.Apply(config)...)
}

// ImportBy imports a resource by its ID or its identity.
func (r *TestResource) ImportBy(id string, identity *tfprotov6.ResourceIdentityData) []*tfprotov6.Diagnostic {
	r.T.Helper()
	resp, err := r.Server.ImportResourceState(r.T.Context(), &tfprotov6.ImportResourceStateRequest{TypeName: r.Kind, ID: id, Identity: identity})
	r.Must(err)
	if HasError(resp.Diagnostics) {
		return resp.Diagnostics
	}
	one := resp.ImportedResources[0]
	r.State = r.Decode(r.Ty(), one.State)
	r.Private = one.Private
	r.Identity = one.Identity
	return r.Refresh()
}

// Expect checks the value at a path in the state. See At for the format of path and want.
func (r *TestResource) Expect(path, want string) {
	r.T.Helper()
	if got := At(r.State, path); got != want {
		r.T.Errorf("state has %s = %s, want %s", path, got, want)
	}
}

// Expect checks the value at a path in the planned state. See At for the format of path and want.
func (c Change) Expect(t *testing.T, path, want string) {
	t.Helper()
	if got := At(c.Planned, path); got != want {
		t.Errorf("the plan has %s = %s, want %s", path, got, want)
	}
}

// BadVersion is the error text of the failing health check of a version with "bad" in its name.
const BadVersion = "exit code 1"

// Says fails unless there is an error with the title summary whose detail contains all parts. For a rollback, parts must not be empty, so that the test
// cannot pass on a rollback with an unexpected cause.
func Says(t *testing.T, diagnostics []*tfprotov6.Diagnostic, summary string, parts ...string) {
	t.Helper()
	if summary == "Rolled back" && len(parts) == 0 {
		t.Errorf("the test has to name the cause of this rollback:\n%s", Texts(diagnostics))
	}
	for _, d := range diagnostics {
		isMissing := func(part string) bool { return !strings.Contains(d.Detail, part) }
		if d.Severity == tfprotov6.DiagnosticSeverityError && d.Summary == summary && !slices.ContainsFunc(parts, isMissing) {
			return
		}
	}
	t.Errorf("no error %q with %q, but:\n%s", summary, parts, Texts(diagnostics))
}
