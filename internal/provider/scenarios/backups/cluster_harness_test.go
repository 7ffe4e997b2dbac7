package backups_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// replicated is an App type whose members have the same file of rows. As in a real database, a member that joins takes the latest data that it
// finds among its peers, so that a stray member of another cluster would undo a restore.
type replicated struct{ world **World }

func (replicated) Type() renderer.Type {
	return renderer.Type{
		Name: "replicated", Class: app.QuorumMember, Versions: postgres.Renderer{}.Type().Versions,
		Params: []renderer.Param{{Name: "archive", Kind: renderer.String}},
	}
}

func (replicated) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	return renderer.Base(a, id), nil
}

func (replicated) Healthy(ctx context.Context, look renderer.Prober, _ renderer.App, t renderer.Target) error {
	return look.Exec(ctx, t, renderer.ExecProbe{Command: []string{"healthy"}})
}

func (replicated) Promote(context.Context, renderer.Handover) error { return nil }
func (replicated) Preflight(context.Context, renderer.Cluster, renderer.ClusterStep) error {
	return nil
}
func (replicated) Leave(context.Context, renderer.Cluster) error { return nil }

func (replicated) Order(_ context.Context, _ renderer.Cluster, keys []string) ([]string, error) {
	return keys, nil
}

func (replicated) Source(a renderer.App) renderer.Source {
	return renderer.Source{Path: "/data", Command: []string{"is-source"}, Archive: a.Params.String("archive")}
}

func (r replicated) Found(_ context.Context, c renderer.Cluster) error {
	if c.Restored && r.latestRows(c) == "" {
		return errors.New("the restored volume has no rows")
	}
	return nil
}

func (r replicated) Join(_ context.Context, c renderer.Cluster) error {
	server := (*r.world).Incus
	data, _ := server.ReadMounted(c.Self.Instance, "/data")
	server.WriteMounted(c.Self.Instance, "/data", data.With(map[string]string{"/rows": r.latestRows(c)}))
	return nil
}

func (replicated) Audit(ctx context.Context, machine renderer.Machine, instance string) app.Warnings {
	if flaw, _, _ := machine.ReadFile(ctx, instance, "/flaw"); flaw != "" {
		return app.Warnings{{Title: "Flawed software", Text: flaw}}
	}
	return nil
}

// conditionFile has the condition of a member. A member that joins doesn't copy it.
const conditionFile = "/data/condition"

func (r replicated) Inspect(_ context.Context, c renderer.Cluster) renderer.Inspection {
	conditions := map[string]renderer.Member{
		"":            {Condition: renderer.Healthy},
		"cloning":     {Condition: renderer.CatchingUp},
		"cut off":     {Condition: renderer.Failing},
		"diverged":    {Condition: renderer.Broken},
		"left behind": {Condition: renderer.Broken, Expendable: true},
	}
	members := map[string]renderer.Member{}
	for _, peer := range c.Running() {
		text, _ := (*r.world).Incus.Append(peer.Instance, conditionFile, "")
		members[peer.Instance] = conditions[text]
	}
	return renderer.Inspection{Members: members}
}

func (r replicated) latestRows(c renderer.Cluster) (latest string) {
	for _, peer := range c.Running() {
		if rows, _ := (*r.world).Incus.Append(peer.Instance, Rows, ""); len(rows) > len(latest) {
			latest = rows
		}
	}
	return latest
}

// database is an App of type replicated on three nodes, with its backup.
type database struct {
	*TestResource
	types   *renderer.Registry
	offsite *Offsite
	config  Values

	replayFails bool // see loggedDatabase

	mu       sync.Mutex
	isSource func(node string) bool // is called each time that an agent asks a member
}

// newDatabase returns the App before its first apply. Its source is on m2.
func newDatabase(t *testing.T, repository *backuptest.Repository) *database {
	t.Helper()
	return newDatabaseOn(t, repository, HomeCluster)
}

func newDatabaseOn(t *testing.T, repository *backuptest.Repository, server []incustest.Option) *database {
	t.Helper()
	var w *World
	types, err := renderer.NewRegistry(replicated{&w}, generic.Stateless{})
	if err != nil {
		t.Fatal(err)
	}
	w = NewWorldOf(t, types, append(slices.Clone(server), StackIncus, incustest.WithPool("plain", "dir"))...)
	w.Configure(Values{"lock_timeout": "2m"})
	for _, version := range []string{"17.5", "17.6", "18.1"} {
		w.Incus.AddImage("db/"+version, version)
	}

	d := &database{TestResource: w.App(), types: types}
	d.leadsOn("m2")
	d.config = BackedUp(Values{
		"name": "db", "type": "replicated", "image": "db/17.5", "replicas": 3, "volumes": Values{"data": Values{"path": "/data"}},
		"rollout": Values{"min_healthy_time": "1s", "settle_time": "0s", "drain_timeout": "0s"},
	})

	others := w.Incus.OnExec
	w.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Command[0] != "is-source" {
			return others(ctx, c)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		if member, _ := w.Incus.Instance(c.Instance); !d.isSource(member.Location) {
			return incus.ExecResult{ExitCode: 1, Stderr: []byte("it is a standby")}, nil
		}
		return incus.ExecResult{}, nil
	}
	d.offsite = w.RunningOffsite(repository)
	return d
}

// backedUpDatabase returns a database with the rows "a" in a backup, and "ab" now.
func backedUpDatabase(t *testing.T) *database {
	t.Helper()
	d := newDatabase(t, backuptest.NewRepository())
	d.MustApply(d.config)
	d.write("a")
	d.Must(d.backUpOn("m2"))
	d.write("b")
	return d
}

func (d *database) leadsOn(source string) {
	d.isSource = func(node string) bool { return node == source }
}

// leadsOnUntil moves the source when it is asked once more than some times.
func (d *database) leadsOnUntil(source string, answers int, next string) {
	d.isSource = func(node string) bool {
		if node != source {
			return false
		}
		if answers--; answers < 0 {
			d.leadsOn(next)
		}
		return answers >= 0
	}
}

func (d *database) backUpOn(node string) error {
	return d.Agents.RunNow(d.T.Context(), TheAgent+"-"+node)
}

// night runs the schedule of some agents, one after the other.
func (d *database) night(nodes ...string) (err error) {
	d.PassUntil(3, 30)
	for _, node := range nodes {
		err = errors.Join(err, d.Agents.RunScheduled(d.T.Context(), TheAgent+"-"+node))
	}
	return err
}

// members returns the instances of an App.
func (d *database) members(name string) (names []string) {
	for _, i := range d.Incus.Instances() {
		if i.Config[app.KeyApp] == name {
			names = append(names, i.Name)
		}
	}
	return names
}

func (d *database) write(row string) {
	for _, member := range d.members("db") {
		d.Appends(member, Rows, row)
	}
}

// has checks the number of an App's instances, and the rows of each.
func (d *database) has(name string, count int, rows string) {
	d.T.Helper()
	members := d.members(name)
	if len(members) != count {
		d.T.Errorf("%s has the instances %v, want %d", name, members, count)
	}
	for _, member := range members {
		d.Sees(member, Rows, rows)
	}
}

// saved checks the rows in the backups, newest first.
func (d *database) saved(want ...string) {
	d.T.Helper()
	var got []string
	for _, s := range d.offsite.Repository.Snapshots() {
		got = append(got, s.Files()["db-data/rows"])
	}
	if !slices.Equal(got, want) {
		d.T.Errorf("the backups have %q, want %q", got, want)
	}
}

// returning returns the configuration with the latest backup as its restore point.
func (d *database) returning() Values {
	return With(d.config, "restore_point", app.BackupPoint(d.offsite.Repository.Snapshots()[0].ID))
}

// volumesWith returns how many volumes have exactly some rows.
func (d *database) volumesWith(rows string) (count int) {
	for _, v := range d.Incus.Volumes() {
		if d.Incus.VolumeFilesOn(v.Location, incustest.DefaultPool, v.Name)["/rows"] == rows {
			count++
		}
	}
	return count
}

// ReplicatedFolders implements renderer.Clustered.
func (replicated) ReplicatedFolders(renderer.App) []string { return []string{"/"} }
