package database

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/collation"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file runs package collation's statements on the PostgreSQL server of a running instance.

// ErrNoServer means that no PostgreSQL server runs in an instance. Its image may only serve as a client.
var ErrNoServer = errors.New("no PostgreSQL server runs")

// findServer prints the user ID, the program folder, the port and the socket folder of the server. It looks for the process that its own folder's
// postmaster.pid names, because images differ in all of these.
const findServer = `for process in /proc/[0-9]*; do
	{ read -r pid && read -r _ && read -r _ && read -r port && read -r socket; } 2>/dev/null <"$process/cwd/postmaster.pid" || continue
	[ "/proc/$pid" = "$process" ] || continue
	program=$(readlink "$process/exe")
	printf '%s\n' "$(stat -c %u "$process/cwd/postmaster.pid")" "${program%/*}" "$port" "$socket"
	break
done`

// psqlFunction logs in as the superuser that the official image creates. The password matters only if the user has demanded one for the socket.
const psqlFunction = `set -e
export PGUSER="$(cat "$POSTGRES_USER_FILE" 2>/dev/null || printf %s "${POSTGRES_USER:-postgres}")"
export PGPASSWORD="$(cat "$POSTGRES_PASSWORD_FILE" 2>/dev/null || printf %s "$POSTGRES_PASSWORD")"
export PGDATABASE=template1 PGCLIENTENCODING=SQL_ASCII
export PGOPTIONS='-c client_min_messages=error -c statement_timeout=0 -c lock_timeout=0 -c default_transaction_read_only=off'
sql() { "$BIN/psql" -XAtqw -v ON_ERROR_STOP=1 "$@"; }
`

// inEachDatabase passes $1 to psql in all databases, with the further arguments. It goes on after an error, because a restore keeps
// the data even then, and the other databases need their indexes too.
const inEachDatabase = `statements=$1
shift
names=$(sql -c 'select datname from pg_database where datallowconn and datconnlimit <> -2 order by 1')
printf '%s\n' "$names" | {
	status=0
	while IFS= read -r PGDATABASE; do
		printf '%s\n' "$statements" | sql "$@" || { echo "in database $PGDATABASE" >&2; status=1; }
	done
	exit $status
}`

// Executor runs a command in an instance.
type Executor interface {
	Exec(ctx context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error)
}

// PostgreSQL is the server of a running instance.
type PostgreSQL struct {
	IsStandby bool

	executor Executor
	instance string
	login    incus.ExecPost
}

// FindPostgreSQL logs in to the server of an instance.
func FindPostgreSQL(ctx context.Context, executor Executor, instance string) (*PostgreSQL, error) {
	s := &PostgreSQL{executor: executor, instance: instance}
	found, err := s.run(ctx, findServer)
	if err != nil {
		return nil, fmt.Errorf("could not look for PostgreSQL: %w", err)
	}
	fields := strings.Split(found, "\n")
	user, notANumber := strconv.ParseUint(fields[0], 10, 32)
	if len(fields) != 4 || notANumber != nil {
		return nil, ErrNoServer
	}

	s.login = incus.ExecPost{User: uint32(user), Cwd: "/", Environment: map[string]string{"BIN": fields[1], "PGPORT": fields[2], "PGHOST": fields[3]}}
	isInRecovery, err := s.run(ctx, psqlFunction+`sql -c 'select pg_is_in_recovery()'`)
	if err != nil {
		return nil, fmt.Errorf("could not log in to PostgreSQL: %w", err)
	}
	s.IsStandby = isInRecovery == "t"
	return s, nil
}

// CountWrongIndexes returns the number of indexes that were built with another sort order. changesDistribution is the result of
// collation.ChangesDistribution.
func (s *PostgreSQL) CountWrongIndexes(ctx context.Context, changesDistribution bool) (int, error) {
	return s.wrongIndexes(ctx, changesDistribution, "rebuild=false")
}

// RebuildWrongIndexes is like CountWrongIndexes, but also rebuilds the indexes.
func (s *PostgreSQL) RebuildWrongIndexes(ctx context.Context, changesDistribution bool) (int, error) {
	return s.wrongIndexes(ctx, changesDistribution, "rebuild=true")
}

func (s *PostgreSQL) wrongIndexes(ctx context.Context, changesDistribution bool, mode string) (int, error) {
	// The versions of the old libraries are unknown, and only have to differ. "old" sorts after "glibc 2.35", so that C.UTF-8 counts as unchanged.
	libraries := "old=new,new"
	if changesDistribution {
		libraries = "old=old,old"
	}
	output, err := s.run(ctx, psqlFunction+inEachDatabase, collation.Statements, "-v", libraries, "-v", "new=new,new", "-v", mode)
	return strings.Count(output, "reindex index "), err
}

func (s *PostgreSQL) run(ctx context.Context, script string, arguments ...string) (string, error) {
	post := s.login
	post.Command = append([]string{"sh", "-c", script, "sh"}, arguments...)
	result, err := s.executor.Exec(ctx, s.instance, post)
	if err == nil && result.ExitCode != 0 {
		err = errors.New(strings.Join(strings.Fields(string(result.Stderr)), " "))
	}
	return strings.TrimSuffix(string(result.Stdout), "\n"), err
}
