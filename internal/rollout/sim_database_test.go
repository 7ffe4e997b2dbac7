package rollout_test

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
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// Versions of the simulated database.
const (
	oldMajor        = "16.4"
	oldMajorPatched = "16.5"
	newMajor        = "17.2"
	newMajorPatched = "17.3"
	failsRehearsal  = "17.7"
	failsConversion = "17.8"
	failsGate       = "17.9"
)

// accessFile contains "reject" if a server rejects clients.
const accessFile = "/etc/database/access"

// database simulates software that has one writer, and that must convert its data for a new major version, such as PostgreSQL. The running
// servers of a major version replicate synchronously. If they have no writer, they elect the one with the most rows, even if a stopped server
// has more. Clients write a row whenever the engine calls the App type. database reports a violation if:
//   - a version starts on the data of another major version
//   - two writers accept clients at the same time
//   - clients reach a writer that lacks a row
type database struct {
	fakeType
	s *sim

	mu      sync.Mutex
	writers map[int]string // by major version; names include the generation
	rows    int            // number of rows that clients have written
	major   int            // highest major version that an active instance has had
}

var (
	_ renderer.Clustered = (*database)(nil)
	_ renderer.Classer   = (*database)(nil)
	_ renderer.Reloader  = (*database)(nil)
	_ renderer.Upgrader  = (*database)(nil)
)

// tables is the content of a volume. major is 0 if no version can read it.
type tables struct{ major, rows int }

const tablesFormat = "major version %d, %d rows"

// databaseServer is a running instance of the database.
type databaseServer struct {
	incus.Instance
	tables
}

// asDatabase turns the App into a database with the version oldMajor. One replica is recreated in an update; several switch over.
func (s *sim) asDatabase(replicas int) {
	for _, v := range []string{oldMajor, oldMajorPatched, newMajor, newMajorPatched, failsRehearsal, failsConversion, failsGate} {
		s.server.AddImage("web/"+v, v)
	}
	s.desired = s.to(oldMajor)
	s.desired.App.Type = s.database.Type().Name
	s.desired.Rollout.AllowDowntime, s.desired.Rollout.KeepOldFor = true, 24*time.Hour
	s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	s.scaled(replicas)
	others := s.mayStop
	s.mayStop = func(i incus.Instance) bool { // an upgrade and a recreate update have downtime
		return replicas == 1 || i.Config[app.KeyUpgrade] != "" || others != nil && others(i)
	}
}

// Type has the name of an App type whose version rules include major upgrades.
func (*database) Type() renderer.Type {
	return renderer.Type{Name: "postgres", Versions: version.PostgreSQL, Class: app.Asymmetric}
}

func (*database) Class(a renderer.App) app.Class {
	if a.Replicas == 1 {
		return app.ExclusiveHolder
	}
	return app.Asymmetric
}

func (*database) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	return spec, spec.AddInPlaceFiles(renderer.File{Path: accessFile, Content: a.Params.String("access")})
}

func (d *database) Reload(ctx context.Context, machine renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	defer d.serve()
	return machine.PushFile(ctx, instance, spec.InPlace.Files[0])
}

func (d *database) Healthy(ctx context.Context, look renderer.Look, a renderer.App, t renderer.Target) error {
	d.serve()
	i, _ := d.s.server.Instance(t.Instance)
	switch {
	case i.Config[app.KeyVersion] == failsGate:
		return errors.New("the server has crashed")
	case d.read(i).major == 0:
		return errors.New("has no data")
	}
	return d.fakeType.Healthy(ctx, look, a, t)
}

func (d *database) Preflight(_ context.Context, c renderer.Cluster, step renderer.ClusterStep) error {
	if len(c.Running()) == 0 {
		return fmt.Errorf("no server is running: %s is not safe", step)
	}
	return nil
}

// Join gives a server without data a copy of the writer's data. In a new cluster, it creates the data.
func (d *database) Join(_ context.Context, c renderer.Cluster) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, _ := d.s.server.Instance(c.Self.Instance)
	if d.read(i).major != 0 {
		return nil
	}
	if c.Forming {
		defer clear(d.writers) // so that the writer doesn't depend on the order in which the servers join
	}
	if writer, ok := d.elect(d.servers())[majorOf(i)]; ok {
		return d.write(i, writer.tables)
	}
	if !c.Forming {
		return fmt.Errorf("no writer has major version %d", majorOf(i))
	}
	return d.write(i, tables{major: majorOf(i)})
}

func (d *database) Promote(_ context.Context, h renderer.Handover) error {
	d.serve()
	d.mu.Lock()
	defer d.mu.Unlock()
	from, _ := d.s.server.Instance(h.Blue.Instance)
	to, _ := d.s.server.Instance(h.Green.Instance)
	if d.writers[majorOf(to)] == withGeneration(from) {
		d.writers[majorOf(to)] = withGeneration(to)
	}
	return nil
}

func (*database) Leave(context.Context, renderer.Cluster) error { return nil }

func (*database) Order(_ context.Context, _ renderer.Cluster, keys []string) ([]string, error) {
	return keys, nil
}

func majorOf(i incus.Instance) int {
	text, _, _ := strings.Cut(i.Config[app.KeyVersion], ".")
	major, _ := strconv.Atoi(text)
	return major
}

// runsServer reports whether an instance belongs to the database, and is not the helper of an upgrade.
func (d *database) runsServer(i incus.Instance) bool {
	return i.Config[app.KeyType] == d.Type().Name && i.Config[app.KeyUpgrade] != string(app.Helper)
}

func (d *database) content(i incus.Instance) string {
	node, pool := dataPlace(i)
	content, _ := d.s.server.VolumeContentOn(node, pool, i.Devices["data"]["source"])
	return content
}

func (d *database) read(i incus.Instance) (t tables) {
	if _, err := fmt.Sscanf(d.content(i), tablesFormat, &t.major, &t.rows); err != nil {
		return tables{}
	}
	return t
}

func (d *database) write(i incus.Instance, t tables) error {
	node, pool := dataPlace(i)
	return d.s.server.SetVolumeContentOn(node, pool, i.Devices["data"]["source"], fmt.Sprintf(tablesFormat, t.major, t.rows))
}

// servers returns the running instances that can read their data. It also updates major.
func (d *database) servers() (all []databaseServer) {
	for _, i := range d.s.server.Instances() {
		if !d.runsServer(i) {
			continue
		}
		if i.Config[app.KeyPhase] == string(app.Active) {
			d.major = max(d.major, majorOf(i))
		}
		if t := d.read(i); i.Running() && t.major == majorOf(i) {
			all = append(all, databaseServer{i, t})
		}
	}
	return all
}

// elect returns the writer of each major version. Among equals, the last server wins, so that the writer is not always the first replica.
func (d *database) elect(servers []databaseServer) map[int]databaseServer {
	writers := map[int]databaseServer{}
	for _, one := range servers {
		if best, ok := writers[one.major]; !ok || one.rows >= best.rows {
			writers[one.major] = one
		}
	}
	for _, one := range servers {
		if d.writers[one.major] == withGeneration(one.Instance) {
			writers[one.major] = one
		}
	}
	for major, writer := range writers {
		d.writers[major] = withGeneration(writer.Instance)
	}
	return writers
}

// serve lets the clients write a row, if a writer accepts them.
func (d *database) serve() {
	d.mu.Lock()
	defer d.mu.Unlock()
	servers := d.servers()
	var open []databaseServer
	for _, writer := range d.elect(servers) {
		if access, _, _ := d.s.server.File(writer.Name, accessFile); string(access) != "reject" {
			open = append(open, writer)
		}
	}
	if len(open) > 1 {
		d.s.violated("%s and %s accept clients at the same time", open[0].Name, open[1].Name)
	}
	if len(open) != 1 {
		return
	}
	writer := open[0]
	if writer.rows < d.rows {
		d.s.violated("rows are lost: %s (%s) accepts clients with %d of %d rows", writer.Name, writer.Config[app.KeyVersion], writer.rows, d.rows)
	}
	if !d.onTrial(writer.Instance) {
		writer.rows++
		d.rows = writer.rows
	}
	for _, one := range servers {
		if one.major != writer.major {
			continue
		}
		if err := d.write(one.Instance, writer.tables); err != nil {
			d.s.violated("%v", err)
		}
	}
}

// onTrial reports whether a rollback may discard what clients write to an instance. That is documented for a new App and for a recreate
// update, but never allowed in a major upgrade.
func (d *database) onTrial(i incus.Instance) bool {
	if i.Config[app.KeyUpgrade] != "" {
		return false
	}
	return i.Config[app.KeyPhase] != string(app.Active) || slices.ContainsFunc(d.s.server.Instances(), func(other incus.Instance) bool {
		return d.runsServer(other) && other.Config[app.KeyReplica] == i.Config[app.KeyReplica] && other.Name != i.Name && majorOf(other) == majorOf(i)
	})
}

// starts reports a violation if an instance starts on data that it can't read.
func (d *database) starts(i incus.Instance) {
	if content := d.content(i); d.runsServer(i) && content != "" && d.read(i).major != majorOf(i) {
		d.s.violated("%s (%s) was started on a volume with %q", i.Name, i.Config[app.KeyVersion], content)
	}
}

// stops lets the clients write a last row before an upgrade stops a server. Copies and standbys that are older lack this row.
func (d *database) stops(i incus.Instance) {
	if role := app.UpgradeRole(i.Config[app.KeyUpgrade]); d.runsServer(i) && (role == app.OldWriter || role == app.NewWriter) {
		d.serve()
	}
}

// usableVersion returns a version that can read the App's data. Once an instance of the new major version was active, there is no way back.
func (d *database) usableVersion() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.servers(); strings.HasPrefix(newMajor, fmt.Sprint(d.major, ".")) {
		return newMajor
	}
	return oldMajor
}

// check reports a violation unless clients can write, all servers have all rows, and nothing remains of an upgrade except the old data.
func (d *database) check() {
	d.mu.Lock()
	before := d.rows
	d.mu.Unlock()
	d.serve()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.rows == before {
		d.s.violated("clients can't write: %s", d.s.has())
	}
	for _, i := range d.s.server.Instances() {
		if i.Config[app.KeyType] != d.Type().Name {
			continue
		}
		if got, want := d.read(i), (tables{d.major, d.rows}); got != want {
			d.s.violated("%s has the data %+v, want %+v", i.Name, got, want)
		}
		for _, key := range []string{app.KeyUpgrade, app.KeyStopping, app.KeyHeld} {
			if i.Config[key] != "" {
				d.s.violated("%s still has the tag %s = %s", i.Name, key, i.Config[key])
			}
		}
	}
}

// isOldData reports whether a volume is kept because it has the data of an earlier major version.
func (d *database) isOldData(v incus.StorageVolume) bool {
	return v.Config[app.KeyReplacedAt] != "" && d.usableVersion() == newMajor
}
