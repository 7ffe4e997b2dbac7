//go:build lab

package volume

import (
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// refusingRestores refuses each restore, as ZFS does after another tool has taken a snapshot.
type refusingRestores struct{ *incus.Client }

func (refusingRestores) RestoreStoragePoolVolumeSnapshot(context.Context, string, string, string) error {
	return incus.ErrLaterSnapshot
}

func TestLabAttachedVolumeIsExchangedForItsSnapshot(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	project, pool := l.Project(t), l.Pool()
	cli := func(arguments ...string) string {
		t.Helper()
		out, err := l.Incus(t.Context(), append([]string{"--project", project}, arguments...)...)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	cli("storage", "volume", "create", pool, "web-0-data", app.KeyApp+"=web", "snapshots.expiry=1d")
	cli("init", l.Image(t, "web/1.0.0"), "web", "-c", app.KeyApp+"=web")
	cli("storage", "volume", "attach", pool, "web-0-data", "web", "data", "/data")
	cli("start", "web")
	cli("exec", "web", "--", "sh", "-c", "echo precious >/data/file; chown 1200 /data/file")
	cli("storage", "volume", "snapshot", "create", pool, "web-0-data", "web-g0")
	cli("exec", "web", "--", "sh", "-c", "echo spoiled >/data/file")
	cli("stop", "web", "--force")

	client, err := incus.New(incus.Config{Address: "unix://" + l.Socket()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server := refusingRestores{client.UseProject(project)}
	expires := func() bool {
		all, err := server.GetStoragePoolVolumeSnapshots(t.Context(), pool, "web-0-data")
		if err != nil {
			t.Fatal(err)
		}
		return !all[0].ExpiresAt.IsZero()
	}
	inherited := expires()
	if err := server.KeepStoragePoolVolumeSnapshot(t.Context(), pool, "web-0-data", "web-g0"); err != nil {
		t.Fatal(err)
	}
	if !inherited || expires() {
		t.Errorf("the snapshot had an expiry date: %t; it has one now: %t", inherited, expires())
	}
	store := &Store{Env: Env{Incus: server, Clock: retry.SystemClock{}, Run: "RUN"}, App: "web", Project: project}
	store.Log, store.Warn = func(context.Context, string, map[string]any) {}, func(_, format string, args ...any) { t.Logf(format, args...) }
	if err := store.Return(t.Context(), inventory.Location{Pool: pool}, "web-0-data", Source{StoredOn: "web-0-data", Snapshot: "web-g0"}, true); err != nil {
		t.Fatal(err)
	}
	cli("start", "web")
	if got := cli("exec", "web", "--", "sh", "-c", "cat /data/file; stat -c %u /data/file"); got != "precious\n1200" {
		t.Errorf("content and owner of the file are %q", got)
	}
	if all, err := store.List(t.Context()); err != nil || len(all) != 1 || all[0].Name != "web-0-data" {
		t.Errorf("the App has the volumes %v (%v)", all, err)
	}
}
