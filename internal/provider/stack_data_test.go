package provider_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-log/tflogtest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

const notesFile = `services:
  web:
    image: registry.example.net/web:${TAG:-1.0.0}
    restart: always
    ports: ["8000:80"]
    healthcheck: {test: [CMD, healthy]}
    environment: {MODE: "${MODE:-a}"}
    volumes: [data:/data, ./config:/config, ./accounts.db:/accounts.db]
    depends_on: [db]
  db:
    image: registry.example.net/web:${DB:-1.0.0}
    restart: always
    healthcheck: {test: [CMD, healthy]}
    volumes: [db:/db, ./accounts.db:/accounts.db:ro]
volumes: {data: , db: }
`

// notes is a stack with each kind of data. Version 1.2.0-late fails its checks once its port is open.
type notes struct {
	*shop
	onCheck func(instance string) (healthy bool) // optional
}

func newNotes(t *testing.T, options ...incustest.Option) *notes {
	t.Helper()
	n := &notes{shop: newShop(t, options...)}
	n.incus.AddContainerImage(followedServer, "web:1.2.0-late", app.ImageConfig{Command: []string{"web"}, Labels: map[string]string{"tag": "late"}})
	for name, content := range map[string]string{"compose.yaml": notesFile, "config/settings.yaml": "color: red\n", "config/app.db": "", "accounts.db": ""} {
		n.write(name, content)
	}
	exec := n.incus.OnExec
	n.incus.OnStart = nil
	n.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := n.incus.Instance(c.Instance)
		if c.Command[0] == "healthy" && ((n.onCheck != nil && !n.onCheck(c.Instance)) || (strings.Contains(i.Config[app.KeyVersion], "late") && n.open())) {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return exec(ctx, c)
	}
	return n
}

func runningNotes(t *testing.T, options ...incustest.Option) *notes {
	t.Helper()
	n := newNotes(t, options...)
	n.mustApply(n.config)
	return n
}

func (n *notes) open() bool {
	return n.incus.PortLeadsTo("", "tcp", incustest.HostAddress, 8000) == "shop-web"
}

// set returns the configuration with variables, as pairs of a name and a value.
func (n *notes) set(pairs ...string) values {
	variables := values{}
	for pair := range slices.Chunk(pairs, 2) {
		variables[pair[0]] = pair[1]
	}
	return with(n.config, "variables", variables)
}

func (n *notes) edit(pairs ...string) {
	n.write("compose.yaml", strings.NewReplacer(pairs...).Replace(notesFile))
}

func (w *world) appends(instance, file, text string) {
	w.t.Helper()
	if _, ok := w.incus.Append(instance, file, text); !ok {
		w.t.Fatalf("%s can't write to %s", instance, file)
	}
}

func (w *world) sees(instance, file, want string) {
	w.t.Helper()
	if got, _ := w.incus.Append(instance, file, ""); got != want {
		w.t.Errorf("%s sees %q in %s, want %q", instance, got, file, want)
	}
}

// appliesWith applies a configuration whose plan must have a warning.
func (r *testResource) appliesWith(config values, warning ...string) {
	r.t.Helper()
	c := r.plan(config)
	r.mustNot("plan", c.diagnostics)
	warns(r.t, c.diagnostics, warning...)
	r.mustNot("apply", r.carryOut(c))
}

// appliesWithout applies a configuration whose plan must not mention a text.
func (r *testResource) appliesWithout(config values, text string) {
	r.t.Helper()
	c := r.plan(config)
	if r.mustNot("plan", c.diagnostics); strings.Contains(texts(c.diagnostics), text) {
		r.t.Errorf("the plan mentions %q:\n%s", text, texts(c.diagnostics))
	}
	r.mustNot("apply", r.carryOut(c))
}

func TestFileThatBothSidesHaveChangedIsSetAside(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	n.write("config/settings.yaml", "color: green\n")
	n.appliesWithout(n.config, "have changed")
	for _, aside := range []string{"/config/settings.yaml.homelab-ops-old", "/config/settings.yaml.homelab-ops-old.2"} {
		before, _ := n.incus.Append("shop-web", "/config/settings.yaml", "key: generated\n")
		n.write("config/settings.yaml", aside)
		n.appliesWith(n.config, "Changed file is replaced", "/config/settings.yaml.homelab-ops-old")
		n.sees("shop-web", "/config/settings.yaml", aside)
		n.sees("shop-web", aside, before)
	}
	n.mustBeSettled(n.config)
}

func TestLocalFileNeverReplacesTheDataOfAService(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	n.appends("shop-web", "/config/app.db", "months")
	n.appends("shop-web", "/config/own.db", "years")
	n.must(os.Remove(filepath.Join(n.folder, "config/app.db")))
	n.appliesWith(n.config, "Deleted files are kept", "/app.db")
	n.appliesWithout(n.set("MODE", "b"), "app.db")
	n.write("config/app.db", "")
	n.write("config/own.db", "old")
	n.appliesWith(n.config, "Local file is not copied", "/config/own.db")
	n.sees("shop-web", "/config/app.db", "months")
	n.sees("shop-web", "/config/own.db", "years")
}

func TestReadOnlyFolderKeepsADeletedFileThatAServiceHasChanged(t *testing.T) {
	t.Parallel()
	n := newNotes(t)
	n.write("config/untouched", "ours")
	n.mustApply(n.config)
	n.appends("shop-web", "/config/app.db", "rows")
	n.edit("./config:/config", "./config:/config:ro")
	n.must(errors.Join(os.Remove(filepath.Join(n.folder, "config/app.db")), os.Remove(filepath.Join(n.folder, "config/untouched"))))
	n.appliesWith(n.config, "Deleted files are kept", "/app.db, because a service has changed it")
	n.sees("shop-web", "/config/app.db", "rows")
	n.sees("shop-web", "/config/untouched", "")
}

func TestWritableFileIsSharedKeptAndRestored(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	n.appends("shop-web", "/accounts.db", "row")
	n.sees("shop-db", "/accounts.db", "row")
	n.mustApply(n.set("MODE", "b"))
	n.mustBeSettled(n.set("MODE", "b"))
	n.appends("shop-web", "/accounts.db", " later")
	n.sees("shop-web", "/accounts.db", "row later")
	n.mustApply(with(n.config, "restore_point", "shop-g0"))
	n.sees("shop-db", "/accounts.db", "row")
}

func TestReturnRestoresTheFilesOfAFolderAsTheServiceHadThem(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	n.appends("shop-web", "/config/settings.yaml", "key: generated\n")
	n.write("config/settings.yaml", "color: green\n")
	n.mustApply(n.config)
	n.write("config/settings.yaml", "color: red\n")
	n.mustApply(with(n.config, "restore_point", "shop-g0"))
	n.sees("shop-web", "/config/settings.yaml", "color: red\nkey: generated\n")
}

func TestNameIdentifiesAVolume(t *testing.T) {
	t.Parallel()
	n := newNotes(t)
	n.edit("{data: ,", "{data: {name: precious},")
	n.mustApply(n.config)
	n.appends("shop-web", "/data/rows", "web")
	n.appends("shop-db", "/db/rows", "db")
	n.edit("{data: , db: }", "{files: {name: precious}, tables: {name: shop_db}}", "data:/data", "files:/data", "db:/db", "tables:/db")
	for range 2 { // the second stack has only the volumes to tell
		n.appliesWithout(n.config, "no service mounts")
		n.mustBeSettled(n.config)
		n.sees("shop-web", "/data/rows", "web")
		n.sees("shop-db", "/db/rows", "db")
		n.mustNot("destroy", n.destroy())
		n.testResource = n.stack()
	}
	n.edit("{data: ,", "{old: {name: precious}, data: ,", "data:/data", "data:/data, old:/old")
	says(t, n.apply(n.config), "Change refused", "would both be the Incus volume shop-data")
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
			n, at := newNotes(t), one.path
			n.edit("data:/data", one.before)
			n.mustApply(n.config)
			n.appends("shop-web", "/data/sub/rows", "row")
			n.edit("data:/data", one.after, "{data: ", "{new: , data: ")
			says(t, n.apply(n.config), "Change refused", at+" would be empty", "rows in volume shop-data", "start_empty")
			n.mustApply(with(n.config, "overrides", values{"web": values{"start_empty": []any{at}}}))
			n.sees("shop-web", "/data/sub/rows", "")
		})
	}
}

func TestChangedFileIsNotLeftBehind(t *testing.T) {
	t.Parallel()
	for _, one := range []struct{ file, from, to, local string }{
		{"/accounts.db", "./accounts.db:", "./moved.db:", "moved.db"},
		{"/config/app.db", "./config:", "./moved:", "moved/app.db"},
	} {
		n := runningNotes(t)
		n.appends("shop-web", one.file, "months")
		n.edit(one.from, one.to)
		n.write(one.local, "")
		says(t, n.apply(n.config), "Change refused", "would be empty")
		n.write(one.local, "months")
		n.mustApply(n.config)
		n.sees("shop-web", one.file, "months")
	}
}

func TestNewStackStartsNoOtherMajorVersionOnKeptData(t *testing.T) {
	t.Parallel()
	n := newNotes(t)
	n.edit("web:${DB:-1.0.0}", "postgres:17")
	n.mustApply(n.config)
	n.mustNot("destroy", n.destroy())
	n.testResource = n.stack()
	n.edit("web:${DB:-1.0.0}", "postgres:18")
	says(t, n.apply(n.config), "Change refused", "but the data is from 17")
}

// The image of PostgreSQL 18 keeps its data in a VOLUME above the path that earlier versions used.
func TestCorrectedMountOfAnImageVolumeKeepsItsData(t *testing.T) {
	t.Parallel()
	n := newNotes(t)
	image := []string{"web:${DB:-1.0.0}", "postgres:18"}
	n.edit(append(image, "db:/db", "db:/data/data")...)
	n.mustApply(n.config)
	n.appends("shop-db", "/data/18/base", "tables")
	n.edit(append(image, "db:/db", "db:/data")...)
	says(t, n.apply(with(n.config, "overrides", values{"db": values{"version": "18"}})), "Change refused", "/data would be empty", "`name: shop_db-data`")
	n.edit(append(image, "db:/db", "db:/data", "db: }", "db: {name: shop_db-data}}")...)
	n.mustApply(n.config)
	n.mustBeSettled(n.config)
	n.sees("shop-db", "/data/18/base", "tables")
}

func TestRenamedVolumeOfAnAppIsRefusedAndItsChangedFileIsNamed(t *testing.T) {
	t.Parallel()
	w := newWorld(t, incustest.WithExtensions("custom_volume_sftp"))
	r, files := w.app(), values{"files": values{"/data/settings": values{"content": "ours"}}}
	r.mustApply(keeper(allowed, files))
	r.appliesWithout(keeper(allowed, files, values{"image": "web/1.1.0"}), "has been changed")
	w.appends("web", "/data/settings", " and theirs")
	r.appliesWith(keeper(allowed, files), "Changed file is replaced", "/data/settings", "stays in the restore point")
	says(t, r.apply(keeper(allowed, values{"volumes": values{"new": values{"path": "/data"}}})), "Change refused", `call the volume "data" again`)
	r.mustApply(keeper(allowed, values{"volumes": values{"new": values{"path": "/data"}, "data": values{"path": "/old"}}}))
	w.sees("web", "/old/settings", "ours")
	moved := values{"volumes": values{"new": values{"path": "/data"}, "data": values{"path": "/older"}}}
	r.appliesWith(keeper(allowed, moved), "Data changes its path", "at /old.")
}

func TestRollbackLeavesAnExternalVolumeAlone(t *testing.T) {
	t.Parallel()
	n := newNotes(t)
	n.must(n.incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "data"}))
	n.edit("{data: ,", "{data: {external: true},")
	n.appliesWith(n.config, "rollbacks don't restore the external volume data")
	n.onCheck = func(instance string) bool {
		if content, _ := n.incus.Append("shop-web", "/data/rows", ""); instance == "shop-web" && content == "" {
			n.appends("shop-web", "/data/rows", "row")
		}
		return true
	}
	says(t, n.apply(n.set("TAG", "2.0.0-bad")), "Rolled back", badVersion, "The rollback has not restored data,")
	if got := n.incus.VolumeFiles(incustest.DefaultPool, "data")["/rows"]; got != "row" || n.incus.Count(restoresVolume("data")) > 0 {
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
	n := newNotes(t)
	n.write(".env", "DB_PASSWORD=canary1\nOTHER=canary2-long\n")
	n.write("token.txt", "canary3\n")
	n.edit(`{MODE: "${MODE:-a}"}`, "{A: '${DB_PASSWORD}', B: '${OTHER}', API_KEY: canary4}\n    secrets: [token]",
		"volumes: {data", "secrets: {token: {file: token.txt}}\nvolumes: {data")
	const printed = "settings: canary1 canary2-long canary3 canary4"
	n.incus.OnConsole = func(string) string { return printed }
	n.incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
		return incus.ExecResult{ExitCode: 1, Stderr: []byte(printed)}, nil
	}
	secrets := values{"secrets_wo": values{"a": "canary1", "b": "canary2-long", "c": "canary3"}, "secrets_wo_version": 1}
	secrets["environment"] = values{"TOKEN": "canary4"}
	for r, config := range map[*testResource]values{n.testResource: n.config, n.app(): keeper(allowed, secrets)} {
		var log bytes.Buffer
		said := texts(r.carryOutIn(tflogtest.RootLogger(t.Context(), &log), r.plan(config)))
		for _, text := range []string{said, log.String()} {
			if strings.Contains(text, "canary") || !strings.Contains(text, "settings: ${") {
				t.Errorf("%s shows a secret, or no output:\n%s", r.kind, text)
			}
		}
	}
}
