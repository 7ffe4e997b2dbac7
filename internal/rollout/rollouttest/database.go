package rollouttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Versions of the simulated database. An upgrade to one of the last three fails at the step in its name.
const (
	OldMajor        = "16.4"
	OldMajorPatched = "16.5"
	NewMajor        = "17.2"
	NewMajorPatched = "17.3"
	FailsRehearsal  = "17.7"
	FailsConversion = "17.8"
	FailsGate       = "17.9"
)

// accessFile is the configuration file of a database server. If it contains "reject", the server rejects clients.
const accessFile = "/etc/database/access"

// Database simulates software that has one writer, and that must convert its data for a new major version, such as PostgreSQL. The running
// servers of a major version replicate synchronously. If they have no writer, they elect the one with the most rows, even if a stopped server
// has more. Database is also the App type, and a simulated client writes a row whenever the engine calls Healthy, Reload or Promote.
//
// Database reports a violation, which fails the test, if:
//   - a version starts on the data of another major version
//   - two writers accept clients at the same time
//   - clients reach a writer that lacks a row
type Database struct {
	FakeType
	sim *Sim

	mu      sync.Mutex
	writers map[int]string // the name of the writer, including its generation, keyed by major version
	rows    int            // number of rows that clients have written
	major   int            // highest major version that an active instance has had
}

var (
	_ renderer.Clustered = (*Database)(nil)
	_ renderer.Classer   = (*Database)(nil)
	_ renderer.Reloader  = (*Database)(nil)
	_ renderer.Upgrader  = (*Database)(nil)
)

// volumeData is the simulated content of a data volume. major is the version that can read the data, or 0 if none can.
type volumeData struct{ major, rows int }

// volumeDataFormat is how volumeData is stored as the text content of a fake volume.
const volumeDataFormat = "major version %d, %d rows"

// databaseServer is a running instance of the database.
type databaseServer struct {
	incus.Instance
	volumeData
}

// AsDatabase configures the simulated App as a database with the version OldMajor. With one replica, an update recreates the instance. With several,
// it uses a switchover.
func (s *Sim) AsDatabase(replicas int) {
	for _, v := range []string{OldMajor, OldMajorPatched, NewMajor, NewMajorPatched, FailsRehearsal, FailsConversion, FailsGate} {
		s.Server.AddImage("web/"+v, v)
	}

	s.Desired = s.To(OldMajor)
	s.Desired.App.Type = s.Database.Type().Name
	s.Desired.Rollout.AllowDowntime, s.Desired.Rollout.KeepOldFor = true, 24*time.Hour
	s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	s.Scaled(replicas)

	previousMayStop := s.MayStop
	s.MayStop = func(i incus.Instance) bool { // an upgrade and a recreate update have downtime
		return replicas == 1 || i.Config[app.KeyUpgrade] != "" || (previousMayStop != nil && previousMayStop(i))
	}
}

// Type implements renderer.Renderer. It uses the name and the version rules of PostgreSQL, because those include major upgrades.
func (*Database) Type() renderer.Type {
	return renderer.Type{Name: "postgres", Versions: version.PostgreSQL, Class: app.Asymmetric}
}

// Class implements renderer.Classer.
func (*Database) Class(a renderer.App) app.Class {
	if a.Replicas == 1 {
		return app.ExclusiveHolder
	}
	return app.Asymmetric
}

// Desired implements renderer.Renderer.
func (*Database) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	return spec, spec.AddInPlaceFiles(renderer.File{Path: accessFile, Content: a.Params.String("access")})
}

// Reload implements renderer.Reloader.
func (d *Database) Reload(ctx context.Context, machine renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	defer d.simulateWrite()
	return machine.PushFile(ctx, instance, spec.InPlace.Files[0])
}

// Healthy implements renderer.Renderer.
func (d *Database) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	d.simulateWrite()
	i, _ := d.sim.Server.Instance(t.Instance)
	switch {
	case i.Config[app.KeyVersion] == FailsGate:
		return errors.New("the server has crashed")
	case d.readData(i).major == 0:
		return errors.New("has no data")
	}
	return d.FakeType.Healthy(ctx, look, a, t)
}

// Preflight implements renderer.Clustered.
func (d *Database) Preflight(_ context.Context, c renderer.Cluster, step renderer.ClusterStep) error {
	if len(c.Running()) == 0 {
		return fmt.Errorf("no server is running: %s is not safe", step)
	}
	return nil
}

// Join gives a server without data a copy of the writer's data. In a new cluster, it creates the data.
func (d *Database) Join(_ context.Context, c renderer.Cluster) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, _ := d.sim.Server.Instance(c.Self.Instance)
	if d.readData(i).major != 0 {
		return nil
	}

	if c.Forming {
		defer clear(d.writers) // so that the writer doesn't depend on the order in which the servers join
	}
	if writer, ok := d.elect(d.servers())[majorOf(i)]; ok {
		return d.writeData(i, writer.volumeData)
	}
	if !c.Forming {
		return fmt.Errorf("no writer has major version %d", majorOf(i))
	}
	return d.writeData(i, volumeData{major: majorOf(i)})
}

// Promote implements renderer.Renderer. If the old instance (Blue) is the writer, the new one (Green) takes over that role.
func (d *Database) Promote(_ context.Context, h renderer.Handover) error {
	d.simulateWrite()
	d.mu.Lock()
	defer d.mu.Unlock()
	from, _ := d.sim.Server.Instance(h.Blue.Instance)
	to, _ := d.sim.Server.Instance(h.Green.Instance)
	if d.writers[majorOf(to)] == withGeneration(from) {
		d.writers[majorOf(to)] = withGeneration(to)
	}
	return nil
}

// Leave implements renderer.Clustered.
func (*Database) Leave(context.Context, renderer.Cluster) error { return nil }

// Order implements renderer.Clustered.
func (*Database) Order(_ context.Context, _ renderer.Cluster, keys []string) ([]string, error) {
	return keys, nil
}

func majorOf(i incus.Instance) int {
	text, _, _ := strings.Cut(i.Config[app.KeyVersion], ".")
	major, _ := strconv.Atoi(text)
	return major
}

// runsServer reports whether an instance belongs to the database, and is not the temporary instance in which a major upgrade converts the data.
func (d *Database) runsServer(i incus.Instance) bool {
	return i.Config[app.KeyType] == d.Type().Name && i.Config[app.KeyUpgrade] != string(app.Helper)
}

func (d *Database) content(i incus.Instance) string {
	node, pool := DataPlace(i)
	content, _ := d.sim.Server.VolumeContentOn(node, pool, i.Devices["data"]["source"])
	return content
}

func (d *Database) readData(i incus.Instance) (t volumeData) {
	if _, err := fmt.Sscanf(d.content(i), volumeDataFormat, &t.major, &t.rows); err != nil {
		return volumeData{}
	}
	return t
}

func (d *Database) writeData(i incus.Instance, t volumeData) error {
	node, pool := DataPlace(i)
	return d.sim.Server.SetVolumeContentOn(node, pool, i.Devices["data"]["source"], fmt.Sprintf(volumeDataFormat, t.major, t.rows))
}

// servers returns the running instances that can read their data. It also updates d.major.
func (d *Database) servers() (all []databaseServer) {
	for _, i := range d.sim.Server.Instances() {
		if !d.runsServer(i) {
			continue
		}
		if i.Config[app.KeyPhase] == string(app.Active) {
			d.major = max(d.major, majorOf(i))
		}
		if t := d.readData(i); i.Running() && t.major == majorOf(i) {
			all = append(all, databaseServer{i, t})
		}
	}
	return all
}

// elect returns the writer of each major version, and records it in d.writers. A writer that is still running keeps its role. Otherwise the server
// with the most rows wins, and among equals the last one, so that the writer is not always the first replica.
func (d *Database) elect(servers []databaseServer) map[int]databaseServer {
	writers := map[int]databaseServer{}
	for _, server := range servers {
		if best, ok := writers[server.major]; !ok || server.rows >= best.rows {
			writers[server.major] = server
		}
	}
	for _, server := range servers {
		if d.writers[server.major] == withGeneration(server.Instance) {
			writers[server.major] = server
		}
	}
	for major, writer := range writers {
		d.writers[major] = withGeneration(writer.Instance)
	}
	return writers
}

// simulateWrite simulates a client that writes one row, if a writer accepts clients, and replicates the row. It reports a violation if two writers
// accept clients, or if the writer has lost rows.
func (d *Database) simulateWrite() {
	d.mu.Lock()
	defer d.mu.Unlock()

	servers := d.servers()
	var accepting []databaseServer
	for _, writer := range d.elect(servers) {
		if access, _, _ := d.sim.Server.File(writer.Name, accessFile); string(access) != "reject" {
			accepting = append(accepting, writer)
		}
	}
	if len(accepting) > 1 {
		d.sim.Violated("%s and %s accept clients at the same time", accepting[0].Name, accepting[1].Name)
	}
	if len(accepting) != 1 {
		return
	}

	writer := accepting[0]
	if writer.rows < d.rows {
		d.sim.Violated("rows are lost: %s (%s) accepts clients with %d of %d rows", writer.Name, writer.Config[app.KeyVersion], writer.rows, d.rows)
	}
	if !d.mayLoseWrites(writer.Instance) { // write only rows that must survive, so that a permitted loss causes no violation
		writer.rows++
		d.rows = writer.rows
	}
	for _, server := range servers {
		if server.major != writer.major {
			continue
		}
		if err := d.writeData(server.Instance, writer.volumeData); err != nil {
			d.sim.Violated("%v", err)
		}
	}
}

// mayLoseWrites reports whether a rollback may discard what clients write to an instance. That is documented behavior for a new App and for a
// recreate update, but is never allowed in a major upgrade.
func (d *Database) mayLoseWrites(i incus.Instance) bool {
	if i.Config[app.KeyUpgrade] != "" {
		return false
	}

	// A rollback is possible while i is not promoted, or while the instance that it replaces still exists.
	isRollbackTarget := func(other incus.Instance) bool {
		return d.runsServer(other) && other.Config[app.KeyReplica] == i.Config[app.KeyReplica] && other.Name != i.Name && majorOf(other) == majorOf(i)
	}
	return i.Config[app.KeyPhase] != string(app.Active) || slices.ContainsFunc(d.sim.Server.Instances(), isRollbackTarget)
}

// onStart reports a violation if an instance starts on data that it can't read.
func (d *Database) onStart(i incus.Instance) {
	if content := d.content(i); d.runsServer(i) && content != "" && d.readData(i).major != majorOf(i) {
		d.sim.Violated("%s (%s) was started on a volume with %q", i.Name, i.Config[app.KeyVersion], content)
	}
}

// onStop writes one last row before an upgrade stops a writer. An upgrade that used an earlier copy of the data, or a standby that was stopped
// earlier, would lose this row and so cause a violation.
func (d *Database) onStop(i incus.Instance) {
	if role := app.UpgradeRole(i.Config[app.KeyUpgrade]); d.runsServer(i) && (role == app.OldWriter || role == app.NewWriter) {
		d.simulateWrite()
	}
}

// UsableVersion returns a version that can read the App's data: NewMajor once an instance of that major version has been active, and otherwise
// OldMajor.
func (d *Database) UsableVersion() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.servers() // updates d.major
	if strings.HasPrefix(NewMajor, fmt.Sprint(d.major, ".")) {
		return NewMajor
	}
	return OldMajor
}

// Check reports a violation unless clients can write, all servers have all rows, and nothing remains of an upgrade except the old data.
func (d *Database) Check() {
	d.mu.Lock()
	before := d.rows
	d.mu.Unlock()
	d.simulateWrite()
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.rows == before {
		d.sim.Violated("clients can't write: %s", d.sim.Has())
	}
	for _, i := range d.sim.Server.Instances() {
		if i.Config[app.KeyType] != d.Type().Name {
			continue
		}
		if got, want := d.readData(i), (volumeData{d.major, d.rows}); got != want {
			d.sim.Violated("%s has the data %+v, want %+v", i.Name, got, want)
		}
		for _, key := range []string{app.KeyUpgrade, app.KeyStopping, app.KeySuspension} {
			if i.Config[key] != "" {
				d.sim.Violated("%s still has the tag %s = %s", i.Name, key, i.Config[key])
			}
		}
	}
}

// IsOldData reports whether a volume is kept on purpose after an upgrade, because it holds the data of the earlier major version.
func (d *Database) IsOldData(v incus.StorageVolume) bool {
	return v.Config[app.KeyReplacedAt] != "" && d.UsableVersion() == NewMajor
}

// MustCreateDatabase creates a database that has rows.
func (s *Sim) MustCreateDatabase(replicas int) {
	s.T.Helper()
	s.AsDatabase(replicas)
	s.MustCreate()
	s.Database.Check()
}

// CheckDatabase reports a violation unless each replica has exactly one instance, which is active and runs the given version, the endpoint points to
// an instance, and Database.Check passes.
func (s *Sim) CheckDatabase(version string) {
	var want, got []string
	for _, m := range s.Desired.ReplicaList() {
		want = append(want, m.Key+" active Running "+version)
	}
	for _, i := range s.Server.Instances() {
		got = append(got, fmt.Sprint(i.Config[app.KeyReplica], " ", i.Config[app.KeyPhase], " ", i.Status, " ", i.Config[app.KeyVersion]))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.Violated("the instances are %q, want %q", got, want)
	}

	// The App's endpoint is implemented as an Incus network forward.
	forward, _ := s.Server.Forward(incustest.DefaultNetwork, Listen)
	isTarget := func(name string) bool { return s.Server.Address(name) == forward.Ports[0].TargetAddress }
	if len(forward.Ports) == 0 || !slices.ContainsFunc(s.Names(), isTarget) {
		s.Violated("the endpoint points to no instance: %s", s.Has())
	}
	s.Database.Check()
}

// ReplicatedFolders implements renderer.Clustered.
func (*Database) ReplicatedFolders(renderer.App) []string { return []string{"/"} }
