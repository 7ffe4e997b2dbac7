package backups_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/controlport"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// waitingFile marks a member that waits for a leader, and passwordFile has the password that a member uses.
const waitingFile, passwordFile = "/waiting", "/password"

func (replicated) LacksLeader(ctx context.Context, c renderer.Cluster) (lacks bool, last string) {
	return slices.ContainsFunc(c.Running(), func(p renderer.Peer) bool {
		text, _, _ := c.Machine.ReadFile(ctx, p.Instance, waitingFile)
		return text != ""
	}), ""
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
		d.Appends("db-1-g0", waitingFile, "yes")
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
		d := newDatabase(t, backuptest.NewRepository())
		d.config = With(d.config, "environment", Values{"CONTROLLED": "yes"})
		d.MustApply(d.config)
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

func TestVolumeThatARebuildHasKeptNeverResumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(d.config)
		d.write("a")
		d.Appends("db-0-g0", Rows, " and an abandoned history")
		d.Incus.Remove("db-0-g0")
		d.repair()

		d.Incus.Remove("db-0-g1")
		for _, v := range d.Incus.Volumes() {
			if v.Name == "db-0-data-g1" {
				d.Must(d.Incus.Client(t).UseTarget(v.Location).DeleteStoragePoolVolume(t.Context(), incustest.DefaultPool, v.Name))
			}
		}
		d.Appends("db-1-g0", waitingFile, "yes")
		d.repair()
		d.has("db", 3, "a")
	})
}

func TestStartedMemberThatCannotReplicateIsRebuiltByTheNextApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(d.config)
		d.write("a")
		d.Appends("db-0-g0", conditionFile, "diverged")
		d.Must(d.Incus.Edit("db-0-g0", func(i *incus.Instance) { i.Status = incus.StatusStopped }))
		d.MustNot("refresh", d.Refresh())

		Warns(t, d.Apply(d.config), "Member needs a rebuild", "db-0-g0 was started again, but it doesn't replicate")
		d.repair()
		if got := d.members("db"); got[0] != "db-0-g1" || d.volumesWith("a") != 4 {
			t.Errorf("got the members %v, and %d volumes", got, d.volumesWith("a"))
		}
	})
}
