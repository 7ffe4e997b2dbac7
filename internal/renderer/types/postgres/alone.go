package postgres

import (
	"context"
	"fmt"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file starts PostgreSQL for a drill, which tests a backup by restoring it into an isolated sandbox (see renderer.App.Alone). The sandbox has no etcd,
// so PostgreSQL runs without Patroni. Patroni never starts, because the image waits for the file startPath, which a drill doesn't write.

const (
	aloneSocketDir = "/tmp" // the image may create the usual socketDir only when it starts Patroni
	aloneLog       = "/tmp/postgresql.log"
)

// startAlone starts a standalone server on restored data, and waits until it has finished recovery.
func startAlone(ctx context.Context, a renderer.App, i inside) error {
	// The restored data includes its cluster's configuration. Override it, so that the server doesn't wait for a standby, archive or subscribe.
	options := "-p " + strconv.Itoa(a.Params.Int("port")) + " -k " + aloneSocketDir +
		" -c listen_addresses= -c synchronous_standby_names= -c archive_mode=off -c max_logical_replication_workers=0" +
		" -c logging_collector=off -c dynamic_shared_memory_type=sysv"
	const day = "86400" // pg_ctl's timeout in seconds; in practice, ctx limits the wait
	start := asOwner(a, "pg_ctl", "start", "-D", dataDir(a), "-l", aloneLog, "-t", day, "-o", options)

	// Delete the restored postmaster.pid, because its process ID may belong to another program in this instance.
	const script = `rm -f "$1/postmaster.pid"; log=$2; shift 2; "$@" || { tail -n 10 "$log"; exit 1; }`
	if _, err := i.sh(ctx, "start PostgreSQL", script, append([]string{dataDir(a), aloneLog}, start...)...); err != nil {
		return fmt.Errorf("could not %w", err)
	}
	return nil
}

// aloneHealth returns the health check for a drill, which passes if the server responds to a query.
func aloneHealth(a renderer.App) renderer.ExecProbe {
	return renderer.ExecProbe{Command: psql(a, aloneSocketDir, "-c", "select count(*) from pg_database"), Shown: "psql"}
}
