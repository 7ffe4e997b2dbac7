package provider_test

import (
	"context"
	"maps"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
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
func newUploads(t *testing.T, options ...incustest.Option) *shop {
	t.Helper()
	s := newSwarm(t, options...)
	s.write("compose.yaml", uploadFile)
	s.config["shared_storage"] = values{"path": "/mnt/shared"}
	s.config["overrides"] = values{"web": values{"share_safe": "each upload has its own name"}}

	exec := s.incus.OnExec
	s.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Command[0] != launcher.Toolbox {
			return exec(ctx, c)
		}
		return incus.ExecResult{Stdout: []byte(launcher.Empty)}, nil
	}
	return s
}

func TestNoChangeOfSharedStorageStartsOnEmptyData(t *testing.T) {
	t.Parallel()
	s := newUploads(t, homeCluster...)
	s.appliesWith(s.config, "Storage of the volumes", "no rollback restores", "uploads: "+sharedShop+"/uploads (no constraint pins web)")
	s.runs("shop-web-0@m1 shop-web-1@m2 shop-web-2@m3")
	s.mustBeSettled(s.config)
	s.appends("shop-web-0", "/data/rows", "row")
	mentions(t, s.plan(s.tag("1.1.0")).diagnostics, "replaced while the stack serves")
	says(t, s.replace(with(s.config, "name", "store")), "Change refused", sharedShop+", which has the old name")

	local := with(s.config, "volumes", values{"uploads": values{"local": "locks"}})
	refusesAll := func() {
		for _, config := range []values{local, with(s.config, "shared_storage", nil), with(s.config, "node", "m2")} {
			says(t, s.plan(config).diagnostics, "Change refused", "/data would be empty", `import_from = "`+sharedShop+`/uploads"`)
		}
		says(t, s.apply(with(s.config, "shared_storage", values{"nfs": "nas:/"})), "Change refused", "nas:/default/shop/uploads has no files")

		s.write("compose.yaml", strings.NewReplacer("uploads", "media", "  web:", "  app:", "replicas: 3", "replicas: 1").Replace(uploadFile))
		says(t, s.apply(with(s.config, "overrides", nil)), "Change refused", sharedShop+"/media has no files")
		s.write("compose.yaml", uploadFile)
	}
	refusesAll()
	s.mustNot("destroy", s.destroy())
	refusesAll()

	s.mustApply(with(local, "overrides", values{"web": values{"share_safe": "yes", "start_empty": []any{"/data"}}}))
	s.runs("shop-web-0@m1 shop-web-1@m1 shop-web-2@m1")
	s.appends("shop-web-0", "/data/rows", "row")
	says(t, s.plan(s.config).diagnostics, "Change refused", "would get the earlier data of "+sharedShop, `volumes = { "uploads" = { local = "…" } }`)
	s.mustApply(local)

	ctx, server := t.Context(), s.incus.Client(t).UseTarget("m1")
	have, etag, err := server.GetStoragePoolVolume(ctx, incustest.DefaultPool, "shop-uploads")
	s.must(err)
	delete(have.Config, "user.homelab-ops.left-shared")
	s.must(server.UpdateStoragePoolVolume(ctx, incustest.DefaultPool, have.Name, incus.StorageVolumePut{Config: have.Config}, etag))
	says(t, s.apply(s.config), "Change refused", "has the data of volume shop-uploads now, but")
}

func TestSharedVolumesAreInTheBackup(t *testing.T) {
	t.Parallel()
	s := newUploads(t, homeCluster...)
	o := s.runningOffsite(backuptest.NewRepository())
	s.mustApply(backedUp(s.config, "exclude", []any{"uploads/thumbs"}))
	o.agents.Append(sharedShop+"/uploads/a", "photo")
	o.agents.Append(sharedShop+"/uploads/thumbs/a", "small")
	s.must(o.agents.RunNow(t.Context(), theAgent+"-m3", "shop"))

	s = newUploads(t, homeCluster...)
	o = s.runningOffsite(o.repository)
	config := backedUp(s.config, "restore", "latest")
	says(t, s.apply(with(config, "node", "m1")), "Change refused", "has volume uploads in shared storage")
	s.mustApply(with(config, "shared_storage", values{"path": "/mnt/new"}))
	if got := o.agents.Folder("/mnt/new/default/shop"); !maps.Equal(got, map[string]string{"/uploads/a": "photo"}) {
		t.Errorf("the new storage has %q", got)
	}
}

func TestPlanOfSharedStorage(t *testing.T) {
	t.Parallel()
	s := newUploads(t)
	mentions(t, s.plan(s.config).diagnostics, "all volumes are local, because the server is no cluster")
	for _, bad := range []values{{}, {"nfs": "nas:/a", "path": "/a"}, {"nfs": "nas"}, {"nfs": "nas;x:/a"}, {"nfs": "nas:/a\nb"}, {"path": "a"}, {"path": "/"}} {
		says(t, s.plan(with(s.config, "shared_storage", bad)).diagnostics, "Invalid shared storage")
	}

	s = newUploads(t, homeCluster...)
	unsafe := with(s.config, "overrides", nil)
	says(t, s.plan(unsafe).diagnostics, "Invalid Compose project", "share_safe")
	s.write("compose.yaml", strings.Replace(uploadFile, "replicas: 3", "mode: global", 1))
	says(t, s.plan(unsafe).diagnostics, "Change refused", "would write to the volume uploads", "share_safe")
	s.mustNot("plan", s.plan(s.config).diagnostics)
	s.write("compose.yaml", strings.Replace(uploadFile, "    deploy", "    tmpfs: [/data/tmp]\n    deploy", 1))
	says(t, s.plan(with(s.config, "shared_storage", values{"nfs": "nas:/a"})).diagnostics, "Change refused", "would hide the mount at /data/tmp")
}
