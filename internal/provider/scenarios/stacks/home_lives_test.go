package stacks_test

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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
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
		Folder: t.TempDir(), ServerFolder: libraryFolder, Registry: strings.TrimPrefix(FollowedServer, "https://"), Repository: lifeRepository,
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
	*World
	options      []incustest.Option
	clustered    bool
	members      []string                          // one without a name on a single server
	repositories map[string]*backuptest.Repository // by their addresses
	managed      []*managed
	round        func()
	full         atomic.Bool
	ear          *Listener
	crashing     string   // an instance
	wentDown     sync.Map // see life.Run

	mu       sync.Mutex
	builds   []life.Build
	versions map[string]string // by the fingerprints of the images
	served   map[string]bool   // the instances that have had a write by a published port since their start
}

func newMemoryHome(t *testing.T, driver string, clustered bool) *memoryHome {
	h := &memoryHome{World: NewWorld(t), members: []string{""}, repositories: map[string]*backuptest.Repository{}, versions: map[string]string{}}
	for _, name := range []string{"offsite/", "second/"} {
		h.repositories[lifeRepository+name] = backuptest.NewRepository()
	}
	h.options = []incustest.Option{StackIncus, incustest.WithPool(incustest.DefaultPool, driver)}
	if clustered {
		h.options = append(h.options, incustest.WithMembers(life.Nodes...), incustest.WithGroup("manager", life.Nodes[0]))
	}
	h.clustered = clustered
	h.Lose()
	return h
}

func (h *memoryHome) Lose() {
	h.Incus = incustest.New(h.options...)
	h.T.Cleanup(h.Incus.Discard)
	h.served = map[string]bool{}
	if h.clustered {
		h.members = life.Nodes
	}

	h.Agents = backuptest.NewRepository().Attach(h.Incus, h.Clock)
	for address, repository := range h.repositories {
		h.Agents.Add(address, repository)
	}
	h.ear = &Listener{World: h.World}
	h.Incus.OnStart = h.start
	h.Incus.OnExec = h.Agents.Chain(h.exec)
	h.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		h.noteStop(i)
		h.round()
		return nil
	}

	for _, b := range h.builds {
		h.push(b)
	}
	h.World.Serve(provider.Options{Version: "test", Transport: h.Incus.Transport(), Registries: h.Incus.Registry(), Clock: h.ProviderClock()})
}

func (h *memoryHome) noteStop(stopping incus.Instance) {
	serves := func(i incus.Instance) bool {
		return i.Running() && i.Config[app.KeyPhase] == string(app.Active) && i.Config[app.KeyApp] == stopping.Config[app.KeyApp]
	}
	isOther := func(i incus.Instance) bool { return i.Name != stopping.Name && serves(i) }
	if stopping.Config[app.KeyPhase] == string(app.Active) && !slices.ContainsFunc(h.Incus.Instances(), isOther) {
		h.wentDown.Store(stopping.Config[app.KeyApp], true)
	}
}

func (h *memoryHome) Reboot() { h.Must(h.Incus.Reboot()) }

func (h *memoryHome) TakeAway(node string, how life.Absence) (back func()) {
	isEvacuated := how == life.Evacuated || how == life.Maintained
	if isEvacuated {
		h.Incus.EvacuateMember(node)
	}
	if how != life.Evacuated {
		h.Incus.OfflineMember(node)
	}

	return func() {
		if how == life.IsCutOff {
			h.Incus.OnlineMember(node)
		} else {
			h.Incus.BootMember(node)
		}
		if isEvacuated {
			h.Must(h.Incus.RestoreMember(node))
		}
	}
}

func (h *memoryHome) Join(node string) {
	h.Incus.JoinMember(node)
	h.members = append(slices.Clone(h.members), node)
}

func (h *memoryHome) Listen(d time.Duration) (reports []string) {
	if h.crashing != "" {
		h.Pass(max(time.Since(h.Clock.Now()), 0)) // or else no time would pass for its restarts
	}
	for range d / monitor.PollInterval {
		h.Incus.Crash(h.crashing)
		reports = append(reports, h.ear.Listen(monitor.PollInterval)...)
	}
	return reports
}

func (h *memoryHome) Afflict(instance string, with life.Trouble) (cure func()) {
	switch with {
	case life.Dead:
		h.SetStatus(instance, incus.StatusStopped)
		h.Tagged(instance, map[string]string{"volatile.last_state.power": "STOPPED"}) // or else its node would seem to boot
	case life.Sick:
		h.Incus.SetHealth(instance, launcher.Health{Status: launcher.Unhealthy})
	case life.Crashing:
		h.crashing = instance
	}
	return func() {
		h.crashing = ""
		h.Incus.SetHealth(instance, launcher.Health{})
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
	fingerprint, _ := h.Incus.AddContainerImage(FollowedServer, b.Repository+":"+b.Tag, app.ImageConfig{
		Command: []string{"serve", b.Mark()}, Volumes: strings.Fields(b.Volume), Labels: map[string]string{"org.opencontainers.image.version": b.Version},
		Env: b.Variables(),
	})

	h.mu.Lock()
	defer h.mu.Unlock()
	h.versions[fingerprint] = b.Version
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
		h.T.Errorf("%s can write to a share", i.Name)
	}
	if mountAt(i, life.Library)["source"] == libraryFolder {
		h.Agents.Append(path.Join(libraryFolder, life.StartsFile), life.BuildOf(i).Mark()+"\n")
	}
	return nil
}

// convert changes the format of a database's data. The test fails if the data has another format than from.
func (h *memoryHome) convert(instance, folder, from, to string) {
	file := path.Join(folder, "formats")
	history, _ := h.Incus.Append(instance, file, "")
	formats := strings.Fields(history)
	if len(formats) > 0 && formats[len(formats)-1] != from {
		h.T.Errorf("%s expects the format %s, but its data has had %s", instance, from, formats)
	}
	if len(formats) == 0 || from != to {
		h.Incus.Append(instance, file, to+" ")
	}
}

// upgrade runs a script of package major.
func (h *memoryHome) upgrade(instance, script string) {
	const volume, dumped = "/homelab-ops-volume", "dump"
	i, _ := h.Incus.Instance(instance)
	h.mu.Lock()
	version := h.versions[i.Config["volatile.base_image"]]
	h.mu.Unlock()

	if script == major.Dump {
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
	i, _ := h.Incus.Instance(instance)
	login := i.Config["environment.LOGIN"]
	result.Stdout = []byte("login " + login + " " + base64.StdEncoding.EncodeToString([]byte("user:"+login)))

	h.mu.Lock()
	defer h.mu.Unlock()
	if mountAt(i, life.DatabasePath) != nil && i.Config[app.KeyService] != "" {
		h.convert(instance, life.DatabasePath, life.BuildOf(i).Version, life.BuildOf(i).Version)
	}

	fails := map[life.Flaw]bool{life.Broken: true, life.LiveOnly: !strings.HasPrefix(i.Name, "sandbox-"), life.Late: h.served[i.Name]}
	if fails[life.BuildOf(i).Flaw] {
		result.ExitCode = 1
	}
	return result
}

// useTool looks into the folders of the server, copies the album, and unpacks a tar file with one entry.
func (h *memoryHome) useTool(c incustest.Command) (result incus.ExecResult, err error) {
	tools, _ := h.Incus.Instance(c.Instance)
	at := c.Command[2]
	switch c.Command[1] {
	case launcher.Empty:
		if source := tools.Devices[path.Base(at)]["source"]; len(h.Agents.Folder(source)) == 0 && source != albumFolder {
			result.Stdout = []byte(launcher.Empty)
		}
	case launcher.Clear:
		h.Incus.WriteMounted(c.Instance, at, incustest.VolumeData{})
	case launcher.Copy:
		h.Incus.Append(c.Instance, path.Join(at, "rows"), h.Agents.Append(path.Join(albumFolder, "rows"), ""))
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
		h.Incus.Append(c.Instance, path.Join(at, entry.Name), string(content))
		result.Stdout = []byte(`{"entries":1}` + "\n")
	}
	return result, nil
}

func (h *memoryHome) Serve(round func()) { h.round = round }

func (h *memoryHome) Send(w life.Write) bool {
	i, _ := h.Incus.Instance(w.Instance)
	folder := path.Dir(w.File)
	mounted := mountAt(i, folder) != nil || mountAt(i, w.File) != nil
	if !i.Running() || !mounted || h.full.Load() || !h.leadsTo(w) {
		return false
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.served[i.Name] = h.served[i.Name] || w.Way == life.ByPort
	switch {
	case app.IsHostPath(mountAt(i, folder)):
		h.Agents.Append(path.Join(mountAt(i, folder)["source"], path.Base(w.File)), w.Text)
		return true
	case w.Text == "":
		return h.Incus.WriteMounted(w.Instance, folder, incustest.VolumeData{})
	}
	_, acknowledged := h.Incus.Append(w.Instance, w.File, w.Text)
	return acknowledged
}

// leadsTo reports whether the way of a write is open, by the devices and the firewalls on the server.
func (h *memoryHome) leadsTo(w life.Write) bool {
	onAnyNode := func(port int, wanted func(instance string) bool) bool {
		return slices.ContainsFunc(h.members, func(node string) bool { return wanted(h.Incus.PortLeadsTo(node, "tcp", incustest.HostAddress, port)) })
	}
	switch w.Way {
	case life.ByPort:
		return onAnyNode(life.ShopPort, func(instance string) bool { return instance == w.Instance })
	case life.ByProxy:
		return onAnyNode(life.ProxyPort, func(proxy string) bool { return proxy != "" && h.admits(proxy, w.Instance) })
	case life.ByDependent: // the client connects to the address of the dependent instance, which may be holding back its own clients
		return !h.holdOf(w.Via).Blocks && h.admits(w.Via, w.Instance)
	}
	return !h.holdOf(w.Instance).Blocks
}

// admits reports whether one instance runs, and the firewall of another one lets it in.
func (h *memoryHome) admits(from, to string) bool {
	client, _ := h.Incus.Instance(from)
	hold, ttl := h.holdOf(to), h.holdOf(from).TTL()
	passesHold := !hold.Blocks || slices.Contains(hold.Admits, app.BridgeRange) || (ttl != 0 && ttl <= hold.HighestTTL())
	return client.Running() && h.FirewallAdmits(from, to) && passesHold
}

func (h *memoryHome) holdOf(name string) launcher.Hold {
	i, _ := h.Incus.Instance(name)
	return launcher.ParseHold(i.Config[launcher.HoldKey])
}

func (h *memoryHome) Instances() []incus.Instance { return h.Incus.Instances() }

func contentOf(files map[string]string) string {
	return strings.Join(slices.Collect(maps.Values(files)), "")
}

func (h *memoryHome) Copies() (all []life.Copy) {
	for _, v := range h.Incus.Volumes() {
		all = append(all, life.Copy{Volume: v, Content: contentOf(h.Incus.VolumeFilesOn(v.Location, incustest.DefaultPool, v.Name))})
		for _, name := range h.Incus.SnapshotsOn(v.Location, incustest.DefaultPool, v.Name) {
			files := h.Incus.VolumeFilesOn(v.Location, incustest.DefaultPool, v.Name+"/"+name)
			all = append(all, life.Copy{Volume: v, Snapshot: name, Content: contentOf(files)})
		}
	}
	return all
}

func (h *memoryHome) Folder(file string) string {
	return h.Agents.Append(path.Join(libraryFolder, file), "")
}

func (h *memoryHome) Wait(d time.Duration) time.Time {
	h.Pass(d)
	time.Sleep(time.Until(h.Clock.Now())) // the server has the time of the bubble
	return h.Clock.Now()
}

func (h *memoryHome) BackUp(to life.Destination, night bool) (err error) {
	for _, name := range h.Incus.Names() {
		switch {
		case name != to.Agent && !strings.HasPrefix(name, to.Agent+"-"): // on a cluster, each node has one
		case night:
			err = errors.Join(err, h.Agents.RunScheduled(h.T.Context(), name))
		default:
			err = errors.Join(err, h.Agents.RunNow(h.T.Context(), name))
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
