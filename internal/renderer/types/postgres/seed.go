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

// This file implements backups of a Patroni cluster, and the forming of a new cluster from restored data. One instance starts as the primary on that data,
// and the other instances clone it.

// sourceProgram is a Python script that exits with status 0 only on the primary.
//
//go:embed source.py
var sourceProgram string

// Source implements renderer.Seeder. It describes what a backup copies, and from which member. Only the primary is backed up, because Patroni reports
// a standby as healthy even if it lacks acknowledged writes.
func (Renderer) Source(a renderer.App) renderer.Source {
	// An App without Patroni has no Source. It couldn't start from a Patroni member's data, whose settings would make each commit wait for a standby.
	if !managed(a) {
		return renderer.Source{}
	}

	source := renderer.Source{
		Path: dataDir(a), Logs: "pg_wal", Command: []string{"python3", "-c", sourceProgram, strconv.Itoa(a.Params.Int("restapi_port"))},
	}

	// If the user has configured the archiving of the write-ahead log, record the name of that setting.
	settings := sortSettings(a.Params.Texts("postgresql")).reloadable
	for _, name := range []string{"archive_command", "archive_library"} {
		if settings[name] != "" {
			source.Archive = name
		}
	}
	return source
}

// Found implements renderer.Seeder. It founds, that is, forms, a new cluster. Restored data has the passwords and settings from the time of the backup.
// So Found starts the primary, and applies the configured passwords and settings before any standby connects.
func (r Renderer) Found(ctx context.Context, c renderer.Cluster) error {
	switch {
	case !managed(c.App): // no Patroni, and so no cluster
		return nil
	case !c.Restored:
		return r.checkNewCluster(ctx, c)
	}

	for _, peer := range c.Running() {
		if err := checkMajor(ctx, c.App, inside{c.Machine, peer.Instance}); err != nil {
			return err
		}
	}
	first, err := r.first(ctx, c) // the instance that becomes the primary
	if err != nil {
		return err
	}
	if err := r.keepOnlyFirstData(ctx, c, first); err != nil {
		return err
	}
	if c.App.Alone { // a test of a backup, which runs a single server without Patroni
		return startAlone(ctx, c.App, inside{c.Machine, first.Instance})
	}

	c.Self = first
	if err := r.Join(ctx, c); err != nil {
		return err
	}
	primary := patroniOf(c.App, c.Prober, first.Target)
	if err := r.awaitPrimary(ctx, c.Machine, primary); err != nil {
		return err
	}
	if err := setPasswords(ctx, c.App, inside{c.Machine, first.Instance}); err != nil {
		return err
	}

	// If the data records higher limits than the configured ones, Patroni has started the server with those (see lowered.go). The configured limits
	// then take effect only after a restart.
	return switchover{Renderer: r}.restartPending(ctx, primary)
}

// checkMajor returns an error if an instance's data is from a different major version than its image. Patroni would just keep trying to start the server.
func checkMajor(ctx context.Context, a renderer.App, i inside) error {
	const script = `if [ -e "$2/PG_VERSION" ]; then cat "$2/PG_VERSION" && "$1/postgres" --version; fi`
	text, err := i.sh(ctx, "read the version of the data", script, a.Params.String("bin_dir"), dataDir(a))
	if err != nil || text == "" {
		return err
	}

	var dataVersion, imageVersion int
	if _, err := fmt.Sscanf(text, "%d\npostgres (PostgreSQL) %d", &dataVersion, &imageVersion); err == nil && dataVersion != imageVersion {
		return fmt.Errorf("the restored data is from PostgreSQL %d, but the image has PostgreSQL %d. "+
			"Restore it with an image of version %[1]d, and then update", dataVersion, imageVersion)
	}
	return nil
}

// keepOnlyFirstData prepares the data of the first server for its start, and deletes the data of the other servers. Their data is only a copy from a
// restore point, and may be too far behind to catch up. An instance whose Patroni has already started is left alone.
func (r Renderer) keepOnlyFirstData(ctx context.Context, c renderer.Cluster, first renderer.Peer) error {
	found, err := r.data(ctx, c.App, inside{c.Machine, first.Instance})
	if err != nil {
		return err
	}
	if found.system == "" { // every PostgreSQL database has a system identifier
		return fmt.Errorf("the restored volume has no database in %s. Check that data_path and the path of the volume are as at that time", dataDir(c.App))
	}

	// Patroni starts as soon as the file startPath exists, so the script below deletes nothing in that case.
	for _, peer := range c.Running() {
		script := `[ -e "$1" ] || rm -rf -- "$2"`
		if peer.Instance == first.Instance {
			// Patroni would prefer patroni.dynamic.json to the configured settings. The replication slots belong to the former cluster's subscribers,
			// and PostgreSQL doesn't start with a logical one unless wal_level allows it.
			script = `[ -e "$1" ] || rm -rf -- "$2/patroni.dynamic.json" "$2"/pg_replslot/*`
		}
		_, err := inside{c.Machine, peer.Instance}.sh(ctx, "delete outdated data", script, startPath, dataDir(c.App))
		if err != nil {
			return err
		}
	}
	return nil
}

const (
	// failedStarts is how often PostgreSQL may fail to start before awaitPrimary gives up. Patroni would try again forever.
	failedStarts = 3
	// checksPerLogRead is how many checks of the state go by between two looks at the log.
	checksPerLogRead = 10
)

// awaitPrimary waits until a server has recovered its data and accepts writes. An error quotes the server's log, which a rollback deletes.
func (r Renderer) awaitPrimary(ctx context.Context, machine renderer.Machine, p patroni) error {
	server := inside{machine, p.target.Instance}
	earlier := readLog(ctx, server).failedStarts()
	for check := 1; ; check++ {
		current, err := p.status(ctx)
		if err == nil && current.writer() {
			return nil
		}
		if err == nil {
			err = fmt.Errorf("the state of PostgreSQL is %q, and its role is %q", current.State, current.Role)
		}

		// Patroni's state doesn't tell a failed start from a long recovery.
		keepsFailing := check%checksPerLogRead == 0 && readLog(ctx, server).failedStarts() >= earlier+failedStarts
		if keepsFailing || r.wait(ctx, checkInterval) != nil {
			return fmt.Errorf("%s has not become the primary: %w%s", server.instance, errors.Join(context.Cause(ctx), err), readLog(ctx, server).errors())
		}
	}
}

// createRolesSQL creates the roles that Patroni itself creates only in a new database. Data that comes from a server without Patroni lacks them.
const createRolesSQL = `select 'create role ` + replicationUser + ` login replication' where to_regrole('` + replicationUser + `') is null \gexec
select 'create role ` + rewindUser + ` login' where to_regrole('` + rewindUser + `') is null \gexec
grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
	pg_read_binary_file(text, bigint, bigint, boolean) to ` + rewindUser + ";\n"

// setPasswords creates any missing roles of Patroni on the primary, and sets their passwords to the configured secrets.
func setPasswords(ctx context.Context, a renderer.App, primary inside) error {
	var statements strings.Builder
	statements.WriteString(createRolesSQL)
	for _, login := range [][2]string{{superuser, "superuser"}, {replicationUser, "replication"}, {rewindUser, "replication"}} { // role, secret
		verifier, err := scramVerifier(a.Secrets[login[1]])
		if err != nil {
			return err
		}
		fmt.Fprintf(&statements, "alter role %s password '%s';\n", login[0], verifier)
	}
	return primary.sql(ctx, a, "set the passwords", statements.String())
}
