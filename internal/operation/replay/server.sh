# Runs PostgreSQL on restored data, as the owner of that data. The first argument is "replay" or "serve". The variables PGDATA, WORK and PATH are set.
set -eu
fail() { grep -E 'FATAL|PANIC|ERROR|DETAIL' "$WORK/log" | tail -n 5 >&2 || true; echo "$1" >&2; exit 1; }

# These options take precedence over the original's postgresql.auto.conf. The server must not archive, subscribe, run jobs or wait for a standby.
isolated="-c config_file=$WORK/postgresql.conf -c hba_file=$WORK/pg_hba.conf -c ident_file=$WORK/pg_ident.conf -c listen_addresses= -c port=5432
	-c unix_socket_directories=$WORK -c ssl=off -c logging_collector=off -c log_destination=stderr -c archive_mode=off -c synchronous_standby_names=
	-c max_worker_processes=0 -c max_logical_replication_workers=0 -c autovacuum=off -c hot_standby=off -c max_prepared_transactions=1000
	-c dynamic_shared_memory_type=sysv -c huge_pages=off -c shared_buffers=128MB -c checkpoint_completion_target=0 -c wal_keep_size=0"

# start waits until the server accepts connections, which it does only after its recovery.
start() {
	postgres $isolated "$@" >"$WORK/log" 2>&1 </dev/null &
	server=$!
	until sed -n 8p "$PGDATA/postmaster.pid" 2>/dev/null | grep -q '^ready'; do
		kill -0 $server 2>/dev/null || fail "PostgreSQL has ended"
		sleep 0.2
	done
}

# replay replays the archive in the folder $1, on the timeline $2, up to the record at $3. PostgreSQL ends with an error if it doesn't get there.
replay() {
	: >"$PGDATA/recovery.signal"
	start -c "restore_command=cp $1/%f %p 2>/dev/null" -c "recovery_target_timeline=$2" -c "recovery_target_lsn=$3" \
		-c recovery_target_inclusive=on -c recovery_target_action=promote -c recovery_min_apply_delay=0 -c archive_cleanup_command= -c recovery_end_command=
	kill -INT $server
	wait $server || fail "PostgreSQL has not shut down cleanly"
	rm -f "$PGDATA"/pg_wal/archive_status/*.ready "$PGDATA/postmaster.opts"
}

# serve starts the server, and prints the name of the superuser that initdb has created.
serve() {
	echo 'select rolname from pg_authid where oid = 10' | postgres --single $isolated template1 2>"$WORK/log" | sed -n 's/.*1: rolname = "\(.*\)"\t(typeid.*/\1/p'
	start
}

"$@"
