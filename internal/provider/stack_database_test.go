package provider_test

import (
	"cmp"
	"context"
	"fmt"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// initializing returns a shop whose database is like the official images: it has their folders, and initializes one that lacks PG_VERSION.
func initializing(t *testing.T) *shop {
	t.Helper()
	s := newShop(t)
	s.incus.OnStart = nil
	folders := map[string][2]string{"17": {"/pg/data", "/pg/data"}, "18": {"/pg/18/docker", "/pg"}} // PGDATA and VOLUME
	for major, paths := range folders {
		s.incus.AddContainerImage(followedServer, "postgres:"+major, app.ImageConfig{
			Command: []string{"postgres"}, Env: map[string]string{"PGDATA": paths[0], "PG_MAJOR": major}, Volumes: paths[1:],
		})
	}
	s.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if i, _ := s.incus.Instance(c.Instance); c.Command[0] == "healthy" {
			s.incus.Append(i.Name, cmp.Or(i.Config["environment.PGDATA"], folders[i.Config[app.KeyVersion]][0])+"/PG_VERSION", ".")
		}
		return incus.ExecResult{}, nil
	}
	return s
}

func (s *shop) writeDatabase(major, mount, variables string) {
	s.write("compose.yaml", fmt.Sprintf(`{volumes: {db: }, services: {db: {image: "registry.example.net/postgres:%s", restart: always,
  healthcheck: {test: [CMD, healthy]}, volumes: ["db:%s"], environment: {%s}}}}`, major, mount, variables))
}

func TestNoApplyEndsWithANewDatabaseInPlaceOfOne(t *testing.T) {
	t.Parallel()
	s := initializing(t)
	s.writeDatabase("17", "/pg/data", "")
	s.mustApply(s.config)
	s.incus.AgeFiles("default", "shop-db")

	s.writeDatabase("17", "/pg/data", "PGDATA: /pg/data/inner")
	says(t, s.apply(s.config), "Rolled back", "PostgreSQL has initialized a new, empty database in /pg/data/inner", "an earlier one in /pg/data.")

	s.writeDatabase("18", "/pg", "")
	accepted := values{"version": "18"}
	failed := s.apply(with(s.config, "overrides", values{"db": accepted}))
	accepted["start_empty"] = []any{advised(t, failed, `start_empty = \["(.*?)"\]`)}
	s.mustApply(with(s.config, "overrides", values{"db": accepted}))

	returned := with(s.config, "restore_point", "shop-g0")
	s.writeDatabase("17", "/pg", "")
	s.writeDatabase("17", advised(t, s.plan(returned).diagnostics, `Mount that volume at (\S+) in place of /pg\b`), "")
	s.mustApply(returned)
	if files := s.incus.VolumeFiles("default", "shop-db"); len(files) != 1 || files["/PG_VERSION"] == "" {
		t.Errorf("the volume has %v", files)
	}
}

func TestBackupOfADatabaseNeedsItsVersionAndItsMount(t *testing.T) {
	t.Parallel()
	s := initializing(t)
	repository := backuptest.NewRepository()
	o := s.runningOffsite(repository)
	s.writeDatabase("17", "/pg/data", "")
	s.mustApply(backedUp(s.config))
	s.must(o.backUpNow())

	s = initializing(t)
	s.runningOffsite(repository)
	config := backedUp(s.config, "restore", "latest")
	s.writeDatabase("18", "/pg", "")
	major := advised(t, s.plan(config).diagnostics, `ERROR: Change refused.*Restore it with the image "\S+:(\d+)"`)
	s.writeDatabase(major, "/pg", "")
	s.writeDatabase(major, advised(t, s.plan(config).diagnostics, `Mount that volume at (\S+) in place of /pg\b`), "")
	s.appliesWith(config, "Restore from a backup")
}
