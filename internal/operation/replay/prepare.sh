# Runs as root, with the paths of the restored volumes as arguments. It writes a configuration that needs nothing from outside this container, and
# prints the data directory, the folder of the programs, and the owner of the data.
set -eu
fail() { echo "$1" >&2 && exit 1; }

data=
for depth in 2 3 4 5; do
	[ -n "$data" ] || data=$(find "$@" -maxdepth $depth -path '*/pgdata/PG_VERSION' | head -n 1)
done
[ -n "$data" ] || fail "the backup has no database"
data=${data%/*} major=$(cat "$data/PG_VERSION")

fits() { "$1" --version 2>/dev/null | grep -q "(PostgreSQL) $major[^0-9]"; }
program=$(command -v postgres) && fits "$program" || program=$(
	find / -xdev -type f -name postgres | while read -r found; do ! fits "$found" || echo "$found"; done | head -n 1
)
[ -n "$program" ] || fail "the data is from PostgreSQL $major, which the image doesn't have"
programs=$(dirname "$(readlink -f "$program")")

uid=$(stat -c %u "$data") gid=$(stat -c %g "$data")
grep -q "^[^:]*:[^:]*:$uid:" /etc/passwd || echo "homelab-ops:x:$uid:$gid::/:/bin/sh" >>/etc/passwd

# The slots belong to the clients of the original, and would keep all replayed WAL on the volume.
rm -rf "$data/postmaster.pid" "$data"/pg_replslot/*

mkdir -p "$WORK"
echo 'local all all trust' >"$WORK/pg_hba.conf"
: >"$WORK/pg_ident.conf"
LC_ALL=C "$programs/pg_controldata" "$data" | sed -n -e 's/^max_locks_per_xact setting: */max_locks_per_transaction = /p' \
	-e 's/^\(wal_level\|wal_log_hints\|track_commit_timestamp\) setting: */\1 = /p' >"$WORK/postgresql.conf"
# A replay is much faster than the original was. Without frequent restartpoints, it would keep more WAL than the volume has ever needed room for.
segment=$(LC_ALL=C "$programs/pg_controldata" "$data" | sed -n 's/^Bytes per WAL segment: *//p')
printf '%s_wal_size = %dMB\n' min $((segment / 1048576 * 2)) max $((segment / 1048576 * 4)) >>"$WORK/postgresql.conf"
cat "$data/postgresql.base.conf" "$data/postgresql.conf" 2>/dev/null | grep '^shared_preload_libraries' >>"$WORK/postgresql.conf" || true
chown -R "$uid:$gid" "$WORK"

printf '%s\n' "$data" "$programs" "$uid $gid"
