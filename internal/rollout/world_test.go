package rollout_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// world is a simulated server with one App, Terraform's state of that App, and resources that belong to others.
type world struct {
	*sim
	story story
	state *recorded
	moved []string // manually moved instances, as "instance@node"; each stays on that node until it is replaced

	watching       sync.Mutex
	wanted         map[string]bool   // replicas that must keep serving during the current run
	unhealthySpans []unhealthySpan   // times at which health checks fail
	down           map[string]bool   // replicas without a running instance, because the engine has stopped it
	precious       map[string]string // expected data on the volumes of replicas that have served, by replica
	refused        bool              // the engine keeps refusing the final desired state
	applying       bool              // an apply is in progress; applyAsOther doesn't count
	deleted        bool              // an instance was deleted by hand
	removal        bool              // the App is being destroyed
	removed        bool              // the App was destroyed, and its volumes were kept
	log            []string          // events, for the report of a failure
	foreign        map[string]string // initial state of the resources that belong to others
}

// recorded is Terraform's state of the App after an apply. It is nil if the App is not in state.
type recorded struct {
	observed inventory.App
	known    map[string]int
	desired  *plan.DesiredState // of the previous apply; nil if unknown
	tainted  bool
}

func newWorld(t *testing.T, s story) *world {
	options := []incustest.Option{incustest.WithPool("fast", "btrfs")}
	if s.Clustered {
		options = append(options, incustest.WithMembers(nodes...), incustest.WithGroup("web", "m1", "m2"))
	}
	w := &world{sim: newSim(t, 1, options...), story: s, wanted: map[string]bool{}, down: map[string]bool{}, precious: map[string]string{}}
	switch s.Kind {
	case "reloadable":
		w.Desired.App.Type = "reloadable"
	case "exclusive":
		w.Exclusive()
	case "machine":
		w.Machine()
	case "exclusive machine":
		w.ExclusiveMachine()
	case "volumes":
		w.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	case "switchover":
		w.Quorum.TypeClass = app.Asymmetric
		w.Clustered(1)
	case "quorum":
		w.Clustered(1)
	}
	w.Desired.Rollout.AllowDowntime = true
	if s.Clustered && single(s.Kind) {
		w.Desired.Node = "m1"
	}
	if s.Leases {
		w.Leases = w.NewLeases("ann@desk")
	}
	healthy := w.Health
	w.Health = func(instance, version string, age time.Duration) error {
		if w.scriptedFailure(instance, version, age) {
			return errors.New("scripted health check failure")
		}
		return healthy(instance, version, age)
	}
	starts, stops := w.Server.OnStart, w.Server.OnStop
	w.Server.OnStart = func(i incus.Instance) error {
		w.starting(i)
		return starts(i)
	}
	w.Server.OnStop = func(i incus.Instance, how incus.InstanceStatePut) error {
		w.stopping(i)
		return stops(i, how)
	}
	w.MayStop = func(i incus.Instance) bool {
		if w.deleted {
			return true // the server may have given i the address of the deleted instance, to which the endpoint still points
		}
		return !slices.ContainsFunc(w.Server.Instances(), func(other incus.Instance) bool {
			return other.Config[app.KeyApp] == "web" && other.Config[app.KeyReplica] != i.Config[app.KeyReplica] && other.Running() && other.Config[app.KeyPhase] == string(app.Active)
		})
	}
	w.createForeign()
	if isDatabase(s.Kind) {
		w.AsDatabase(max(s.Replicas, 1))
	}
	return w
}

func (w *world) logf(format string, args ...any) {
	w.watching.Lock()
	defer w.watching.Unlock()
	w.log = append(w.log, fmt.Sprintf(format, args...))
}

// createForeign creates instances and volumes that belong to others, with names like those of the App.
func (w *world) createForeign() {
	server := w.Incus
	make := func(name string, config map[string]string) {
		post := incus.InstancesPost{Name: name, Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}, InstancePut: incus.InstancePut{Config: config, Profiles: []string{"default"}}}
		op, err := server.CreateInstance(w.T.Context(), post)
		if err == nil {
			err = op.Wait(w.T.Context())
		}
		if err != nil {
			w.Violated("%v", err)
		}
	}
	tags := func(name string) map[string]string {
		return app.Tags{App: name, Type: "fake", Replica: "0", Phase: app.Active}.Config()
	}
	make("web-7-g0", tags("web-7")) // the only replica of the App web-7
	make("webx-g0", tags("webx"))
	make("web-8", tags("web-8")) // like web-7, but keeps its name through updates
	make("web-9-g0", nil)        // belongs to no App
	make("web-9", nil)
	for _, pool := range []string{incustest.DefaultPool, "fast"} {
		err := server.UseTarget(w.anyNode()).CreateStoragePoolVolume(w.T.Context(), pool, incus.StorageVolume{Name: "web-7-data", Config: map[string]string{app.KeyApp: "web-7", app.KeyReplica: "0", app.KeyVolume: "data"}})
		if err != nil {
			w.Violated("%v", err)
		}
	}
	w.foreign = w.foreignNow()
}

func (w *world) anyNode() string {
	if w.story.Clustered {
		return nodes[0]
	}
	return ""
}

// foreignNow returns the current state of all resources that belong to others.
func (w *world) foreignNow() map[string]string {
	all := map[string]string{}
	for _, i := range w.Server.Instances() {
		if a := i.Config[app.KeyApp]; a != "web" && a != "proxy" {
			all[i.Name] = fmt.Sprint(i.Status, i.Config, i.Devices, i.Location)
		}
	}
	for _, v := range w.Server.Volumes() {
		if v.Config[app.KeyApp] != "web" {
			all[v.Name+" in "+v.Location] = fmt.Sprint(v.Config)
		}
	}
	return all
}

func (w *world) scriptedFailure(instance, version string, age time.Duration) bool {
	i, _ := w.Server.Instance(instance)
	w.watching.Lock()
	defer w.watching.Unlock()
	for _, ill := range w.unhealthySpans {
		key := fmt.Sprint(ill.Replica)
		if w.story.PerNode {
			key = nodes[ill.Replica%len(nodes)]
		}
		if key == i.Config[app.KeyReplica] && (ill.Version == "" || ill.Version == version) && age >= ill.From && age < ill.To {
			return true
		}
	}
	return false
}

// healthyLately reports whether a running instance was healthy at any time in the past 10 seconds. If it has failed since, the
// engine may not know that yet.
func (w *world) healthyLately(i incus.Instance) bool {
	w.Mu.Lock()
	age := time.Since(w.Started[i.Name])
	w.Mu.Unlock()
	for before := time.Duration(0); before <= 10*time.Second; before += time.Second {
		if w.Health(i.Name, i.Config[app.KeyVersion], age-before) == nil {
			return true
		}
	}
	return false
}

// hasSibling reports whether the replica of i has another instance.
func (w *world) hasSibling(i incus.Instance) bool {
	return slices.ContainsFunc(w.Server.Instances(), func(other incus.Instance) bool {
		return other.Name != i.Name && other.Config[app.KeyApp] == "web" && other.Config[app.KeyReplica] == i.Config[app.KeyReplica]
	})
}

// runningSiblings returns the other running instances of the same replica.
func (w *world) runningSiblings(i incus.Instance) []incus.Instance {
	return slices.DeleteFunc(w.Server.Instances(), func(other incus.Instance) bool {
		return other.Name == i.Name || other.Config[app.KeyApp] != "web" || other.Config[app.KeyReplica] != i.Config[app.KeyReplica] || !other.Running()
	})
}

// starting is called when an instance starts. It reports a violation if another running instance uses the same volume or address, or if
// the replica's data is missing. Then it writes data to the volume.
func (w *world) starting(i incus.Instance) {
	if i.Config[app.KeyApp] != "web" {
		return
	}
	for _, other := range w.Server.Instances() {
		if other.Name == i.Name || !other.Running() {
			continue
		}
		if a, b := i.Devices["data"], other.Devices["data"]; a != nil && b != nil && a["pool"] == b["pool"] && a["source"] == b["source"] && i.Location == other.Location {
			w.Violated("%s was started while %s was running with the same volume %s", i.Name, other.Name, a["source"])
		}
		if a := i.Devices["eth0"]["ipv4.address"]; a != "" && a == other.Devices["eth0"]["ipv4.address"] {
			w.Violated("%s was started while %s was running with the same address", i.Name, other.Name)
		}
	}
	key := i.Config[app.KeyReplica]
	w.watching.Lock()
	delete(w.down, key)
	precious := w.precious[key]
	w.watching.Unlock()
	if i.Devices["data"] == nil || formsCluster(w.story.Kind) {
		return
	}
	replica, pool := rollouttest.DataPlace(i)
	content, _ := w.Server.VolumeContentOn(replica, pool, i.Devices["data"]["source"])
	if content == "" && precious != "" {
		w.Violated("%s was started with an empty volume, although its replica had written data", i.Name)
	}
	if content == "" {
		content = expectedData(key)
	}
	if i.Config[app.KeyVersion] == "2.0.0" && w.hasSibling(i) {
		content = "spoiled by 2.0.0"
	}
	if err := w.Server.SetVolumeContentOn(replica, pool, i.Devices["data"]["source"], content); err != nil {
		w.Violated("%v", err)
	}
}

// expectedData returns the data that a replica writes to its volume.
func expectedData(replica string) string { return "data of replica " + replica }

// stopping reports a violation if the engine stops the only healthy instance of a replica. If the App's updates involve downtime, one replica
// at a time may be down.
func (w *world) stopping(i incus.Instance) {
	if i.Config[app.KeyApp] != "web" {
		if i.Config[app.KeyType] != "proxy" {
			w.Violated("%s was stopped, but does not belong to the App", i.Name)
		}
		return
	}
	key := i.Config[app.KeyReplica]
	w.watching.Lock()
	if i.Config[app.KeyPhase] == string(app.Active) && (w.wanted[key] || !w.applying) {
		w.precious[key] = expectedData(key)
	}
	watched := w.wanted[key] && !w.removal && i.Config[app.KeyPhase] == string(app.Active) && i.Running()
	w.watching.Unlock()
	if !watched || formsCluster(w.story.Kind) {
		return
	}
	serves := slices.ContainsFunc(w.runningSiblings(i), func(other incus.Instance) bool {
		return w.healthyLately(other)
	})
	if serves {
		return
	}
	if servesDuringUpdate(w.story.Kind) {
		if w.TCP(w.T.Context(), renderer.Target{Instance: i.Name}, renderer.TCPProbe{}) == nil {
			w.Violated("%s was stopped, but its replica has no other healthy instance", i.Name)
		}
		return
	}
	w.watching.Lock()
	defer w.watching.Unlock()
	for other := range w.down {
		if other != key && w.wanted[other] {
			w.Violations = append(w.Violations, fmt.Sprintf("%s was stopped while replica %s was down too", i.Name, other))
		}
	}
	w.down[key] = true
}

// checkRequests checks that each new instance has the App's tags, and that no API call changes an instance that belongs to
// others.
func (w *world) checkRequests(since int) {
	for _, r := range w.Server.Requests()[since:] {
		switch {
		case !r.Mutating():
		case r.Method == http.MethodPost && r.Path == "/1.0/instances":
			if !strings.Contains(string(r.Body), `"`+app.KeyApp+`"`) {
				w.Violated("an instance was created without the App's tags: %s", r.Body)
			}
		case strings.HasPrefix(r.Path, "/1.0/instances/"):
			name, _, _ := strings.Cut(strings.TrimPrefix(r.Path, "/1.0/instances/"), "/")
			if _, foreign := w.foreign[name]; foreign {
				w.Violated("%s %s: the instance does not belong to the App", r.Method, r.Path)
			}
		}
	}
}

// refresh updates the state from the server, as Terraform does before each plan.
func (w *world) refresh(ctx context.Context) error {
	if w.state == nil {
		return nil
	}
	o, err := w.Observe(ctx, "web", w.state.observed)
	if err != nil {
		return err
	}
	if o.Empty() && len(o.Hidden) == 0 {
		w.state = nil
		return nil
	}
	if r, err := w.Types.Get(w.Desired.App.Type); err == nil && w.state.desired != nil {
		if rendered, err := plan.Render(r, *w.state.desired); err == nil {
			plan.FindDrift(o, rendered)
		}
	}
	next := *w.state
	next.save(o)
	w.state = &next
	return nil
}

// save writes an inventory to state. A replica that no longer exists keeps its generation.
func (s *recorded) save(o inventory.App) {
	text, err := json.Marshal(o)
	if err == nil {
		s.observed = inventory.App{}
		err = json.Unmarshal(text, &s.observed)
	}
	if err != nil {
		panic(err) // can't happen: the provider stores the same type as JSON in state
	}
	s.known = maps.Clone(s.known)
	if s.known == nil {
		s.known = map[string]int{}
	}
	for key, m := range o.Replicas {
		switch {
		case m.Active != nil:
			s.known[key] = m.Active.Tags.Generation
		case m.Candidate != nil:
			delete(s.known, key)
		}
	}
}

// plan returns the plan that Terraform shows before an apply. It fills in desired with values from state.
func (w *world) plan(desired *plan.Request) (plan.Plan, error) {
	r, err := w.Types.Get(desired.App.Type)
	if err != nil {
		return plan.Plan{}, err
	}
	desired.Prior.New = w.state == nil || w.state.tainted
	observed := inventory.App{Name: "web"}
	if !desired.Prior.New {
		observed = w.state.observed
		desired.Prior = plan.Prior{App: observed, Generations: w.state.known, Config: w.state.desired}
		if was := w.state.desired; was != nil {
			desired.Prior.Version, desired.Prior.Node = was.App.Version, was.Node
		}
	}
	rendered, err := plan.RenderChange(r, *desired)
	if err != nil {
		return plan.Plan{}, err
	}
	p := plan.Decide(r, *desired, observed, rendered)
	if !desired.Prior.New {
		desired.Expected.Instances, desired.Expected.Generations = p.Instances(), map[string]int{}
		for _, m := range p.Tasks {
			desired.Expected.Generations[m.Replica.Key] = m.Generation
		}
	}
	return p, nil
}

// apply runs `terraform apply`: refresh, plan and run. A killed run leaves the state unchanged.
func (w *world) apply(ctx context.Context, c change) (rollout.Result, error) {
	before := w.state
	result, err := w.applyAndSave(ctx, c)
	if w.Server.Killed() {
		w.state = before
	}
	return result, err
}

// applyAndSave does the work of apply. If the run was killed, apply restores the old state afterwards.
func (w *world) applyAndSave(ctx context.Context, c change) (rollout.Result, error) {
	if err := w.refresh(ctx); err != nil {
		return rollout.Result{}, err
	}
	if isDatabase(w.story.Kind) && (w.state == nil || w.state.tainted) {
		c.Version = w.Database.UsableVersion() // a new App doesn't convert the data that it finds
	}
	desired := w.desiredOf(c)
	planned, err := w.plan(&desired)
	if err != nil {
		return rollout.Result{}, err
	}
	w.watching.Lock()
	clear(w.wanted)
	for _, m := range desired.ReplicaList() {
		if !desired.Prior.New && w.state.observed.Replicas[m.Key] != nil && w.state.observed.Replicas[m.Key].Active != nil {
			w.wanted[m.Key] = true
		}
	}
	w.watching.Unlock()
	for _, m := range planned.Tasks {
		if m.Action == plan.Skip && len(m.Discard) > 0 {
			w.Violated("the plan deletes instances of replica %s although its node is offline", m.Replica.Key)
		}
	}
	if w.state != nil && w.state.tainted {
		if err := w.remove(ctx); err != nil {
			return rollout.Result{}, err
		}
	}
	there := w.names()
	w.setApplying(true)
	result, err := w.Apply(ctx, desired)
	w.setApplying(false)
	if w.Server.Killed() {
		return result, err
	}
	next := &recorded{desired: &desired.DesiredState}
	if w.state != nil {
		next.known = w.state.known
	}
	switch {
	case err == nil:
		next.known = nil
		next.save(result.App)
	case desired.Prior.New && !result.Remains(err):
		w.checkState(nil, there, err)
		return result, err
	case desired.Prior.New:
		next.tainted = true
		next.save(result.App)
		w.checkState(next, there, err)
	case result.App.Replicas == nil:
		return result, err
	default:
		next.desired = w.state.desired
		next.save(result.App)
		w.checkState(next, nil, err)
	}
	w.state = next
	return result, err
}

// setApplying records whether an apply is in progress. Until the apply ends, a rollback may delete new replicas and their data.
func (w *world) setApplying(now bool) {
	w.watching.Lock()
	defer w.watching.Unlock()
	w.applying = now
}

// checkState checks that state contains all of the App's instances, except those that existed before the run.
func (w *world) checkState(s *recorded, before []string, err error) {
	var known []string
	if s != nil {
		for _, i := range s.observed.Instances() {
			known = append(known, i.Name)
		}
		known = append(known, s.observed.Hidden...)
	}
	for _, name := range w.names() {
		if !slices.Contains(known, name) && !slices.Contains(before, name) {
			w.Violated("%s is on the server, but not in state (%v); the run ended with: %v", name, known, err)
		}
	}
}

// names returns the names of the App's own instances.
func (w *world) names() []string {
	var all []string
	for _, i := range w.Server.Instances() {
		if i.Config[app.KeyApp] == "web" {
			all = append(all, i.Name)
		}
	}
	return all
}

// remove runs `terraform destroy`.
func (w *world) remove(ctx context.Context) error {
	w.watching.Lock()
	w.removal, w.removed = true, true
	clear(w.wanted) // stays empty afterwards: if the destroy times out, the server may still be stopping instances
	w.watching.Unlock()
	guarded := w.Quorum.Guard
	w.Quorum.Guard = false
	defer func() {
		w.watching.Lock()
		w.removal = false
		w.watching.Unlock()
		w.Quorum.Guard = guarded
	}()
	var prior inventory.App
	if w.state != nil {
		prior = w.state.observed
	}
	result, err := w.Destroy(ctx, "web", prior)
	if w.Server.Killed() {
		return err
	}
	if err == nil {
		w.state = nil
		w.Quorum.Voters = map[string]bool{}
		w.Quorum.Leader = ""
		return nil
	}
	if w.state != nil && result.App.Replicas != nil {
		next := *w.state
		next.save(result.App)
		w.state = &next
	}
	return err
}
