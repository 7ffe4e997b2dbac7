package postgres

import (
	"context"
	"fmt"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A drill has no etcd, so it starts PostgreSQL without Patroni. The image waits for startPath, which is never written.

const (
	aloneSocketDir = "/tmp" // the image may create socketDir only for Patroni
	aloneLog       = "/tmp/postgresql.log"
)

// startAlone starts a server on restored data, and waits until its recovery has ended.
func startAlone(ctx context.Context, a renderer.App, i inside) error {
	// The data has the configuration of its cluster. The server must neither wait for a standby nor write to an archive.
	options := "-p " + strconv.Itoa(a.Params.Int("port")) + " -k " + aloneSocketDir +
		" -c listen_addresses= -c synchronous_standby_names= -c archive_mode=off -c logging_collector=off -c dynamic_shared_memory_type=sysv"
	const day = "86400" // ctx ends the wait
	start := asOwner(a, "pg_ctl", "start", "-D", dataDir(a), "-l", aloneLog, "-t", day, "-o", options)

	// The process ID in that file may belong to another program here.
	const script = `rm -f "$1/postmaster.pid"; log=$2; shift 2; "$@" || { tail -n 10 "$log"; exit 1; }`
	if _, err := i.sh(ctx, "start PostgreSQL", script, append([]string{dataDir(a), aloneLog}, start...)...); err != nil {
		return fmt.Errorf("could not %w", err)
	}
	return nil
}

// aloneHealth passes if the server answers a query.
func aloneHealth(a renderer.App) renderer.ExecProbe {
	return renderer.ExecProbe{Command: psql(a, aloneSocketDir, "-c", "select count(*) from pg_database"), Shown: "psql"}
}
