package rollouttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Sim is an engine with an in-memory Incus server. The function Health decides whether instances are healthy. Sim reports a
// violation if an instance stops while an endpoint or a proxy uses it.
type Sim struct {
	*rollout.Engine
	T       *testing.T
	Server  *incustest.Server
	Desired plan.Request
	Ctx     context.Context // context of the runs; defaults to the test's context
	// Health returns the result of a health check. age is the time since the instance started.
	Health func(instance, version string, age time.Duration) error

	Mu         sync.Mutex // guards Started, Violations and Loaded
	Started    map[string]time.Time
	Violations []string          // broken invariants
	Data       string            // expected content of the App's volume; empty if the App has no volume
	Loaded     map[string]string // configuration that each proxy has loaded, by instance
	reloading  map[string]bool   // instances that are being reloaded
	// Rejects returns an error if a proxy doesn't accept a configuration. LoadedHealth, if set, replaces Health for proxies and receives the
	// configuration that the proxy has loaded.
	Rejects, LoadedHealth func(instance, content string) error

	// MayStop reports whether an instance may stop although the endpoint still points to it. If it is nil, no instance may.
	MayStop func(i incus.Instance) bool

	Quorum   *Quorum
	Database *Database

	AlsoKept []any // pointers to further variables that Checkpoint copies
}

// Listen is the address of the endpoint.
const Listen = "10.99.1.1"

// BadVersion is in the error of a version that answers its health checks with 500, as 2.0.0 does.
const BadVersion = ": 500"

// New returns a simulator for the stateless App web, which is not created yet.
func New(t *testing.T, replicas int, options ...incustest.Option) *Sim {
	t.Helper()
	s := &Sim{T: t, Server: incustest.New(options...), Started: map[string]time.Time{}, Loaded: map[string]string{}, reloading: map[string]bool{}}
	for _, v := range []string{"1.0.0", "1.1.0", "1.2.0", "2.0.0"} {
		s.Server.AddImage("web/"+v, v)
	}
	s.Health = func(_, version string, _ time.Duration) error {
		if version == "2.0.0" {
			return errors.New("500 Internal Server Error")
		}
		return nil
	}
	s.Server.OnStart = func(i incus.Instance) error {
		s.starts(i)
		s.Database.onStart(i)
		s.Mu.Lock()
		defer s.Mu.Unlock()
		s.Started[i.Name] = time.Now()
		node, pool := DataPlace(i)
		if s.Data == "" || pool == "" {
			return nil
		}
		if content, there := s.Server.VolumeContentOn(node, pool, s.Volume()); content == "" {
			s.Violations = append(s.Violations, fmt.Sprintf("%s was started with an empty volume (volume exists: %t)", i.Name, there))
		}
		if i.Config[app.KeyVersion] == "2.0.0" {
			return s.Server.SetVolumeContentOn(node, pool, s.Volume(), "spoiled by 2.0.0")
		}
		return nil
	}
	s.Quorum = &Quorum{s: s, Voters: map[string]bool{}}
	s.Database = &Database{sim: s, writers: map[int]string{}}
	s.Server.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		s.Quorum.stops(i)
		s.Database.onStop(i)
		forward, ok := s.Server.ForwardInForce(incustest.DefaultNetwork, Listen)
		if ok && len(forward.Ports) > 0 && forward.Ports[0].TargetAddress == s.Server.Address(i.Name) && (s.MayStop == nil || !s.MayStop(i)) {
			s.Violated("%s was stopped while the endpoint pointed to it", i.Name)
		}
		s.stops(i)
		return nil
	}
	types, err := renderer.NewRegistry(FakeType{}, reloadableType{}, s.Quorum, s.Database, ProxyType{s})
	must(t, err)
	s.Engine = &rollout.Engine{Incus: s.Server.Client(t), Types: types, Look: s, Clock: MortalClock{retry.SystemClock{}, s.Server}, Locks: &rollout.Locks{}}
	s.Desired = plan.Request{DesiredState: plan.DesiredState{
		App: renderer.App{AppSpec: renderer.AppSpec{
			Name: "web", Type: "fake", Image: "web/1.0.0", Version: "1.0.0", Replicas: replicas, Profiles: []string{"default"},
		}},
		Replicas: app.Replicas{Count: replicas},
		Endpoint: &app.Endpoint{ListenAddress: Listen, Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: 8080}}},
		Rollout: plan.Policy{
			MinHealthyTime: 4 * time.Second, HealthyDeadline: 20 * time.Second, DrainTimeout: 10 * time.Second,
			SettleTime: 2 * time.Second, HasSettleTime: true,
		},
		Health: plan.HealthChecks{Interval: 2 * time.Second, Timeout: 5 * time.Second},
	}}
	return s
}

// Unhealthy makes all health checks of one instance fail. Its name must include the generation, as in "web-1-g1", even if the instance
// has a stable name.
func (s *Sim) Unhealthy(instance string) {
	s.Health = func(name, _ string, _ time.Duration) error {
		if i, _ := s.Server.Instance(name); withGeneration(i) == instance {
			return errors.New("connection refused")
		}
		return nil
	}
}

// withGeneration returns an instance's name with its generation, such as "web-g1". The old and the new instance can both be named "web", at
// different times.
func withGeneration(i incus.Instance) string {
	suffix := "-g" + i.Config[app.KeyGeneration]
	return strings.TrimSuffix(i.Name, suffix) + suffix
}

// Violated records a broken invariant.
func (s *Sim) Violated(format string, args ...any) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Violations = append(s.Violations, fmt.Sprintf(format, args...))
}

// To returns the desired state with another version of the image.
func (s *Sim) To(version string) plan.Request {
	w := s.Desired
	w.App.Image, w.App.Version = "web/"+version, version
	return w
}

// Create creates the App.
func (s *Sim) Create() (rollout.Result, error) {
	return s.Apply(s.Context(), ToCreate(s.Desired))
}

// Upgrade updates the App to a version.
func (s *Sim) Upgrade(version string) (rollout.Result, error) {
	return s.Apply(s.Context(), ToUpdate(s.To(version)))
}

// DestroyApp destroys the App.
func (s *Sim) DestroyApp() (rollout.Result, error) {
	return s.Destroy(s.Context(), "web", inventory.App{})
}

// Context returns the context of the runs.
func (s *Sim) Context() context.Context {
	if s.Ctx != nil {
		return s.Ctx
	}
	return s.T.Context()
}

// ToCreate returns the request for an App that is not in Terraform's state.
func ToCreate(w plan.Request) plan.Request { return ToUpdateFrom("", w) }

// ToUpdate returns the request for an App that has version 1.0.0 in Terraform's state.
func ToUpdate(w plan.Request) plan.Request { return ToUpdateFrom("1.0.0", w) }

// ToUpdateFrom returns the request for an App that has the given version in Terraform's state. Without a version, the App is new.
func ToUpdateFrom(version string, w plan.Request) plan.Request {
	w.Prior.New, w.Prior.Version = version == "", version
	return w
}

// ToApply returns the request for a new App if fresh is set, and otherwise for an update.
func ToApply(w plan.Request, fresh bool) plan.Request {
	if fresh {
		return ToCreate(w)
	}
	return ToUpdate(w)
}

// Problems returns the problems that a plan would show.
func (s *Sim) Problems(want plan.Request, seen inventory.App) ([]inventory.Problem, error) {
	kind, err := s.Types.Get(want.App.Type)
	must(s.T, err)
	p, err := plan.Of(kind, want, seen)
	must(s.T, err)
	return s.Preflight(s.Context(), rollout.Planned{Want: want, Seen: seen, Plan: p})
}

// Exclusive gives the App a volume and a static address, so that only one instance can run at a time.
func (s *Sim) Exclusive() {
	s.Desired.Replicas.Count = 1
	s.Desired.Endpoint = nil
	s.Desired.Rollout.AllowDowntime = true
	s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	s.Desired.App.Devices = map[string]map[string]string{
		"eth0": {"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0", "ipv4.address": "10.99.0.77"},
	}
}

// Machine turns the App into a homelabops_instance, which has a fixed name. An update may delete its root disk.
func (s *Sim) Machine() {
	s.Desired.Replicas.Count = 1
	s.Desired.Endpoint = nil
	s.Desired.FixedName = true
	s.Desired.Rollout.Accepted.Discard = []string{"/"}
}

// ExclusiveMachine combines Exclusive and Machine.
func (s *Sim) ExclusiveMachine() {
	s.Exclusive()
	s.Machine()
}

// Volume returns the name of the App's volume on the server.
func (s *Sim) Volume() string {
	if volumes := s.Desired.App.Volumes; len(volumes) > 0 && volumes[0].Existing != "" {
		return volumes[0].Existing
	}
	if s.Desired.FixedName {
		return "web-data"
	}
	return "web-0-data"
}

// DataPlace returns the node and the pool of an instance's volume.
func DataPlace(i incus.Instance) (node, pool string) {
	if i.Location != "none" {
		node = i.Location
	}
	return node, i.Devices["data"]["pool"]
}

// DataNow returns the node and the pool of the volume that the running instance uses.
func (s *Sim) DataNow() (node, pool string) {
	s.T.Helper()
	for _, i := range s.Server.Instances() {
		if i.Running() && i.Devices["data"] != nil {
			return DataPlace(i)
		}
	}
	s.T.Errorf("no instance with a volume is running: %s", s.Has())
	return "", ""
}

// Fill writes content to the App's volume. It does nothing if the App has none.
func (s *Sim) Fill(content string) {
	s.T.Helper()
	if len(s.Desired.App.Volumes) == 0 {
		return
	}
	s.Data = content
	replica, pool := s.DataNow()
	must(s.T, s.Server.SetVolumeContentOn(replica, pool, s.Volume(), content))
}

// CheckData checks the content of the App's volume, and that no snapshot and no second volume remains.
func (s *Sim) CheckData(what string) {
	s.T.Helper()
	if s.Data == "" {
		return
	}
	replica, pool := s.DataNow()
	if got, _ := s.Server.VolumeContentOn(replica, pool, s.Volume()); got != s.Data {
		s.T.Errorf("%s: the volume contains %q, want %q", what, got, s.Data)
	}
	if all := s.Volumes(); len(all) != 1 {
		s.T.Errorf("%s: %d volumes exist, want 1: %+v", what, len(all), all)
	}
	snapshots, err := WithoutInterrupted(s.Incus.UseTarget(replica).GetStoragePoolVolumeSnapshots(s.T.Context(), pool, s.Volume()))
	if err != nil || len(snapshots) > 0 {
		s.T.Errorf("%s: snapshots %v remain (error: %v)", what, snapshots, err)
	}
}

// CheckVolumes checks that no volume is unused, except for the data that a major upgrade keeps.
func (s *Sim) CheckVolumes(what string) {
	s.T.Helper()
	mounted := map[string]bool{}
	for _, name := range s.Names() {
		i, _ := s.Server.Instance(name)
		for _, device := range i.Devices {
			mounted[device["source"]] = true
		}
	}
	for _, v := range s.Volumes() {
		if !mounted[v.Name] && !s.Database.IsOldData(v) {
			s.T.Errorf("%s: no instance uses volume %s", what, v.Name)
		}
	}
}

// Must returns the result of a run, and ends the test if the run failed.
func (s *Sim) Must(result rollout.Result, err error) rollout.Result {
	s.T.Helper()
	must(s.T, err)
	return result
}

// Fails returns the error of a run, and ends the test if the run succeeded.
func (s *Sim) Fails(_ rollout.Result, err error) Failure {
	s.T.Helper()
	if err == nil {
		s.T.Fatal("the run succeeded")
	}
	return Failure{s.T, err}
}

// Failure is the error of a run that had to fail.
type Failure struct {
	t   *testing.T
	Err error
}

// As checks that the error wraps kind and that its text contains all parts.
func (f Failure) As(kind error, parts ...string) {
	f.t.Helper()
	if errors.Is(kind, rollout.ErrRolledBack) && len(parts) == 0 {
		f.t.Errorf("the test has to name the cause of this rollback: %v", f.Err)
	}
	if !errors.Is(f.Err, kind) {
		f.t.Errorf("want %q, got: %v", kind, f.Err)
	}
	for _, part := range parts {
		f.Because(part)
	}
}

// Because checks that the text of the error contains a cause.
func (f Failure) Because(cause string) {
	f.t.Helper()
	if !strings.Contains(f.Err.Error(), cause) {
		f.t.Errorf("the error does not contain %q: %v", cause, f.Err)
	}
}

// Killed checks that a killed run returned an error, and lets the server answer again.
func (s *Sim) Killed(_ rollout.Result, err error) {
	s.T.Helper()
	if err == nil {
		s.T.Fatal("the killed run succeeded")
	}
	s.Server.Revive()
}

// MustCreate creates the App, and ends the test if that fails.
func (s *Sim) MustCreate() {
	s.T.Helper()
	s.Must(s.Create())
}

// Has returns the App's instances and the target of its endpoint as one line: "web-0-g0 active 1.0.0 Running; … → web-0-g0".
func (s *Sim) Has() string {
	var all []string
	target := "nothing"
	forward, ok := s.Server.Forward(incustest.DefaultNetwork, Listen)
	for _, i := range s.Server.Instances() {
		tags, _, _ := app.ParseTags(i.Config)
		if tags.App != s.Desired.App.Name {
			continue
		}
		all = append(all, fmt.Sprintf("%s %s %s %s", i.Name, tags.Phase, tags.Version, i.Status))
		if ok && len(forward.Ports) > 0 && forward.Ports[0].TargetAddress == s.Server.Address(i.Name) {
			target = i.Name
		}
	}
	return strings.Join(all, "; ") + " → " + target
}

// Expect checks the result of Has.
func (s *Sim) Expect(what, want string) {
	s.T.Helper()
	if got := s.Has(); got != want {
		s.T.Errorf("%s:\n got %s\nwant %s", what, got, want)
	}
}

// Results of Has for two replicas, before and after an update to 1.1.0.
const (
	SimOld = "web-0-g0 active 1.0.0 Running; web-1-g0 active 1.0.0 Running → web-0-g0"
	SimNew = "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running → web-0-g1"
)

// Dial implements renderer.Dialer. Simulated instances have no real services.
func (s *Sim) Dial(context.Context, renderer.Target, int) (net.Conn, error) {
	return nil, errors.New("a simulated instance has no ports")
}

// TCP implements renderer.Prober. It returns the result of Health or LoadedHealth.
func (s *Sim) TCP(_ context.Context, t renderer.Target, _ renderer.TCPProbe) error {
	i, ok := s.Server.Instance(t.Instance)
	if !ok || !i.Running() {
		return fmt.Errorf("no answer from %s", t.Instance)
	}
	s.Mu.Lock()
	age := time.Since(s.Started[t.Instance])
	loaded := s.Loaded[t.Instance]
	s.Mu.Unlock()
	if s.LoadedHealth != nil && i.Config[app.KeyType] == "proxy" {
		return s.LoadedHealth(t.Instance, loaded)
	}
	return s.Health(t.Instance, i.Config[app.KeyVersion], age)
}

// HTTP implements renderer.Prober.
func (s *Sim) HTTP(ctx context.Context, t renderer.Target, _ renderer.HTTPProbe) error {
	return s.TCP(ctx, t, renderer.TCPProbe{})
}

// Exec implements renderer.Prober.
func (s *Sim) Exec(ctx context.Context, t renderer.Target, _ renderer.ExecProbe) error {
	return s.TCP(ctx, t, renderer.TCPProbe{})
}

// FileAge implements renderer.Prober.
func (s *Sim) FileAge(context.Context, string, string) (time.Duration, error) {
	return 0, errors.New("no such file")
}

// ReadFiles implements renderer.Prober.
func (s *Sim) ReadFiles(context.Context, string, ...string) ([]byte, error) { return nil, nil }

// FakeType is a stateless App type with one file.
type FakeType struct{ renderer.NoopPromote }

// Type implements renderer.Renderer.
func (FakeType) Type() renderer.Type {
	return renderer.Type{Name: "fake", Class: app.Stateless}
}

// Desired implements renderer.Renderer.
func (FakeType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	return spec, spec.AddFiles(renderer.File{Path: "/etc/fake/fake.conf", Content: "app = " + a.Name})
}

// Healthy implements renderer.Renderer.
func (FakeType) Healthy(ctx context.Context, look renderer.Prober, _ renderer.App, t renderer.Target) error {
	return look.TCP(ctx, t, renderer.TCPProbe{Port: 8080})
}

// reloadableType is a stateless App type with one file that it can reload. The content "bad" is invalid.
type reloadableType struct{ FakeType }

func (reloadableType) Type() renderer.Type {
	return renderer.Type{Name: "reloadable", Class: app.Stateless}
}

func (reloadableType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	return spec, spec.AddInPlaceFiles(renderer.File{Path: "/etc/fake/fake.conf", Content: a.Params.String("config")})
}

func (reloadableType) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	if a.SecretsVersion != "" && len(a.Secrets) == 0 {
		return errors.New("401 Unauthorized")
	}
	if spec.InPlace.Files[0].Content == "bad" {
		return errors.New("fake -t: line 1: bad")
	}
	return machine.PushFile(ctx, instance, spec.InPlace.Files[0])
}

// Relocate moves an instance to another node, as `incus move --target` does.
func Relocate(node string) func(*incus.Instance) {
	return func(i *incus.Instance) { i.Location = node }
}

// Bubble runs a test on a simulated server with a fake clock.
func Bubble(t *testing.T, replicas int, test func(t *testing.T, s *Sim), options ...incustest.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := New(t, replicas, options...)
		test(t, s)
		for _, b := range s.Violations {
			t.Error(b)
		}
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
