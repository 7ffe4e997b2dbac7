package provider_test

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/major"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/life"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// TestNothingIsLostInTheLifeOfAHomeServer runs the stories of package life in memory. LIVES=n runs n of them, and WORKLOADS=a,b
// chooses what each home begins with.
func TestNothingIsLostInTheLifeOfAHomeServer(t *testing.T) {
	t.Parallel()
	lives := 3
	if sample.Thorough() {
		lives = 10
	}
	if sample.Torture() {
		lives = 60
	}
	if asked, err := strconv.Atoi(os.Getenv("LIVES")); err == nil {
		lives = asked
	}

	for n := range lives {
		seed := sample.Seed() + n
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { liveInMemory(t, seed) })
		})
	}
	t.Logf("torture: runs=%d", lives)
}

func liveInMemory(t *testing.T, seed int) {
	t.Helper()
	t.Logf("SEED=%d LIVES=1 repeats this life", seed)
	dice := rand.New(rand.NewPCG(uint64(seed), 0))
	settings := life.Settings{
		Folder: t.TempDir(), ServerFolder: libraryFolder, Registry: strings.TrimPrefix(followedServer, "https://"), Repository: lifeRepository,
		HasNAS: true, Upgrades: true,
		Deadline: "14s", Clustered: seed%5 == 0 || os.Getenv("CLUSTERS") != "", Events: 4 + dice.IntN(9), Workloads: 1 + dice.IntN(5)/2,
	}
	if names := os.Getenv("WORKLOADS"); names != "" {
		settings.First = strings.Split(names, ",")
	}
	life.Live(t, newMemoryHome(t, []string{"btrfs", "zfs"}[seed%2], settings.Clustered), settings, dice)
}

const (
	libraryFolder  = "/srv/library"
	albumFolder    = libraryFolder + life.AlbumSuffix
	lifeRepository = "s3:https://s3.example.net/homelab/"
)

// memoryHome is a life.Server in memory. Clients write at each health check, and just before each stop.
type memoryHome struct {
	*world
	options      []incustest.Option
	clustered    bool
	members      []string                          // one without a name on a single server
	repositories map[string]*backuptest.Repository // by their addresses
	managed      []*managed
	round        func()
	full         atomic.Bool
	ear          *listener
	crashing     string // an instance

	mu     sync.Mutex
	builds []life.Build
	served map[string]bool // the instances that have had a write by a published port since their start
}

func newMemoryHome(t *testing.T, driver string, clustered bool) *memoryHome {
	h := &memoryHome{world: newWorld(t), members: []string{""}, repositories: map[string]*backuptest.Repository{}}
	for _, name := range []string{"offsite/", "second/"} {
		h.repositories[lifeRepository+name] = backuptest.NewRepository()
	}
	h.options = []incustest.Option{stackIncus, incustest.WithPool(incustest.DefaultPool, driver)}
	if clustered {
		h.options = append(h.options, incustest.WithMembers(life.Nodes...), incustest.WithGroup("manager", life.Nodes[0]))
	}
	h.clustered = clustered
	h.Lose()
	return h
}

func (h *memoryHome) Lose() {
	h.incus = incustest.New(h.options...)
	h.t.Cleanup(h.incus.Discard)
	h.served = map[string]bool{}
	if h.clustered {
		h.members = life.Nodes
	}

	h.agents = backuptest.NewRepository().Attach(h.incus, h.clock)
	for address, repository := range h.repositories {
		h.agents.Add(address, repository)
	}
	h.ear = &listener{world: h.world}
	h.incus.OnStart = h.start
	h.incus.OnExec = h.agents.Chain(h.exec)
	h.incus.OnStop = func(incus.Instance, incus.InstanceStatePut) error {
		h.round()
		return nil
	}

	for _, b := range h.builds {
		h.push(b)
	}
	h.serve(provider.Options{Version: "test", Transport: h.incus.Transport(), Registries: h.incus.Registry(), Clock: h.providerClock()})
}

func (h *memoryHome) Reboot() { h.must(h.incus.Reboot()) }

func (h *memoryHome) TakeAway(node string, how life.Absence) (back func()) {
	isEvacuated := how == life.Evacuated || how == life.Maintained
	if isEvacuated {
		h.incus.EvacuateMember(node)
	}
	if how != life.Evacuated {
		h.incus.OfflineMember(node)
	}

	return func() {
		if how == life.IsCutOff {
			h.incus.OnlineMember(node)
		} else {
			h.incus.BootMember(node)
		}
		if isEvacuated {
			h.must(h.incus.RestoreMember(node))
		}
	}
}

func (h *memoryHome) Join(node string) {
	h.incus.JoinMember(node)
	h.members = append(slices.Clone(h.members), node)
}

func (h *memoryHome) Listen(d time.Duration) (reports []string) {
	if h.crashing != "" {
		h.pass(max(time.Since(h.clock.Now()), 0)) // or else no time would pass for its restarts
	}
	for range d / monitor.Pause {
		h.incus.Crash(h.crashing)
		reports = append(reports, h.ear.listen(monitor.Pause)...)
	}
	return reports
}

func (h *memoryHome) Afflict(instance string, with life.Trouble) (cure func()) {
	switch with {
	case life.Dead:
		h.setStatus(instance, incus.StatusStopped)
		h.tagged(instance, map[string]string{"volatile.last_state.power": "STOPPED"}) // or else its node would seem to boot
	case life.Sick:
		h.incus.SetHealth(instance, launcher.Health{Status: launcher.Unhealthy})
	case life.Crashing:
		h.crashing = instance
	}
	return func() {
		h.crashing = ""
		h.incus.SetHealth(instance, launcher.Health{})
	}
}

func (h *memoryHome) FillPool() (free func()) {
	h.full.Store(true)
	return func() { h.full.Store(false) }
}

// needsSpace reports whether a request creates something in the pool.
func needsSpace(r incustest.Request) bool {
	creates := r.Path == "/1.0/instances" || r.Path == "/1.0/images" || strings.HasSuffix(r.Path, "/volumes/custom") || strings.HasSuffix(r.Path, "/snapshots")
	return r.Method == http.MethodPost && creates
}

func (h *memoryHome) Release(b life.Build) {
	h.builds = append(h.builds, b)
	h.push(b)
}

func (h *memoryHome) push(b life.Build) {
	h.incus.AddContainerImage(followedServer, b.Repository+":"+b.Tag, app.ImageConfig{
		Command: []string{"serve", b.Mark()}, Volumes: strings.Fields(b.Volume), Labels: map[string]string{"org.opencontainers.image.version": b.Version},
		Env: b.Variables(),
	})
}

// writesToAShare reads the lines from which the server's hook mounts the shares of an instance.
func writesToAShare(i incus.Instance) bool {
	return slices.ContainsFunc(strings.Split(i.Config["raw.lxc"], "\n"), func(line string) bool {
		return strings.HasPrefix(line, "#share\t") && !strings.HasSuffix(line, ",ro")
	})
}

func (h *memoryHome) start(i incus.Instance) error {
	time.Sleep(time.Second)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.served[i.Name] = false
	if strings.HasPrefix(i.Name, "sandbox-") && writesToAShare(i) {
		h.t.Errorf("%s can write to a share", i.Name)
	}
	if mountAt(i, life.DatabasePath) != nil && i.Config[app.KeyService] != "" {
		h.convert(i.Name, life.DatabasePath, life.BuildOf(i).Version, life.BuildOf(i).Version)
	}
	if mountAt(i, life.Library)["source"] == libraryFolder {
		h.agents.Append(path.Join(libraryFolder, life.StartsFile), life.BuildOf(i).Mark()+"\n")
	}
	return nil
}

// convert changes the format of a database's data. The test fails if the data has another format than from.
func (h *memoryHome) convert(instance, folder, from, to string) {
	file := path.Join(folder, "PG_VERSION")
	history, _ := h.incus.Append(instance, file, "")
	formats := strings.Fields(history)
	if len(formats) > 0 && formats[len(formats)-1] != from {
		h.t.Errorf("%s expects the format %s, but its data has had %s", instance, from, formats)
	}
	if len(formats) == 0 || from != to {
		h.incus.Append(instance, file, to+" ")
	}
}

// upgrade runs a script of package major.
func (h *memoryHome) upgrade(instance, script string) {
	const volume, dumped = "/homelab-ops-volume", "dump"
	i, _ := h.incus.Instance(instance)
	if version := i.Config["environment.PG_MAJOR"]; script == major.Dump {
		h.convert(instance, volume, version, dumped)
	} else {
		h.convert(instance, volume, dumped, version)
	}
	h.round()
}

// mountAt returns a writable disk; nil if the instance has none at the path.
func mountAt(i incus.Instance, at string) map[string]string {
	for _, device := range i.Devices {
		if device["path"] == at && at != "/" && device["readonly"] != "true" {
			return device
		}
	}
	return nil
}

func (h *memoryHome) exec(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
	switch script := c.Command[len(c.Command)-1]; {
	case script == major.Dump, script == major.Load:
		h.upgrade(c.Instance, script)
	case c.Command[0] == launcher.Toolbox:
		return h.useTool(c)
	case slices.Contains(c.Command, life.HealthCheck):
		return h.check(c.Instance), nil
	}
	return incus.ExecResult{}, nil
}

func (h *memoryHome) check(instance string) (result incus.ExecResult) {
	h.round()
	i, _ := h.incus.Instance(instance)
	login := i.Config["environment.LOGIN"]
	result.Stdout = []byte("login " + login + " " + base64.StdEncoding.EncodeToString([]byte("user:"+login)))

	h.mu.Lock()
	defer h.mu.Unlock()
	fails := map[life.Flaw]bool{life.Broken: true, life.LiveOnly: !strings.HasPrefix(i.Name, "sandbox-"), life.Late: h.served[i.Name]}
	if fails[life.BuildOf(i).Flaw] {
		result.ExitCode = 1
	}
	return result
}

// useTool looks into the folders of the server, copies the album, and unpacks a tar file with one entry.
func (h *memoryHome) useTool(c incustest.Command) (result incus.ExecResult, err error) {
	tools, _ := h.incus.Instance(c.Instance)
	at := c.Command[2]
	switch c.Command[1] {
	case launcher.Empty:
		if source := tools.Devices[path.Base(at)]["source"]; len(h.agents.Folder(source)) == 0 && source != albumFolder {
			result.Stdout = []byte(launcher.Empty)
		}
	case launcher.Clear:
		h.incus.WriteMounted(c.Instance, at, incustest.VolumeData{})
	case launcher.Copy:
		h.incus.Append(c.Instance, path.Join(at, "rows"), h.agents.Append(path.Join(albumFolder, "rows"), ""))
		result.Stdout = []byte(`{"entries":1}` + "\n")
	case launcher.Unpack:
		archive := tar.NewReader(bytes.NewReader(c.Stdin))
		entry, err := archive.Next()
		if err != nil {
			return result, err
		}
		content, err := io.ReadAll(archive)
		if err != nil {
			return result, err
		}
		h.incus.Append(c.Instance, path.Join(at, entry.Name), string(content))
		result.Stdout = []byte(`{"entries":1}` + "\n")
	}
	return result, nil
}

func (h *memoryHome) Serve(round func()) { h.round = round }

func (h *memoryHome) Send(w life.Write) bool {
	i, _ := h.incus.Instance(w.Instance)
	folder := path.Dir(w.File)
	mounted := mountAt(i, folder) != nil || mountAt(i, w.File) != nil
	if !i.Running() || !mounted || h.full.Load() || !h.leadsTo(w) {
		return false
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.served[i.Name] = h.served[i.Name] || w.Way == life.ByPort
	switch {
	case app.OfItsHost(mountAt(i, folder)):
		h.agents.Append(path.Join(mountAt(i, folder)["source"], path.Base(w.File)), w.Text)
		return true
	case w.Text == "":
		return h.incus.WriteMounted(w.Instance, folder, incustest.VolumeData{})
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
		return onAnyNode(life.ProxyPort, func(proxy string) bool { return proxy != "" && h.admits(proxy, w.Instance) })
	case life.ByDependent:
		return h.admits(w.Via, w.Instance)
	}
	return true
}

// admits reports whether one instance runs, and the firewall of another one lets it in.
func (h *memoryHome) admits(from, to string) bool {
	client, _ := h.incus.Instance(from)
	return client.Running() && h.firewallAdmits(from, to)
}

func (h *memoryHome) Instances() []incus.Instance { return h.incus.Instances() }

func contentOf(files map[string]string) string {
	return strings.Join(slices.Collect(maps.Values(files)), "")
}

func (h *memoryHome) Copies() (all []life.Copy) {
	for _, v := range h.incus.Volumes() {
		all = append(all, life.Copy{Volume: v, Content: contentOf(h.incus.VolumeFilesOn(v.Location, incustest.DefaultPool, v.Name))})
		for _, name := range h.incus.SnapshotsOn(v.Location, incustest.DefaultPool, v.Name) {
			files := h.incus.VolumeFilesOn(v.Location, incustest.DefaultPool, v.Name+"/"+name)
			all = append(all, life.Copy{Volume: v, Snapshot: name, Content: contentOf(files)})
		}
	}
	return all
}

func (h *memoryHome) Folder(file string) string {
	return h.agents.Append(path.Join(libraryFolder, file), "")
}

func (h *memoryHome) Wait(d time.Duration) time.Time {
	h.pass(d)
	time.Sleep(time.Until(h.clock.Now())) // the server has the time of the bubble
	return h.clock.Now()
}

func (h *memoryHome) BackUp(to life.Destination, night bool) (err error) {
	for _, name := range h.incus.Names() {
		switch {
		case name != to.Agent && !strings.HasPrefix(name, to.Agent+"-"): // on a cluster, each node has one
		case night:
			err = errors.Join(err, h.agents.RunScheduled(h.t.Context(), name))
		default:
			err = errors.Join(err, h.agents.RunNow(h.t.Context(), name))
		}
	}
	return err
}

func (h *memoryHome) Backups(in life.Destination) (all []life.Backup) {
	for _, s := range h.repositories[in.Repository].Snapshots() {
		all = append(all, life.Backup{ID: s.ID, Owner: s.Owner, Time: s.Time})
	}
	return all
}

func (h *memoryHome) Saved(in life.Destination, id string) string {
	all := h.repositories[in.Repository].Snapshots()
	return contentOf(all[slices.IndexFunc(all, func(s backuptest.Snapshot) bool { return s.ID == id })].Files())
}
