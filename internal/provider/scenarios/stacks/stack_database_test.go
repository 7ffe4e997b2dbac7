package stacks_test

import (
	"cmp"
	"context"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// initializing returns a shop whose database is like the official images: it has their folders, and initializes one that lacks PG_VERSION.
func initializing(t *testing.T) *Shop {
	t.Helper()
	s := NewShop(t)
	s.Incus.OnStart = nil
	folders := map[string][2]string{"17": {"/pg/data", "/pg/data"}, "18": {"/pg/18/docker", "/pg"}} // PGDATA and VOLUME
	for major, paths := range folders {
		s.Incus.AddContainerImage(FollowedServer, "postgres:"+major, app.ImageConfig{
			Command: []string{"postgres"}, Env: map[string]string{"PGDATA": paths[0], "PG_MAJOR": major}, Volumes: paths[1:],
		})
	}
	s.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if i, _ := s.Incus.Instance(c.Instance); c.Command[0] == "healthy" {
			s.Incus.Append(i.Name, cmp.Or(i.Config["environment.PGDATA"], folders[i.Config[app.KeyVersion]][0])+"/PG_VERSION", ".")
		}
		return incus.ExecResult{}, nil
	}
	return s
}

func TestNoApplyEndsWithANewDatabaseInPlaceOfOne(t *testing.T) {
	t.Parallel()
	s := initializing(t)
	s.WriteDatabase("17", "/pg/data", "")
	s.MustApply(s.Config)
	s.Incus.AgeFiles("default", "shop-db")

	s.WriteDatabase("17", "/pg/data", "PGDATA: /pg/data/inner")
	Says(t, s.Apply(s.Config), "Rolled back", "PostgreSQL has initialized a new, empty database in /pg/data/inner", "an earlier one in /pg/data.")

	s.WriteDatabase("18", "/pg", "")
	accepted := Values{"version": "18"}
	failed := s.Apply(With(s.Config, "overrides", Values{"db": accepted}))
	accepted["start_empty"] = []any{Advised(t, failed, `start_empty = \["(.*?)"\]`)}
	s.MustApply(With(s.Config, "overrides", Values{"db": accepted}))

	returned := With(s.Config, "restore_point", "shop-g0")
	s.WriteDatabase("17", "/pg", "")
	s.WriteDatabase("17", Advised(t, s.Plan(returned).Diagnostics, `Mount that volume at (\S+) in place of /pg\b`), "")
	s.MustApply(returned)
	if files := s.Incus.VolumeFiles("default", "shop-db"); len(files) != 1 || files["/PG_VERSION"] == "" {
		t.Errorf("the volume has %v", files)
	}
}

func TestBackupOfADatabaseNeedsItsVersionAndItsMount(t *testing.T) {
	t.Parallel()
	s := initializing(t)
	repository := backuptest.NewRepository()
	o := s.RunningOffsite(repository)
	s.WriteDatabase("17", "/pg/data", "")
	s.MustApply(BackedUp(s.Config))
	s.Must(o.BackUpNow())

	s = initializing(t)
	s.RunningOffsite(repository)
	config := BackedUp(s.Config, "restore", "latest")
	s.WriteDatabase("18", "/pg", "")
	major := Advised(t, s.Plan(config).Diagnostics, `ERROR: Change refused.*Restore it with the image "\S+:(\d+)"`)
	s.WriteDatabase(major, "/pg", "")
	s.WriteDatabase(major, Advised(t, s.Plan(config).Diagnostics, `Mount that volume at (\S+) in place of /pg\b`), "")
	s.AppliesWith(config, "Restore from a backup")
}
