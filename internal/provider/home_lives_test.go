package provider_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup/backuptest"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/life"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
)

// TestNothingIsLostInTheLifeOfAHomeServer runs the stories of package life in memory.
func TestNothingIsLostInTheLifeOfAHomeServer(t *testing.T) {
	t.Parallel()
	lives := sample.Each(t, mostLives, func(n int) bool {
		if n >= mostLives {
			return false
		}
		t.Run(fmt.Sprint("life ", n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				settings := life.Settings{
					Folder: t.TempDir(), ServerFolder: libraryFolder, Registry: strings.TrimPrefix(followedServer, "https://"),
					Repository: lifeRepository, Deadline: "14s", Clustered: n%3 == 2,
				}
				t.Logf("SEED=%d repeats this life", sample.Seed())
				home := newMemoryHome(t, []string{"btrfs", "zfs"}[n%2], settings.Clustered)
				life.Live(t, home, settings, rand.New(rand.NewPCG(uint64(sample.Seed()), uint64(n))))
			})
		})
		return true
	})
	t.Logf("torture: runs=%d", lives)
}

const (
	mostLives      = 12 // in make torture; make test runs one of them
	libraryFolder  = "/srv/library"
	lifeRepository = "s3:https://s3.example.net/homelab/"
)

// memoryHome is a life.Server in memory. Clients write at each health check, and just before each stop.
type memoryHome struct {
	*world
	options    []incustest.Option
	members    []string // one without a name on a single server
	repository *backuptest.Repository
	offsite    *offsite
	resources  map[string]*testResource
	round      func()

	mu     sync.Mutex
	builds []life.Build
	served map[string]bool // the instances that have had a write by a published port since their start
}

func newMemoryHome(t *testing.T, driver string, clustered bool) *memoryHome {
	h := &memoryHome{world: newWorld(t), members: []string{""}, repository: backuptest.NewRepository(), resources: map[string]*testResource{}}
	h.options = []incustest.Option{stackIncus, incustest.WithPool(incustest.DefaultPool, driver)}
	if clustered {
		h.members = life.Nodes
		h.options = append(h.options, incustest.WithMembers(life.Nodes...), incustest.WithGroup("manager", life.Nodes[0]))
	}
	h.Lose()
	return h
}

func (h *memoryHome) Lose() {
	h.incus = incustest.New(h.options...)
	h.t.Cleanup(h.incus.Close)
	h.served = map[string]bool{}
	h.incus.OnStart, h.incus.OnExec = h.start, h.check
	h.incus.OnStop = func(incus.Instance, incus.InstanceStatePut) error { h.round(); return nil }
	h.offsite = h.newOffsite(h.repository)
	h.offsite.agents.Add(lifeRepository+life.SecondRepository, backuptest.NewRepository())
	for _, b := range h.builds {
		h.push(b)
	}
	h.serve(provider.Options{Version: "test", Transport: h.incus.Transport(), Registries: h.incus.Registry(), Clock: h.clock})
}

func (h *memoryHome) Release(b life.Build) {
	h.builds = append(h.builds, b)
	h.push(b)
}

func (h *memoryHome) push(b life.Build) {
	labels := map[string]string{"org.opencontainers.image.version": b.Version}
	h.incus.AddContainerImage(followedServer, b.Repository+":"+b.Tag, app.ImageConfig{Command: []string{"serve", string(b.Flaw)}, Labels: labels})
}

// flawOf finds the flaw in the command of an instance.
func flawOf(i incus.Instance) life.Flaw {
	config := strings.Join(slices.Collect(maps.Values(i.Config)), " ")
	for _, flaw := range []life.Flaw{life.Broken, life.LiveOnly, life.Late} {
		if strings.Contains(config, `"serve","`+string(flaw)+`"`) {
			return flaw
		}
	}
	return life.Sound
}

func (h *memoryHome) start(i incus.Instance) error {
	time.Sleep(time.Second)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.served[i.Name] = false
	if libraryPath(i) != "" {
		major, _, _ := strings.Cut(i.Config[app.KeyVersion], ".")
		h.offsite.agents.Append(path.Join(libraryFolder, life.FormatFile), major+"\n")
	}
	return nil
}

// libraryPath returns where an instance can write to libraryFolder; empty if it can't.
func libraryPath(i incus.Instance) string {
	for _, device := range i.Devices {
		if device["source"] == libraryFolder && device["readonly"] != "true" && i.Config[app.KeyService] != "" {
			return device["path"]
		}
	}
	return ""
}

func (h *memoryHome) check(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
	if !slices.Contains(c.Command, life.HealthCheck) {
		return incus.ExecResult{}, nil
	}
	h.round()
	i, _ := h.incus.Instance(c.Instance)
	h.mu.Lock()
	defer h.mu.Unlock()
	fails := map[life.Flaw]bool{life.Broken: true, life.LiveOnly: !strings.HasPrefix(i.Name, "sandbox-"), life.Late: h.served[i.Name]}
	if fails[flawOf(i)] {
		return incus.ExecResult{ExitCode: 1}, nil
	}
	return incus.ExecResult{}, nil
}

func (h *memoryHome) Serve(round func()) { h.round = round }

func (h *memoryHome) Send(w life.Write) bool {
	i, _ := h.incus.Instance(w.Instance)
	if !i.Running() || !h.leadsTo(w) {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.served[i.Name] = h.served[i.Name] || w.Way == life.ByPort
	switch {
	case path.Dir(w.File) == libraryPath(i):
		h.offsite.agents.Append(path.Join(libraryFolder, path.Base(w.File)), w.Text)
		return true
	case w.Text == "":
		return h.incus.WriteMounted(w.Instance, path.Dir(w.File), incustest.VolumeData{})
	}
	_, acknowledged := h.incus.Append(w.Instance, w.File, w.Text)
	return acknowledged
}

// leadsTo reports whether the way of a write is open, by the devices and the firewalls on the server.
func (h *memoryHome) leadsTo(w life.Write) bool {
	onAnyNode := func(port int, wanted func(instance string) bool) bool {
		return slices.ContainsFunc(h.members, func(node string) bool { return wanted(h.incus.PortLeadsTo(node, "tcp", incustest.HostAddress, port)) })
	}
	switch w.Way {
	case life.ByPort:
		return onAnyNode(life.ShopPort, func(instance string) bool { return instance == w.Instance })
	case life.ByProxy:
		return onAnyNode(life.ProxyPort, func(proxy string) bool { return strings.HasPrefix(proxy, life.Proxy) && h.admits(proxy, w.Instance) })
	case life.ByDependent:
		return h.admits(life.Dependent, w.Instance)
	}
	return true
}

// admits reports whether one instance runs, and the firewall of another one lets it in.
func (h *memoryHome) admits(from, to string) bool {
	client, _ := h.incus.Instance(from)
	address, err := netip.ParseAddr(h.incus.Address(from))
	acl, _ := h.incus.ACL(h.bridgeOf(to).Name)
	return client.Running() && err == nil && slices.ContainsFunc(acl.Ingress, func(rule incus.NetworkACLRule) bool {
		sources, err := netip.ParsePrefix(rule.Source)
		return err == nil && rule.Action == "allow" && sources.Contains(address)
	})
}

// Apply does what the CLI does: it refreshes and plans all resources, and then plans each again and applies it.
func (h *memoryHome) Apply(resources []life.Resource, target string, killAt int) (run life.Run) {
	resources = targeted(resources, target)
	h.configure(values{"lock_timeout": "2m"})
	var planned []*tfprotov6.Diagnostic
	var changed []life.Resource
	for _, one := range resources {
		r := h.resource(one)
		if !r.state.IsNull() {
			planned = append(planned, r.refresh()...)
		}
		c := r.planOnce(one.Arguments)
		planned = append(planned, c.diagnostics...)
		if !hasError(c.diagnostics) && !c.empty(r) {
			changed = append(changed, one)
		}
	}
	run.Planned = messagesOf(planned)
	if hasError(planned) {
		return run
	}
	if killAt > 0 {
		h.incus.Kill(killAt, changesObjects, true)
	}
	defer h.incus.Revive()
	failed := map[string]bool{}
	for _, one := range changed {
		if run.Killed || slices.ContainsFunc(one.After, func(name string) bool { return failed[name] }) {
			continue
		}
		applied := h.applyOne(one)
		run.Killed = h.incus.Killed()
		failed[one.Name] = hasError(applied)
		run.Applied = append(run.Applied, messagesOf(applied)...)
	}
	return run
}

func (h *memoryHome) applyOne(one life.Resource) []*tfprotov6.Diagnostic {
	r := h.resource(one)
	before := *r
	c := r.planOnce(one.Arguments)
	if hasError(c.diagnostics) {
		return c.diagnostics
	}
	applied := r.carryOut(c)
	if h.incus.Killed() {
		*r = before
		return nil
	}
	return slices.Concat(c.diagnostics, applied)
}

// targeted returns a resource with those that it depends on, or all for the empty name.
func targeted(all []life.Resource, name string) []life.Resource {
	needed := []string{name}
	for _, r := range slices.Backward(all) {
		if name == "" || slices.Contains(needed, r.Name) {
			needed = append(append(needed, r.Name), r.After...)
		}
	}
	return slices.DeleteFunc(all, func(r life.Resource) bool { return !slices.Contains(needed, r.Name) })
}

func (h *memoryHome) resource(of life.Resource) *testResource {
	if h.resources[of.Name] == nil {
		none := tftypes.NewValue(h.schema.ResourceSchemas[of.Type].ValueType(), nil)
		h.resources[of.Name] = &testResource{world: h.world, kind: of.Type, state: none}
	}
	return h.resources[of.Name]
}

func messagesOf(diagnostics []*tfprotov6.Diagnostic) (all []life.Message) {
	for _, d := range diagnostics {
		all = append(all, life.Message{Title: d.Summary, Text: d.Detail, Error: d.Severity == tfprotov6.DiagnosticSeverityError})
	}
	return all
}

func (h *memoryHome) Version(instance string) string {
	i, _ := h.incus.Instance(instance)
	return i.Config[app.KeyVersion]
}

func contentOf(files map[string]string) string {
	return strings.Join(slices.Collect(maps.Values(files)), "")
}

func (h *memoryHome) Copies() (all []life.Copy) {
	for _, v := range h.incus.Volumes() {
		client := h.incus.Client(h.t).UseTarget(v.Location)
		all = append(all, life.Copy{Volume: v.Name, Config: v.Config, Content: contentOf(h.incus.VolumeFilesOn(v.Location, incustest.DefaultPool, v.Name))})
		snapshots, err := client.GetStoragePoolVolumeSnapshots(h.t.Context(), incustest.DefaultPool, v.Name)
		h.must(err)
		for _, one := range snapshots {
			files := h.incus.VolumeFilesOn(v.Location, incustest.DefaultPool, v.Name+"/"+one.Name)
			all = append(all, life.Copy{Volume: v.Name, Snapshot: one.Name, Config: v.Config, Content: contentOf(files)})
		}
	}
	return all
}

func (h *memoryHome) Folder(file string) string {
	return h.offsite.agents.Append(path.Join(libraryFolder, file), "")
}

func (h *memoryHome) Wait(d time.Duration) time.Time {
	h.pass(d)
	time.Sleep(d)
	return h.clock.Now()
}

func (h *memoryHome) BackUp(agent string) (err error) {
	for _, name := range h.incus.Names() {
		if strings.HasPrefix(name, agent) { // on a cluster, each node has one
			err = errors.Join(err, h.offsite.agents.RunNow(h.t.Context(), name))
		}
	}
	return err
}

func (h *memoryHome) Backups() (all []life.Backup) {
	for _, s := range h.repository.Snapshots() {
		all = append(all, life.Backup{ID: s.ID, Owner: s.Owner, Time: s.Time})
	}
	return all
}

func (h *memoryHome) Saved(id string) string {
	all := h.repository.Snapshots()
	at := slices.IndexFunc(all, func(s backuptest.Snapshot) bool { return s.ID == id })
	if at < 0 {
		h.t.Fatalf("backup %s is gone", id)
	}
	return contentOf(all[at].Files())
}
