package backups_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/controlport"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// waitingFile marks a member that waits for a leader, and has the name of the last leader if that is known.
// passwordFile has the password that a member uses.
const waitingFile, passwordFile = "/waiting", "/password"

func (replicated) LacksLeader(ctx context.Context, c renderer.Cluster) (lacks bool, last string) {
	for _, p := range c.Running() {
		if text, _, _ := c.Machine.ReadFile(ctx, p.Instance, waitingFile); text != "" {
			return true, text
		}
	}
	return false, ""
}

func (r replicated) Elect(ctx context.Context, c renderer.Cluster, _ renderer.Election) (renderer.Elected, error) {
	var err error
	for _, c.Self = range c.Running() {
		err = errors.Join(err, r.Join(ctx, c))
	}
	for _, peer := range c.Running() {
		err = errors.Join(err, c.Machine.RemoveAll(ctx, peer.Instance, waitingFile))
	}
	return renderer.Elected{}, err
}

func (replicated) EndElection(context.Context, renderer.Cluster) error { return nil }

func (replicated) ChangesSecrets(renderer.App) bool { return true }

func (replicated) ChangeSecrets(ctx context.Context, c renderer.Cluster, _ bool) (err error) {
	for _, peer := range c.Peers {
		err = errors.Join(err, c.Machine.PushFile(ctx, peer.Instance, renderer.File{Path: passwordFile, Content: c.App.Secrets["password"]}))
	}
	return err
}

func (replicated) ControlPorts(a renderer.App) []renderer.ControlPort {
	if a.Environment["CONTROLLED"] == "" {
		return nil
	}
	return []renderer.ControlPort{{Port: 7000}}
}

func TestDeletedLeaderResumesOnItsVolumeWhenKilled(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *database {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(d.config)
		d.write("a")
		d.Appends("db-0-g0", Rows, "b")
		d.Incus.Remove("db-0-g0")
		d.Appends("db-1-g0", waitingFile, "unknown")
		d.MustNot("refresh", d.Refresh())
		return d
	}

	AfterEachWrite(t, 3, setUp, func(d *database, write int) bool {
		killed := d.KilledAt(write, d.config)
		d.repair()
		d.has("db", 3, "ab")
		return !killed
	})
}

func TestSecretsChangeInPlaceWhenKilled(t *testing.T) {
	t.Parallel()
	withSecrets := func(d *database, version int, secrets Values) Values {
		return With(With(d.config, "secrets_wo", secrets), "secrets_wo_version", version)
	}
	setUp := func(t *testing.T) *database {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(withSecrets(d, 1, Values{"password": "old", "dropped": "old"}))
		d.config = withSecrets(d, 2, Values{"password": "new"})
		return d
	}

	AfterEachWrite(t, 3, setUp, func(d *database, write int) bool {
		killed := d.KilledAt(write, d.config)
		d.repair()
		for _, member := range []string{"db-0-g0", "db-1-g0", "db-2-g0"} {
			for file, want := range map[string]string{passwordFile: "new", renderer.SecretsPath + "password": "new", renderer.SecretsPath + "dropped": ""} {
				if got, _ := d.Incus.Append(member, file, ""); got != want {
					t.Errorf("killed at write %d: %s of %s has %q, want %q", write, file, member, got, want)
				}
			}
		}
		return !killed
	})
}

func TestMembersAdmitExactlyEachOtherWhenKilled(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *database {
		d := controlledDatabase(t)
		d.Incus.Remove("db-0-g0")
		d.MustNot("refresh", d.Refresh())
		return d
	}

	AfterEachWrite(t, 3, setUp, func(d *database, write int) bool {
		killed := d.KilledAt(write, d.config)
		d.repair()
		for _, member := range d.members("db") {
			raw, _ := d.Incus.Instance(member)
			admitted := slices.Sorted(maps.Keys(controlport.FilterOf(raw.Config).Members))
			if _, hook := renderer.CutPortFilter(raw.Config[renderer.RawLXCKey]); !slices.Equal(admitted, d.members("db")) || hook == "" {
				t.Errorf("killed at write %d: %s has %s and the hook %q", write, member, raw.Config[app.KeyControlPorts], hook)
			}
		}
		return !killed
	})
}

func TestRemovedMemberKeepsItsVolumeUnlessItReplicates(t *testing.T) {
	t.Parallel()
	for condition, volumes := range map[string]int{"": 3, "cut off": 4} {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(With(d.config, "replicas", 5))
		d.write("a")
		d.Appends("db-4-g0", conditionFile, condition)
		d.MustApply(d.config)
		if got := d.volumesWith("a"); got != volumes {
			t.Errorf("a member that is %q: %d volumes are left, want %d", condition, got, volumes)
		}
	}
}

// loses deletes a member together with its volume.
func (d *database) loses(member string) {
	raw, _ := d.Incus.Instance(member)
	d.Incus.Remove(member)
	d.Must(d.Incus.Client(d.T).UseTarget(raw.Location).DeleteStoragePoolVolume(d.T.Context(), incustest.DefaultPool, raw.Devices["data"]["source"]))
}

func TestWhichVolumeResumesInAClusterWithoutALeader(t *testing.T) {
	t.Parallel()
	// In each row, the leader db-0-g0 has the rows "ab", the others have "a", and the leader's instance is deleted.
	for name, row := range map[string]struct {
		then func(d *database)
		want string
	}{
		"the last leader's, although a standby is lost": {func(d *database) {
			d.loses("db-2-g0")
			d.Appends("db-1-g0", waitingFile, "db-0-g0")
		}, "ab"},
		"none, if a lost member may have led last": {func(d *database) {
			d.loses("db-2-g0")
			d.Appends("db-1-g0", waitingFile, "unknown")
		}, "a"},
		"none that a rebuild has kept": {func(d *database) {
			d.repair()
			d.loses("db-0-g1")
			d.Appends("db-1-g0", waitingFile, "db-0-g1")
		}, "a"},
		"one that has resumed before": {func(d *database) {
			d.Appends("db-1-g0", waitingFile, "unknown")
			d.repair()
			d.Appends("db-0-g1", Rows, "c")
			d.Incus.Remove("db-0-g1")
			d.Appends("db-1-g0", waitingFile, "unknown")
		}, "abc"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDatabase(t, backuptest.NewRepository())
				d.MustApply(d.config)
				d.write("a")
				d.Appends("db-0-g0", Rows, "b")
				d.Incus.Remove("db-0-g0")

				row.then(d)
				d.repair()
				d.has("db", 3, row.want)
			})
		})
	}
}

func TestStartedMemberThatCannotReplicateIsRebuiltByTheNextApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(d.config)
		d.Appends("db-0-g0", conditionFile, "diverged")
		d.Must(d.Incus.Edit("db-0-g0", func(i *incus.Instance) { i.Status = incus.StatusStopped }))
		d.Incus.Remove("db-2-g0")
		d.MustNot("refresh", d.Refresh())

		Says(t, d.Apply(d.config), "Apply failed", "db-0-g0 was started again, but it doesn't replicate", "Apply again to rebuild")
		if got := d.members("db"); !slices.Equal(got, []string{"db-0-g0", "db-1-g0", "db-2-g1"}) {
			t.Errorf("the failed apply has left %v, want the missing replica created", got)
		}
		d.repair()
		if got := d.members("db"); got[0] != "db-0-g1" {
			t.Errorf("got the members %v", got)
		}
	})
}

// controlledDatabase returns a deployed database with a control port.
func controlledDatabase(t *testing.T) *database {
	d := newDatabase(t, backuptest.NewRepository())
	d.config = With(d.config, "environment", Values{"CONTROLLED": "yes"})
	d.MustApply(d.config)
	return d
}

// losesItsFilters leaves the members as an earlier release has created them.
func (d *database) losesItsFilters() {
	for _, member := range d.members("db") {
		d.Must(d.Incus.Edit(member, func(i *incus.Instance) {
			delete(i.Config, app.KeyControlPorts)
			delete(i.Config, renderer.RawLXCKey)
		}))
	}
}

// rejectsFilters makes the filter fail in one member.
func (d *database) rejectsFilters(member string) {
	others := d.Incus.OnExec
	d.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance == member && c.Command[0] == "/"+launcher.PortFilter {
			return incus.ExecResult{ExitCode: 126, Stderr: []byte("out of memory")}, nil
		}
		return others(ctx, c)
	}
}

func TestApplyFailsIfAControlPortStaysOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := controlledDatabase(t)
		d.losesItsFilters()
		d.rejectsFilters("db-1-g0")
		d.MustNot("refresh", d.Refresh())
		Says(t, d.Apply(d.config), "Apply failed", "could not close its control ports", "db-1-g0", "out of memory")
	})
}

func TestSickMemberDoesNotKeepItsSuccessorOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := controlledDatabase(t)
		d.rejectsFilters("db-1-g0")
		d.Appends("db-1-g0", conditionFile, "diverged")
		d.Pass(5 * time.Minute)
		d.repair()
		if got := d.members("db"); got[1] != "db-1-g1" {
			t.Errorf("got the members %v", got)
		}
	})
}

func TestFirstFilterWaitsForAnOfflineNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := controlledDatabase(t)
		isFiltered := func() bool {
			raw, _ := d.Incus.Instance("db-0-g0")
			return raw.Config[app.KeyControlPorts] != ""
		}
		d.losesItsFilters()
		d.Incus.OfflineMember("m3")
		Warns(t, d.Refresh(), "Control ports are open", "while a node is offline")
		d.config = With(d.config, "description", "changed")
		d.MustApply(d.config)
		if isFiltered() {
			t.Error("the filter would shut out the member on the offline node")
		}

		d.Incus.OnlineMember("m3")
		d.repair()
		if !isFiltered() {
			t.Error("the ports are still open")
		}
	})
}
