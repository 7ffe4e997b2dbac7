package postgres

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

//go:embed source.py
var sourceProgram string

// Source implements renderer.Seeder. Only the primary is a source, because Patroni also calls a standby healthy that lacks acknowledged writes.
func (Renderer) Source(a renderer.App) renderer.Source {
	if !managed(a) { // the data has Patroni's settings, with which each commit would wait for a standby
		return renderer.Source{}
	}

	source := renderer.Source{
		Path: dataDir(a), Logs: "pg_wal", Command: []string{"python3", "-c", sourceProgram, strconv.Itoa(a.Params.Int("restapi_port"))},
	}

	settings := sortSettings(a.Params.Texts("postgresql")).reloadable
	for _, name := range []string{"archive_command", "archive_library"} {
		if settings[name] != "" {
			source.Archive = name
		}
	}
	return source
}

// Found implements renderer.Seeder. Restored data has the passwords and the settings of its time, so Found starts the primary and gives it the
// configured ones before a standby connects.
func (r Renderer) Found(ctx context.Context, c renderer.Cluster) error {
	switch {
	case !managed(c.App):
		return nil
	case !c.Restored:
		return r.checkNewCluster(ctx, c)
	}

	for _, peer := range c.Running() {
		if err := checkMajor(ctx, c.App, inside{c.Machine, peer.Instance}); err != nil {
			return err
		}
	}
	first, err := r.first(ctx, c)
	if err != nil {
		return err
	}
	if err := r.keepOnly(ctx, c, first); err != nil {
		return err
	}
	if c.App.Alone {
		return startAlone(ctx, c.App, inside{c.Machine, first.Instance})
	}

	c.Self = first
	if err := r.Join(ctx, c); err != nil {
		return err
	}
	primary := patroniOf(c.App, c.Look, first.Target)
	if err := r.awaitPrimary(ctx, primary); err != nil {
		return err
	}
	if err := setPasswords(ctx, c.App, inside{c.Machine, first.Instance}); err != nil {
		return err
	}
	return switchover{Renderer: r}.restartPending(ctx, primary) // Patroni first starts with the higher limits that the data has recorded
}

// checkMajor returns an error if an instance has data of another major version. Patroni would only try to start it again and again.
func checkMajor(ctx context.Context, a renderer.App, i inside) error {
	const script = `if [ -e "$2/PG_VERSION" ]; then cat "$2/PG_VERSION" && "$1/postgres" --version; fi`
	text, err := i.sh(ctx, "read the version of the data", script, a.Params.String("bin_dir"), dataDir(a))
	if err != nil || text == "" {
		return err
	}

	var ofData, ofProgram int
	if _, err := fmt.Sscanf(text, "%d\npostgres (PostgreSQL) %d", &ofData, &ofProgram); err == nil && ofData != ofProgram {
		return fmt.Errorf("the restored data is from PostgreSQL %d, but the image has PostgreSQL %d. "+
			"Restore it with an image of version %[1]d, and then update", ofData, ofProgram)
	}
	return nil
}

// keepOnly prepares the data of the first server for its start, and empties the others. They have only copies from a restore point, which may be
// too far behind to catch up. It leaves an instance alone once its Patroni has started.
func (r Renderer) keepOnly(ctx context.Context, c renderer.Cluster, first renderer.Peer) error {
	found, err := r.data(ctx, c.App, inside{c.Machine, first.Instance})
	if err != nil {
		return err
	}
	if found.system == "" {
		return fmt.Errorf("the restored volume has no database in %s. Check that data_path and the path of the volume are as at that time", dataDir(c.App))
	}

	for _, peer := range c.Running() {
		outdated := dataDir(c.App)
		if peer.Instance == first.Instance {
			outdated += "/patroni.dynamic.json" // Patroni would prefer it to the configured settings
		}
		_, err := inside{c.Machine, peer.Instance}.sh(ctx, "delete "+outdated, `[ -e "$1" ] || rm -rf -- "$2"`, startPath, outdated)
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitPrimary waits until a server has recovered its data and accepts writes.
func (r Renderer) awaitPrimary(ctx context.Context, p patroni) error {
	for {
		now, err := p.status(ctx)
		if err == nil && now.writer() {
			return nil
		}
		if err == nil {
			err = fmt.Errorf("the state of PostgreSQL is %q, and its role is %q", now.State, now.Role)
		}

		if late := r.wait(ctx, checkInterval); late != nil {
			return fmt.Errorf("%s has not become the primary: %w", p.target.Instance, errors.Join(context.Cause(ctx), err))
		}
	}
}

// provideRoles creates the roles that Patroni creates only in an empty database. The data of a server without Patroni lacks them.
const provideRoles = `select 'create role ` + replicationUser + ` login replication' where to_regrole('` + replicationUser + `') is null \gexec
select 'create role ` + rewindUser + ` login' where to_regrole('` + rewindUser + `') is null \gexec
grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
	pg_read_binary_file(text, bigint, bigint, boolean) to ` + rewindUser + ";\n"

func setPasswords(ctx context.Context, a renderer.App, primary inside) error {
	var statements strings.Builder
	statements.WriteString(provideRoles)
	for _, login := range [][2]string{{superuser, "superuser"}, {replicationUser, "replication"}, {rewindUser, "replication"}} {
		verifier, err := scramVerifier(a.Secrets[login[1]])
		if err != nil {
			return err
		}
		fmt.Fprintf(&statements, "alter role %s password '%s';\n", login[0], verifier)
	}
	return primary.sql(ctx, a, "set the passwords of the restored database", statements.String())
}
