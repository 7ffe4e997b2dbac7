package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// An App that has no "dcs" upstream runs without Patroni, as a single server from the official container image. The image's
// entrypoint creates the database.

// managed reports whether the image is one with Patroni. Patroni then manages the servers, except in a drill.
func managed(a renderer.App) bool {
	_, ok := a.Upstreams["dcs"]
	return ok || a.Alone
}

// Files of a server that runs without Patroni.
const (
	singleDir            = "/etc/postgresql"
	singlePath           = singleDir + "/postgresql.conf" // a change replaces the instance
	singleReloadablePath = singleDir + "/reloadable.conf"
	singleRulesPath      = singleDir + "/pg_hba.conf"
	passwordPath         = renderer.SecretsPath + "superuser"
)

// desiredSingle adds the configuration of a single server.
func desiredSingle(a renderer.App, spec renderer.Spec) (renderer.Spec, error) {
	spec.Container = a.Container.Or(renderer.Container{
		Command:    []string{"/usr/local/bin/docker-entrypoint.sh", "postgres", "-c", "config_file=" + singlePath},
		StopSignal: "SIGINT", // SIGTERM would wait until all clients have disconnected
		// As process 1, PostgreSQL would inherit the orphans of `incus exec`. It can take their failure for a crash, and end all sessions.
		PrefersInit: true,
	})
	spec.Config["environment.PGDATA"] = dataDir(a)
	spec.Config["environment.POSTGRES_PASSWORD_FILE"] = passwordPath
	s := sortSettings(a.Params.Texts("postgresql"))
	maps.Copy(s.atStart, s.shared)
	maps.Copy(s.reloadable, s.sharedReloadable)
	config := "include " + quoteSetting(dataDir(a)+"/postgresql.conf") + " # defaults from initdb\n" +
		"listen_addresses = '*'\n" +
		fmt.Sprintf("port = %d\n", a.Params.Int("port")) +
		"hba_file = '" + singleRulesPath + "'\n" +
		settingLines(s.atStart) +
		"include '" + singleReloadablePath + "'\n"
	rules := append([]string{"local all all trust"}, userRules(a)...)
	err := spec.AddFiles(
		renderer.File{Path: singlePath, Content: config},
		renderer.File{Path: passwordPath, Content: a.Secrets["superuser"], Mode: 0o400, UID: a.Container.UID(), Secret: true},
	)
	if err != nil {
		return renderer.Spec{}, err
	}
	return spec, spec.AddInPlaceFiles(
		renderer.File{Path: singleReloadablePath, Content: settingLines(s.reloadable)},
		renderer.File{Path: singleRulesPath, Content: strings.Join(rules, "\n") + "\n"},
	)
}

// settingLines returns settings in the format of postgresql.conf.
func settingLines(settings map[string]string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&b, "%s = %s\n", name, quoteSetting(settings[name]))
	}
	return b.String()
}

var settingQuotes = strings.NewReplacer(`\`, `\\`, `'`, `''`)

func quoteSetting(value string) string { return "'" + settingQuotes.Replace(value) + "'" }

// singleHealth runs pg_isready over TCP. This fails while the image's entrypoint creates the database, because PostgreSQL
// then accepts connections only through its Unix socket.
func singleHealth(a renderer.App) renderer.ExecProbe {
	return renderer.ExecProbe{Command: []string{"pg_isready", "-h", "127.0.0.1", "-p", fmt.Sprint(a.Params.Int("port"))}}
}

// reloadSingle changes the files of a single server. If PostgreSQL rejects them, the old ones are restored.
func reloadSingle(ctx context.Context, a renderer.App, i inside, files []renderer.File) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	var old []renderer.File
	for _, f := range files {
		was, err := i.read(ctx, f.Path)
		if err != nil {
			return err
		}
		old = append(old, renderer.File{Path: f.Path, Content: was})
	}
	err := load(ctx, a, i, files)
	if err != nil {
		for _, f := range old {
			err = errors.Join(err, i.write(ctx, f))
		}
	}
	return err
}

// load writes configuration files, has PostgreSQL validate them, and triggers a reload.
func load(ctx context.Context, a renderer.App, i inside, files []renderer.File) error {
	for _, f := range files {
		if err := i.write(ctx, f); err != nil {
			return err
		}
	}
	query := func(sql string) (string, error) {
		user := cmp.Or(a.Environment["POSTGRES_USER"], superuser)
		return i.run(ctx, "query PostgreSQL", []string{"psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-p", fmt.Sprint(a.Params.Int("port")), "-U", user, "-d", "postgres"}, sql)
	}
	problems, err := query(`select format('%s = %s: %s', name, setting, error) from pg_file_settings where error is not null
		union all select format('pg_hba, line %s: %s', line_number, error) from pg_hba_file_rules where error is not null;`)
	if err == nil && problems != "" {
		err = fmt.Errorf("PostgreSQL rejects the configuration because it is invalid or requires a restart: %s", strings.ReplaceAll(strings.TrimSpace(problems), "\n", "; "))
	}
	if err != nil {
		return err
	}
	_, err = query("select pg_reload_conf();")
	return err
}
