# Functions for a major upgrade. The arguments are the function to run and its arguments. upgrade.go sets the variables in capital letters.
set -eu
export LC_ALL=C PGDATABASE=postgres PGCLIENTENCODING=UTF8
old=$PGDATA.homelab-ops-old

fail() {
	echo "$*" >&2
	exit 1
}

# sql runs psql. It overrides settings that users may have made for a database or role.
sql() {
	PGOPTIONS='-c search_path=pg_catalog -c role=none -c default_transaction_read_only=off -c statement_timeout=0 -c lock_timeout=0 -c client_min_messages=error' \
		"$BIN/psql" -XAtqw -v ON_ERROR_STOP=1 "$@"
}

# each_database runs statements in all databases. Further arguments are for psql.
each_database() {
	statements=$1
	shift
	names=$(PGCLIENTENCODING=SQL_ASCII sql -c 'select datname from pg_database where datallowconn order by 1') # a login takes them as bytes
	printf '%s\n' "$names" | while IFS= read -r PGDATABASE; do
		printf '%s\n' "$statements" | sql "$@" || fail "in database $PGDATABASE"
	done
}

# server_files prints the files that pg_upgrade needs of the old version.
server_files() {
	modules=$(sql -c "select setting from pg_config where name = 'PKGLIBDIR'")
	share=$(sql -c "select setting from pg_config where name = 'SHAREDIR'")
	for file in "$BIN/postgres" "$BIN/pg_ctl" "$BIN/pg_controldata" "$BIN/pg_resetwal" "$modules"/*.so "$share"/timezone* "$share"/tsearch_data; do
		[ "$file" = "$modules/llvmjit.so" ] || echo "$file"
	done
}

# libraries prints the shared libraries that files need. It doesn't use ldd, which needs bash.
libraries() {
	for loader in /lib64/ld-linux*.so.* /lib/ld-linux*.so.* /lib/ld-musl-*.so.*; do
		[ ! -x "$loader" ] || break
	done
	[ -x "$loader" ] || fail "the image has no dynamic loader of glibc or musl"
	for file; do
		"$loader" --list "$file" 2>/dev/null || true # fails for folders and unusable extensions
	done | sed -n 's|.* => \(/[^ ]*\) .*|\1|p' | sort -u
}

missing() {
	for file; do
		[ -e "$file" ] || echo "$file"
	done
}

# collation_libraries prints the versions of the libraries that sort text, such as "glibc 2.36,72".
collation_libraries() {
	need getconf
	all=$(libraries "$BIN/postgres")
	echo "$(getconf GNU_LIBC_VERSION 2>/dev/null),$(echo "$all" | sed -n 's/.*libicui18n\.so\.//p')"
}

need() {
	for program; do
		command -v "$program" >/dev/null || fail "the image has no $program"
	done
}

# The remaining functions run in the helper.

# check_image prints the user, the group and the program folder of the new version. $1 is the App's user; 0 for the default.
check_image() {
	if [ -z "${BIN:-}" ]; then
		need pg_upgrade
		BIN=$(dirname "$(readlink -f "$(command -v pg_upgrade)")")
	fi
	need "$BIN/pg_upgrade" "$BIN/initdb" "$BIN/psql"
	found=$("$BIN/postgres" --version)
	case $found in
	*"(PostgreSQL) $MAJOR."*) ;;
	*) fail "version is $MAJOR, but the image contains $found" ;;
	esac
	case $1 in
	"" | 0 | root) user=postgres ;;
	*[!0-9]*) user=$1 ;;
	*)
		user=homelab-ops
		echo "$user:x:$1:$1::/:/bin/sh" >>/etc/passwd # initdb needs a name
		;;
	esac
	id -u $user
	id -g $user
	echo "$BIN"
}

check_links() {
	[ ! -L "$PGDATA" ] && [ ! -L "$PGDATA/pg_wal" ] || fail "$PGDATA or its pg_wal is a symbolic link, which the upgrade does not support"
}

# label_backup marks the copy as an online backup with the label $1. It deletes the WAL segments, which may be incomplete.
label_backup() {
	check_links
	cd "$PGDATA"
	printf %s "$1" >backup_label
	chown "$(stat -c %u:%g .)" backup_label
	rm -f pg_wal/????????????????????????
}

# set_aside renames the old data directory, and gives it a configuration that needs nothing outside the helper. $1 and $2 are the user and
# group of the new version, whose IDs can differ from the old ones.
set_aside() {
	check_links
	[ "$(stat -c %u "$PGDATA")" = "$1" ] || chown -R "$1:$2" "${PGDATA%/*}"
	rm -rf "$WORK"
	mv "$PGDATA" "$old"
	mkdir -p "$PGDATA" "$WORK/kept"
	cd "$old"
	rm -rf postmaster.pid pg_hba.conf pg_replslot/*
	[ ! -e postgresql.base.conf ] || mv postgresql.base.conf postgresql.conf # undoes what Patroni does at its first start
	for file in *; do # keep the configuration and the user's own files, such as certificates
		case $file in
		*.conf) mv "./$file" "$WORK/kept" ;;
		base | global | log | pg_* | PG_VERSION | postmaster.* | backup_* | tablespace_map* | current_logfiles | *.signal | *.backup) ;;
		*) mv "./$file" "$WORK/kept" ;;
		esac
	done
	printf '%s\n' "$SETTINGS" "listen_addresses = ''" "unix_socket_directories = '$WORK'" \
		'dynamic_shared_memory_type = sysv' 'jit = off' 'autovacuum = off' 'max_worker_processes = 0' >postgresql.conf
	echo 'local all all trust' >pg_hba.conf
	chown -R "$1:$2" "$PGDATA" "$WORK" postgresql.conf pg_hba.conf
}

# control runs the pg_ctl in folder $1 for the data in $2. If that fails, it shows the server's log.
control() {
	program=$1/pg_ctl data=$2
	shift 2
	"$program" -D "$data" -s -w -t 86400 -l "$WORK/server.log" "$@" || fail "$(tail -n 10 "$WORK/server.log")"
	: >"$WORK/server.log"
}

# recover makes the copy of a running server consistent.
recover() {
	export LD_LIBRARY_PATH="$OLD_LIBRARIES"
	"$OLD_BIN/postgres" --version || fail "The old programs don't run in the new image. Use an image of the same or a later release of the same distribution."
	control "$OLD_BIN" "$old" start
	control "$OLD_BIN" "$old" stop
}

# check_stopped fails unless the data is that of a primary that has stopped cleanly.
check_stopped() {
	state=$(LD_LIBRARY_PATH="$OLD_LIBRARIES" "$OLD_BIN/pg_controldata" "$old" | sed -n 's/^Database cluster state: *//p')
	[ "$state" = "shut down" ] || fail "the state of the data is \"$state\" instead of \"shut down\""
}

# unversion runs the statements $1 in all databases of the old version, if only that has versions of columns. They came with the minor
# releases of November 2026: 17.12 has them, and 18.6 doesn't.
unversion() {
	if grep -q pg_attver "$BIN/pg_dump" || ! grep -q pg_attver "$OLD_BIN/postgres"; then
		return 0
	fi
	export LD_LIBRARY_PATH="$OLD_LIBRARIES"
	control "$OLD_BIN" "$old" start
	each_database "$1" -v VERBOSITY=terse
	control "$OLD_BIN" "$old" stop
}

# present_libraries prints those of shared_preload_libraries that the new image has. A server without a socket ends after it has looked for them.
present_libraries() {
	separator=
	"$BIN/postgres" -C shared_preload_libraries | tr , '\n' | while read -r library; do
		said=$("$BIN/postgres" -c shared_preload_libraries="$library" -c unix_socket_directories= 2>&1) || true
		case $said in
		*'could not access file'*) continue ;;
		esac
		printf %s "$separator$library"
		separator=,
	done
}

# upgrade runs pg_upgrade, which begins with the checks of pg_upgrade --check. --link is safe, because the data is a copy.
upgrade() {
	cd "$WORK"
	if [ "$CHECKSUMS" = on ]; then
		set -- --data-checksums
	elif [ "$MAJOR" -ge 18 ]; then
		set -- --no-data-checksums
	fi
	"$BIN/initdb" --no-sync --username="$PGUSER" --auth-local=trust --auth-host=reject --wal-segsize="$WAL_MEGABYTES" \
		--encoding="$ENCODING" --lc-collate="$COLLATE" --lc-ctype="$CTYPE" "$@"
	cp "$old/postgresql.conf" "$PGDATA"
	preloaded=$(present_libraries)
	echo "shared_preload_libraries = '$preloaded'" >>"$PGDATA/postgresql.conf"
	unset PGCLIENTENCODING
	if LD_LIBRARY_PATH="$OLD_LIBRARIES" "$BIN/pg_upgrade" --link --jobs="$(nproc)" -b "$OLD_BIN" -B "$BIN" -d "$old" -D "$PGDATA" >output 2>&1; then
		return
	fi
	exec >&2
	grep -v -e ' ok$' -e '^-*$' output | tail -n 20
	for file in "$PGDATA"/pg_upgrade_output.d/*/*.txt; do
		[ ! -e "$file" ] || { echo "${file##*/}:" && head -n 20 "$file"; }
	done
	grep -hsE 'ERROR:|FATAL:|error:' "$PGDATA"/pg_upgrade_output.d/*/log/*.log | tail -n 10
	exit 1
}

# rebuild runs the statements $1 in all databases of the new version.
rebuild() {
	new=$(collation_libraries)
	control "$BIN" "$PGDATA" start
	each_database "$1" -v "old=$OLD_COLLATIONS" -v "new=$new" -v rebuild=true
	control "$BIN" "$PGDATA" stop
}

# clean_up restores the configuration files, and deletes the old data directory from the copy.
clean_up() {
	cp -a "$WORK"/kept/* "$PGDATA"
	rm -rf "$old"
	sync -f "$PGDATA"
}

# serve starts the new version with the App's settings ($1) and access rules ($2). Archives and certificates may be on disks that the
# helper doesn't have.
serve() {
	printf '\n%s\n' "$1" >>"$PGDATA/postgresql.conf"
	printf '%s\n' "$2" >"$PGDATA/pg_hba.conf"
	control "$BIN" "$PGDATA" start -o "-h '' -p $PGPORT -k $WORK -c archive_mode=off -c ssl=off \
		-c logging_collector=off -c dynamic_shared_memory_type=sysv -c huge_pages=off"
	each_database 'select 1'
}

"$@"
