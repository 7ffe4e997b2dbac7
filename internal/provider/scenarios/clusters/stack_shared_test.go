package clusters_test

import (
	"context"
	"maps"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const uploadFile = `services:
  web:
    image: registry.example.net/web:${TAG:-1.0.0}
    healthcheck: {test: [CMD, healthy]}
    volumes: [uploads:/data]
    deploy: {replicas: 3, update_config: {order: start-first}}
volumes: {uploads: }
`

const sharedShop = "/mnt/shared/default/shop"

// newUploads returns a stack with shared storage. A toolbox finds each folder empty.
func newUploads(t *testing.T, options ...incustest.Option) *Shop {
	t.Helper()
	s := NewSwarm(t, options...)
	s.Write("compose.yaml", uploadFile)
	s.Config["shared_storage"] = Values{"path": "/mnt/shared"}
	s.Config["overrides"] = Values{"web": Values{"share_safe": "each upload has its own name"}}

	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Command[0] != launcher.Toolbox {
			return exec(ctx, c)
		}
		return incus.ExecResult{Stdout: []byte(launcher.Empty)}, nil
	}
	return s
}

func TestNoChangeOfSharedStorageStartsOnEmptyData(t *testing.T) {
	t.Parallel()
	s := newUploads(t, HomeCluster...)
	s.AppliesWith(s.Config, "Storage of the volumes", "no rollback restores", "uploads: "+sharedShop+"/uploads (no constraint pins web)")
	s.Runs("shop-web-0@m1 shop-web-1@m2 shop-web-2@m3")
	s.MustBeSettled(s.Config)
	s.Appends("shop-web-0", "/data/rows", "row")
	Mentions(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "replaced while the stack serves")
	Says(t, s.Replace(With(s.Config, "name", "store")), "Change refused", sharedShop+", which has the old name")

	local := With(s.Config, "volumes", Values{"uploads": Values{"local": "locks"}})
	refusesAll := func() {
		for _, config := range []Values{local, With(s.Config, "shared_storage", nil), With(s.Config, "node", "m2")} {
			Says(t, s.Plan(config).Diagnostics, "Change refused", "/data would be empty", `import_from = "`+sharedShop+`/uploads"`)
		}
		Says(t, s.Apply(With(s.Config, "shared_storage", Values{"nfs": "nas:/"})), "Change refused", "nas:/default/shop/uploads has no files")

		s.Write("compose.yaml", strings.NewReplacer("uploads", "media", "  web:", "  app:", "replicas: 3", "replicas: 1").Replace(uploadFile))
		Says(t, s.Apply(With(s.Config, "overrides", nil)), "Change refused", sharedShop+"/media has no files")
		s.Write("compose.yaml", uploadFile)
	}
	refusesAll()
	s.MustNot("destroy", s.Destroy())
	refusesAll()

	s.MustApply(With(local, "overrides", Values{"web": Values{"share_safe": "yes", "start_empty": []any{"/data"}}}))
	s.Runs("shop-web-0@m1 shop-web-1@m1 shop-web-2@m1")
	s.Appends("shop-web-0", "/data/rows", "row")
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "would get the earlier data of "+sharedShop, `volumes = { "uploads" = { local = "…" } }`)
	s.MustApply(local)

	ctx, server := t.Context(), s.Incus.Client(t).UseTarget("m1")
	have, etag, err := server.GetStoragePoolVolume(ctx, incustest.DefaultPool, "shop-uploads")
	s.Must(err)
	delete(have.Config, "user.homelab-ops.left-shared")
	s.Must(server.UpdateStoragePoolVolume(ctx, incustest.DefaultPool, have.Name, incus.StorageVolumePut{Config: have.Config}, etag))
	Says(t, s.Apply(s.Config), "Change refused", "has the data of volume shop-uploads now, but")
}

func TestSharedVolumesAreInTheBackup(t *testing.T) {
	t.Parallel()
	s := newUploads(t, HomeCluster...)
	o := s.RunningOffsite(backuptest.NewRepository())
	s.MustApply(BackedUp(s.Config, "exclude", []any{"uploads/thumbs"}))
	o.Agents.Append(sharedShop+"/uploads/a", "photo")
	o.Agents.Append(sharedShop+"/uploads/thumbs/a", "small")
	s.Must(o.Agents.RunNow(t.Context(), TheAgent+"-m3", "shop"))

	s = newUploads(t, HomeCluster...)
	o = s.RunningOffsite(o.Repository)
	config := BackedUp(s.Config, "restore", "latest")
	Says(t, s.Apply(With(config, "node", "m1")), "Change refused", "has volume uploads in shared storage")
	s.MustApply(With(config, "shared_storage", Values{"path": "/mnt/new"}))
	if got := o.Agents.Folder("/mnt/new/default/shop"); !maps.Equal(got, map[string]string{"/uploads/a": "photo"}) {
		t.Errorf("the new storage has %q", got)
	}
}

func TestPlanOfSharedStorage(t *testing.T) {
	t.Parallel()
	s := newUploads(t)
	Mentions(t, s.Plan(s.Config).Diagnostics, "all volumes are local, because the server is no cluster")
	for _, bad := range []Values{{}, {"nfs": "nas:/a", "path": "/a"}, {"nfs": "nas"}, {"nfs": "nas;x:/a"}, {"nfs": "nas:/a\nb"}, {"path": "a"}, {"path": "/"}} {
		Says(t, s.Plan(With(s.Config, "shared_storage", bad)).Diagnostics, "Invalid shared storage")
	}

	s = newUploads(t, HomeCluster...)
	unsafe := With(s.Config, "overrides", nil)
	Says(t, s.Plan(unsafe).Diagnostics, "Invalid Compose project", "share_safe")
	s.Write("compose.yaml", strings.Replace(uploadFile, "replicas: 3", "mode: global", 1))
	Says(t, s.Plan(unsafe).Diagnostics, "Change refused", "would write to the volume uploads", "share_safe")
	s.MustNot("plan", s.Plan(s.Config).Diagnostics)
	s.Write("compose.yaml", strings.Replace(uploadFile, "    deploy", "    tmpfs: [/data/tmp]\n    deploy", 1))
	Says(t, s.Plan(With(s.Config, "shared_storage", Values{"nfs": "nas:/a"})).Diagnostics, "Change refused", "would hide the mount at /data/tmp")
}
