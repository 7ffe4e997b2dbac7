package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// sim is an engine with an in-memory Incus server. The function health decides whether instances are healthy. sim reports a
// violation if an instance stops while an endpoint or a proxy uses it.
type sim struct {
	*rollout.Engine
	t       *testing.T
	server  *incustest.Server
	desired plan.Request
	ctx     context.Context // context of the runs; defaults to the test's context
	// health returns the result of a health check. age is the time since the instance started.
	health func(instance, version string, age time.Duration) error

	mu         sync.Mutex
	started    map[string]time.Time
	violations []string          // broken invariants
	data       string            // expected content of the App's volume; empty if the App has no volume
	loaded     map[string]string // configuration that each proxy has loaded, by instance
	reloading  map[string]bool   // instances that are being reloaded
	// rejects returns an error if a proxy doesn't accept a configuration. loadedHealth, if set, replaces health for proxies and receives the
	// configuration that the proxy has loaded.
	rejects, loadedHealth func(instance, content string) error

	// mayStop reports whether an instance may stop although the endpoint still points to it. If it is nil, no instance may.
	mayStop func(i incus.Instance) bool

	quorum   *quorum
	database *database
}

const listen = "10.99.1.1"

func newSim(t *testing.T, replicas int, options ...incustest.Option) *sim {
	t.Helper()
	s := &sim{t: t, server: incustest.New(options...), started: map[string]time.Time{}, loaded: map[string]string{}, reloading: map[string]bool{}}
	for _, v := range []string{"1.0.0", "1.1.0", "1.2.0", "2.0.0"} {
		s.server.AddImage("web/"+v, v)
	}
	s.health = func(_, version string, _ time.Duration) error {
		if version == "2.0.0" {
			return errors.New("500 Internal Server Error")
		}
		return nil
	}
	s.server.OnStart = func(i incus.Instance) error {
		s.starts(i)
		s.database.starts(i)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.started[i.Name] = time.Now()
		node, pool := dataPlace(i)
		if s.data == "" || pool == "" {
			return nil
		}
		if content, there := s.server.VolumeContentOn(node, pool, s.volume()); content == "" {
			s.violations = append(s.violations, fmt.Sprintf("%s was started with an empty volume (volume exists: %t)", i.Name, there))
		}
		if i.Config[app.KeyVersion] == "2.0.0" {
			return s.server.SetVolumeContentOn(node, pool, s.volume(), "spoiled by 2.0.0")
		}
		return nil
	}
	s.quorum = &quorum{s: s, voters: map[string]bool{}}
	s.database = &database{s: s, writers: map[int]string{}}
	s.server.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		s.quorum.stops(i)
		s.database.stops(i)
		forward, ok := s.server.ForwardInForce(incustest.DefaultNetwork, listen)
		if ok && len(forward.Ports) > 0 && forward.Ports[0].TargetAddress == s.server.Address(i.Name) && (s.mayStop == nil || !s.mayStop(i)) {
			s.violated("%s was stopped while the endpoint pointed to it", i.Name)
		}
		s.stops(i)
		return nil
	}
	types, err := renderer.NewRegistry(fakeType{}, reloadableType{}, s.quorum, s.database, proxyType{s})
	must(t, err)
	s.Engine = &rollout.Engine{Incus: s.server.Client(t), Types: types, Look: s, Clock: retry.SystemClock{}, Locks: &rollout.Locks{}}
	s.desired = plan.Request{DesiredState: plan.DesiredState{
		App:      renderer.App{Name: "web", Type: "fake", Image: "web/1.0.0", Version: "1.0.0", Replicas: replicas, Profiles: []string{"default"}},
		Replicas: app.Replicas{Count: replicas},
		Endpoint: &app.Endpoint{ListenAddress: listen, Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: 8080}}},
		Rollout:  plan.Policy{MinHealthyTime: 4 * time.Second, HealthyDeadline: 20 * time.Second, SettleTime: 2 * time.Second, DrainTimeout: 10 * time.Second},
		Health:   plan.HealthChecks{Interval: 2 * time.Second, Timeout: 5 * time.Second},
	}}
	return s
}

// unhealthy makes all health checks of one instance fail. Its name must include the generation, as in "web-1-g1", even if the instance
// has a stable name.
func (s *sim) unhealthy(instance string) {
	s.health = func(name, _ string, _ time.Duration) error {
		if i, _ := s.server.Instance(name); withGeneration(i) == instance {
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

func (s *sim) violated(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violations = append(s.violations, fmt.Sprintf(format, args...))
}

// to returns the desired state with another version of the image.
func (s *sim) to(version string) plan.Request {
	w := s.desired
	w.App.Image, w.App.Version = "web/"+version, version
	return w
}

func (s *sim) create() (rollout.Result, error) {
	return s.Apply(s.context(), toCreate(s.desired))
}

func (s *sim) upgrade(version string) (rollout.Result, error) {
	return s.Apply(s.context(), toUpdate(s.to(version)))
}

func (s *sim) destroy() (rollout.Result, error) {
	return s.Destroy(s.context(), "web", inventory.App{})
}

func (s *sim) context() context.Context {
	if s.ctx != nil {
		return s.ctx
	}
	return s.t.Context()
}

// toCreate returns the request for an App that is not in Terraform's state.
func toCreate(w plan.Request) plan.Request { return toUpdateFrom("", w) }

// toUpdate returns the request for an App that has version 1.0.0 in Terraform's state.
func toUpdate(w plan.Request) plan.Request { return toUpdateFrom("1.0.0", w) }

// toUpdateFrom returns the request for an App that has the given version in Terraform's state. Without a version, the App is new.
func toUpdateFrom(version string, w plan.Request) plan.Request {
	w.Prior.New, w.Prior.Version = version == "", version
	return w
}

// toApply returns the request for a new App if fresh is set, and otherwise for an update.
func toApply(w plan.Request, fresh bool) plan.Request {
	if fresh {
		return toCreate(w)
	}
	return toUpdate(w)
}

// preflight returns the problems that a plan would show.
func (s *sim) preflight(want plan.Request, seen inventory.App) ([]inventory.Problem, error) {
	kind, err := s.Types.Get(want.App.Type)
	must(s.t, err)
	p, err := plan.Of(kind, want, seen)
	must(s.t, err)
	return s.Preflight(s.context(), want, seen, p)
}

// exclusive gives the App a volume and a static address, so that only one instance can run at a time.
func (s *sim) exclusive() {
	s.desired.Replicas.Count, s.desired.Endpoint, s.desired.Rollout.AllowDowntime = 1, nil, true
	s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	s.desired.App.Devices = map[string]map[string]string{
		"eth0": {"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0", "ipv4.address": "10.99.0.77"},
	}
}

// machine turns the App into a homelabops_instance, which has a fixed name.
func (s *sim) machine() {
	s.desired.Replicas.Count, s.desired.Endpoint, s.desired.FixedName = 1, nil, true
}

func (s *sim) exclusiveMachine() {
	s.exclusive()
	s.machine()
}

// volume returns the name of the App's volume on the server.
func (s *sim) volume() string {
	if volumes := s.desired.App.Volumes; len(volumes) > 0 && volumes[0].Existing != "" {
		return volumes[0].Existing
	}
	if s.desired.FixedName {
		return "web-data"
	}
	return "web-0-data"
}

// dataPlace returns the node and the pool of an instance's volume.
func dataPlace(i incus.Instance) (node, pool string) {
	if i.Location != "none" {
		node = i.Location
	}
	return node, i.Devices["data"]["pool"]
}

// dataNow returns the node and the pool of the volume that the running instance uses.
func (s *sim) dataNow() (node, pool string) {
	s.t.Helper()
	for _, i := range s.server.Instances() {
		if i.Running() && i.Devices["data"] != nil {
			return dataPlace(i)
		}
	}
	s.t.Errorf("no instance with a volume is running: %s", s.has())
	return "", ""
}

// fill writes content to the App's volume. It does nothing if the App has none.
func (s *sim) fill(content string) {
	s.t.Helper()
	if len(s.desired.App.Volumes) == 0 {
		return
	}
	s.data = content
	replica, pool := s.dataNow()
	must(s.t, s.server.SetVolumeContentOn(replica, pool, s.volume(), content))
}

// checkData checks the content of the App's volume, and that no snapshot and no second volume remains.
func (s *sim) checkData(what string) {
	s.t.Helper()
	if s.data == "" {
		return
	}
	replica, pool := s.dataNow()
	if got, _ := s.server.VolumeContentOn(replica, pool, s.volume()); got != s.data {
		s.t.Errorf("%s: the volume contains %q, want %q", what, got, s.data)
	}
	if all := s.server.Volumes(); len(all) != 1 {
		s.t.Errorf("%s: %d volumes exist, want 1: %+v", what, len(all), all)
	}
	snapshots, err := s.Incus.UseTarget(replica).GetStoragePoolVolumeSnapshots(s.t.Context(), pool, s.volume())
	if err != nil || len(snapshots) > 0 {
		s.t.Errorf("%s: snapshots %v remain (error: %v)", what, snapshots, err)
	}
}

// checkVolumes checks that no volume is unused, except for the data that a major upgrade keeps.
func (s *sim) checkVolumes(what string) {
	s.t.Helper()
	mounted := map[string]bool{}
	for _, name := range s.names() {
		i, _ := s.server.Instance(name)
		for _, device := range i.Devices {
			mounted[device["source"]] = true
		}
	}
	for _, v := range s.server.Volumes() {
		if !mounted[v.Name] && !s.database.isOldData(v) {
			s.t.Errorf("%s: no instance uses volume %s", what, v.Name)
		}
	}
}

// must returns the result of a run, and ends the test if the run failed.
func (s *sim) must(result rollout.Result, err error) rollout.Result {
	s.t.Helper()
	must(s.t, err)
	return result
}

// fails returns the error of a run, and ends the test if the run succeeded.
func (s *sim) fails(_ rollout.Result, err error) failed {
	s.t.Helper()
	if err == nil {
		s.t.Fatal("the run succeeded")
	}
	return failed{s.t, err}
}

type failed struct {
	t   *testing.T
	err error
}

// as checks that the error wraps kind and that its text contains all parts.
func (f failed) as(kind error, parts ...string) {
	f.t.Helper()
	if !errors.Is(f.err, kind) {
		f.t.Errorf("want %q, got: %v", kind, f.err)
	}
	for _, part := range parts {
		if !strings.Contains(f.err.Error(), part) {
			f.t.Errorf("the error does not contain %q: %v", part, f.err)
		}
	}
}

// killed checks that a killed run returned an error, and lets the server answer again.
func (s *sim) killed(_ rollout.Result, err error) {
	s.t.Helper()
	if err == nil {
		s.t.Fatal("the killed run succeeded")
	}
	s.server.Revive()
}

func (s *sim) mustCreate() {
	s.t.Helper()
	s.must(s.create())
}

// has returns the App's instances and the target of its endpoint as one line: "web-0-g0 active 1.0.0 Running; … → web-0-g0".
func (s *sim) has() string {
	var all []string
	target := "nothing"
	forward, ok := s.server.Forward(incustest.DefaultNetwork, listen)
	for _, i := range s.server.Instances() {
		tags, _, _ := app.ParseTags(i.Config)
		if tags.App != s.desired.App.Name {
			continue
		}
		all = append(all, fmt.Sprintf("%s %s %s %s", i.Name, tags.Phase, tags.Version, i.Status))
		if ok && len(forward.Ports) > 0 && forward.Ports[0].TargetAddress == s.server.Address(i.Name) {
			target = i.Name
		}
	}
	return strings.Join(all, "; ") + " → " + target
}

func (s *sim) expect(what, want string) {
	s.t.Helper()
	if got := s.has(); got != want {
		s.t.Errorf("%s:\n got %s\nwant %s", what, got, want)
	}
}

const (
	simOld = "web-0-g0 active 1.0.0 Running; web-1-g0 active 1.0.0 Running → web-0-g0"
	simNew = "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running → web-0-g1"
)

// Dial implements renderer.Dialer. Simulated instances have no real services.
func (s *sim) Dial(context.Context, renderer.Target, int) (net.Conn, error) {
	return nil, errors.New("a simulated instance has no ports")
}

// TCP implements renderer.Look. It returns the result of health or loadedHealth.
func (s *sim) TCP(_ context.Context, t renderer.Target, _ renderer.TCPProbe) error {
	i, ok := s.server.Instance(t.Instance)
	if !ok || !i.Running() {
		return fmt.Errorf("no answer from %s", t.Instance)
	}
	s.mu.Lock()
	age := time.Since(s.started[t.Instance])
	loaded := s.loaded[t.Instance]
	s.mu.Unlock()
	if s.loadedHealth != nil && i.Config[app.KeyType] == "proxy" {
		return s.loadedHealth(t.Instance, loaded)
	}
	return s.health(t.Instance, i.Config[app.KeyVersion], age)
}

// HTTP implements renderer.Look.
func (s *sim) HTTP(ctx context.Context, t renderer.Target, _ renderer.HTTPProbe) error {
	return s.TCP(ctx, t, renderer.TCPProbe{})
}

// Exec implements renderer.Look.
func (s *sim) Exec(ctx context.Context, t renderer.Target, _ renderer.ExecProbe) error {
	return s.TCP(ctx, t, renderer.TCPProbe{})
}

// FileAge implements renderer.Look.
func (s *sim) FileAge(context.Context, string, string) (time.Duration, error) {
	return 0, errors.New("no such file")
}

// ReadFiles implements renderer.Look.
func (s *sim) ReadFiles(context.Context, string, ...string) ([]byte, error) { return nil, nil }

// fakeType is a stateless App type with one file.
type fakeType struct{ renderer.NoopPromote }

func (fakeType) Type() renderer.Type {
	return renderer.Type{Name: "fake", Class: app.Stateless}
}

func (fakeType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	return spec, spec.AddFiles(renderer.File{Path: "/etc/fake/fake.conf", Content: "app = " + a.Name})
}

func (fakeType) Healthy(ctx context.Context, look renderer.Look, _ renderer.App, t renderer.Target) error {
	return look.TCP(ctx, t, renderer.TCPProbe{Port: 8080})
}

// reloadableType is a stateless App type with one file that it can reload. The content "bad" is invalid.
type reloadableType struct{ fakeType }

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

// relocate moves an instance to another node, as `incus move --target` does.
func relocate(node string) func(*incus.Instance) {
	return func(i *incus.Instance) { i.Location = node }
}
