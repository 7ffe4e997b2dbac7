package stacks_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-log/tflogtest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestFileThatBothSidesHaveChangedIsSetAside(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.Write("config/settings.yaml", "color: green\n")
	n.AppliesWithout(n.Config, "have changed")
	for _, aside := range []string{"/config/settings.yaml.homelab-ops-old", "/config/settings.yaml.homelab-ops-old.2"} {
		before, _ := n.Incus.Append("shop-web", "/config/settings.yaml", "key: generated\n")
		n.Write("config/settings.yaml", aside)
		n.AppliesWith(n.Config, "Changed file is replaced", "/config/settings.yaml.homelab-ops-old")
		n.Sees("shop-web", "/config/settings.yaml", aside)
		n.Sees("shop-web", aside, before)
	}
	n.MustBeSettled(n.Config)
}

func TestLocalFileNeverReplacesTheDataOfAService(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.Appends("shop-web", "/config/app.db", "months")
	n.Appends("shop-web", "/config/own.db", "years")
	n.Must(os.Remove(filepath.Join(n.Folder, "config/app.db")))
	n.AppliesWith(n.Config, "Deleted files are kept", "/app.db")
	n.AppliesWithout(n.Set("MODE", "b"), "app.db")
	n.Write("config/app.db", "")
	n.Write("config/own.db", "old")
	n.AppliesWith(n.Config, "Local file is not copied", "/config/own.db")
	n.Sees("shop-web", "/config/app.db", "months")
	n.Sees("shop-web", "/config/own.db", "years")
}

func TestReadOnlyFolderKeepsADeletedFileThatAServiceHasChanged(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	n.Write("config/untouched", "ours")
	n.MustApply(n.Config)
	n.Appends("shop-web", "/config/app.db", "rows")
	n.Edit("./config:/config", "./config:/config:ro")
	n.Must(errors.Join(os.Remove(filepath.Join(n.Folder, "config/app.db")), os.Remove(filepath.Join(n.Folder, "config/untouched"))))
	n.AppliesWith(n.Config, "Deleted files are kept", "/app.db, because a service has changed it")
	n.Sees("shop-web", "/config/app.db", "rows")
	n.Sees("shop-web", "/config/untouched", "")
}

func TestWritableFileIsSharedKeptAndRestored(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.Appends("shop-web", "/accounts.db", "row")
	n.Sees("shop-db", "/accounts.db", "row")
	n.MustApply(n.Set("MODE", "b"))
	n.MustBeSettled(n.Set("MODE", "b"))
	n.Appends("shop-web", "/accounts.db", " later")
	n.Sees("shop-web", "/accounts.db", "row later")
	n.MustApply(With(n.Config, "restore_point", "shop-g0"))
	n.Sees("shop-db", "/accounts.db", "row")
}

func TestReturnRestoresTheFilesOfAFolderAsTheServiceHadThem(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.Appends("shop-web", "/config/settings.yaml", "key: generated\n")
	n.Write("config/settings.yaml", "color: green\n")
	n.MustApply(n.Config)
	n.Write("config/settings.yaml", "color: red\n")
	n.MustApply(With(n.Config, "restore_point", "shop-g0"))
	n.Sees("shop-web", "/config/settings.yaml", "color: red\nkey: generated\n")
}

func TestNameIdentifiesAVolume(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	n.Edit("{data: ,", "{data: {name: precious},")
	n.MustApply(n.Config)
	n.Appends("shop-web", "/data/rows", "web")
	n.Appends("shop-db", "/db/rows", "db")
	n.Edit("{data: , db: }", "{files: {name: precious}, tables: {name: shop_db}}", "data:/data", "files:/data", "db:/db", "tables:/db")
	for range 2 { // the second stack has only the volumes to tell
		n.AppliesWithout(n.Config, "no service mounts")
		n.MustBeSettled(n.Config)
		n.Sees("shop-web", "/data/rows", "web")
		n.Sees("shop-db", "/db/rows", "db")
		n.MustNot("destroy", n.Destroy())
		n.TestResource = n.Stack()
	}
	n.Edit("{data: ,", "{old: {name: precious}, data: ,", "data:/data", "data:/data, old:/old")
	Says(t, n.Apply(n.Config), "Change refused", "would both be the Incus volume shop-data")
}

func TestPathWithDataGetsNoEmptyVolume(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct{ before, after, path string }{
		"another key":    {"data:/data", "new:/data", "/data"},
		"a parent":       {"data:/data/sub", "data:/data", "/data/sub"},
		"a volume below": {"data:/data", "data:/data, new:/data/sub", "/data/sub"},
		"a folder":       {"data:/data", "./data:/data", "/data"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, at := NewNotes(t), one.path
			n.Edit("data:/data", one.before)
			n.MustApply(n.Config)
			n.Appends("shop-web", "/data/sub/rows", "row")
			n.Edit("data:/data", one.after, "{data: ", "{new: , data: ")
			Says(t, n.Apply(n.Config), "Change refused", at+" would be empty", "rows in volume shop-data", "start_empty")
			n.MustApply(With(n.Config, "overrides", Values{"web": Values{"start_empty": []any{at}}}))
			n.Sees("shop-web", "/data/sub/rows", "")
		})
	}
}

func TestChangedFileIsNotLeftBehind(t *testing.T) {
	t.Parallel()
	for _, one := range []struct{ file, from, to, local string }{
		{"/accounts.db", "./accounts.db:", "./moved.db:", "moved.db"},
		{"/config/app.db", "./config:", "./moved:", "moved/app.db"},
	} {
		n := RunningNotes(t)
		n.Appends("shop-web", one.file, "months")
		n.Edit(one.from, one.to)
		n.Write(one.local, "")
		Says(t, n.Apply(n.Config), "Change refused", "would be empty")
		n.Write(one.local, "months")
		n.MustApply(n.Config)
		n.Sees("shop-web", one.file, "months")
	}
}

func TestNewStackStartsNoOtherMajorVersionOnKeptData(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	n.Edit("web:${DB:-1.0.0}", "postgres:17")
	n.MustApply(n.Config)
	n.MustNot("destroy", n.Destroy())
	n.TestResource = n.Stack()
	n.Edit("web:${DB:-1.0.0}", "postgres:18")
	Says(t, n.Apply(n.Config), "Change refused", "but the data is from 17")
}

// The image of PostgreSQL 18 keeps its data in a VOLUME above the path that earlier versions used.
func TestCorrectedMountOfAnImageVolumeKeepsItsData(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	image := []string{"web:${DB:-1.0.0}", "postgres:18"}
	n.Edit(append(image, "db:/db", "db:/data/data")...)
	n.MustApply(n.Config)
	n.Appends("shop-db", "/data/18/base", "tables")
	n.Edit(append(image, "db:/db", "db:/data")...)
	Says(t, n.Apply(With(n.Config, "overrides", Values{"db": Values{"version": "18"}})), "Change refused", "/data would be empty", "`name: shop_db-data`")
	n.Edit(append(image, "db:/db", "db:/data", "db: }", "db: {name: shop_db-data}}")...)
	n.MustApply(n.Config)
	n.MustBeSettled(n.Config)
	n.Sees("shop-db", "/data/18/base", "tables")
}

func TestRenamedVolumeOfAnAppIsRefusedAndItsChangedFileIsNamed(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithExtensions("custom_volume_sftp"))
	r, files := w.App(), Values{"files": Values{"/data/settings": Values{"content": "ours"}}}
	r.MustApply(Keeper(Allowed, files))
	r.AppliesWithout(Keeper(Allowed, files, Values{"image": "web/1.1.0"}), "has been changed")
	w.Appends("web", "/data/settings", " and theirs")
	r.AppliesWith(Keeper(Allowed, files), "Changed file is replaced", "/data/settings", "stays in the restore point")

	w.Incus.FailNth(1, incustest.To("GET", "/1.0/storage-pools/*/volumes/custom/*/sftp"), 500, "no SFTP")
	unprotected := Keeper(Allowed, files, Values{"image": "web/1.1.0", "rollout": Values{"keep_snapshots": 0, "allow_downtime": true}})
	Warns(t, r.Plan(unprotected).Diagnostics, "Changed file is replaced", "may have been changed there", "Its version is lost")

	Says(t, r.Apply(Keeper(Allowed, Values{"volumes": Values{"new": Values{"path": "/data"}}})), "Change refused", `call the volume "data" again`)
	r.MustApply(Keeper(Allowed, Values{"volumes": Values{"new": Values{"path": "/data"}, "data": Values{"path": "/old"}}}))
	w.Sees("web", "/old/settings", "ours")
	moved := Values{"volumes": Values{"new": Values{"path": "/data"}, "data": Values{"path": "/older"}}}
	r.AppliesWith(Keeper(Allowed, moved), "Data changes its path", "at /old.")
}

func TestRollbackLeavesAnExternalVolumeAlone(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	n.Must(n.Incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "data"}))
	n.Edit("{data: ,", "{data: {external: true},")
	n.AppliesWith(n.Config, "rollbacks don't restore the external volume data")
	n.OnCheck = func(instance string) bool {
		if content, _ := n.Incus.Append("shop-web", "/data/rows", ""); instance == "shop-web" && content == "" {
			n.Appends("shop-web", "/data/rows", "row")
		}
		return true
	}
	Says(t, n.Apply(n.Set("TAG", "2.0.0-bad")), "Rolled back", BadVersion, "The rollback has not restored data,")
	if got := n.Incus.VolumeFiles(incustest.DefaultPool, "data")["/rows"]; got != "row" || n.Incus.Count(restoresVolume("data")) > 0 {
		t.Errorf("the external volume was restored, and has %q", got)
	}
}

func restoresVolume(name string) incustest.Match {
	return func(r incustest.Request) bool {
		return strings.HasSuffix(r.Path, "/custom/"+name) && strings.Contains(string(r.Body), `"restore"`)
	}
}

func TestNoMessageQuotesASecret(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	n.Write(".env", "DB_PASSWORD=canary1\nOTHER=canary2-long\n")
	n.Write("token.txt", "canary3\n")
	n.Edit(`{MODE: "${MODE:-a}"}`, "{A: '${DB_PASSWORD}', B: '${OTHER}', API_KEY: canary4}\n    secrets: [token]",
		"volumes: {data", "secrets: {token: {file: token.txt}}\nvolumes: {data")
	const printed = "settings: canary1 canary2-long canary3 canary4"
	n.Incus.OnConsole = func(string) string { return printed }
	n.Incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
		return incus.ExecResult{ExitCode: 1, Stderr: []byte(printed)}, nil
	}
	secrets := Values{"secrets_wo": Values{"a": "canary1", "b": "canary2-long", "c": "canary3"}, "secrets_wo_version": 1}
	secrets["environment"] = Values{"TOKEN": "canary4"}
	for r, config := range map[*TestResource]Values{n.TestResource: n.Config, n.App(): Keeper(Allowed, secrets)} {
		var log bytes.Buffer
		said := Texts(r.CarryOutIn(tflogtest.RootLogger(t.Context(), &log), r.Plan(config)))
		for _, text := range []string{said, log.String()} {
			if strings.Contains(text, "canary") || !strings.Contains(text, "settings: ${") {
				t.Errorf("%s shows a secret, or no output:\n%s", r.Kind, text)
			}
		}
	}
}
