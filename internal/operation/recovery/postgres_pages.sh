# Reads every page of every table and index of a running PostgreSQL, which makes the server verify the page's header and checksum.
# It runs as the owner of the data, in a sandbox. $1 is the server's postmaster.pid. Each line of the output begins with "checksums:",
# "unverified:" or "damaged:".

tries=0
while grep -qs '^starting' "$1" && [ $((tries += 1)) -le 600 ]; do sleep 1; done # the server is replaying its log

PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)
PGPORT=$(sed -n 4p "$1")
PGHOST=$(sed -n 5p "$1")
export PGPORT PGHOST="${PGHOST:-127.0.0.1}" PGDATABASE=template1 PGPASSWORD="${POSTGRES_POSTGRES_PASSWORD:-$POSTGRES_PASSWORD}"
export PGOPTIONS='-c statement_timeout=0 -c lock_timeout=0 -c default_transaction_read_only=off -c client_min_messages=error
	-c ignore_checksum_failure=off -c zero_damaged_pages=off'

sql() { psql -X -w -qAt -v ON_ERROR_STOP=1 -v VERBOSITY=terse "$@" 2>&1; }
report() { printf '%s: %s\n' "$1" "$(printf '%s' "$2" | tr '\n' ' ')"; }

# A temporary function needs no extension in the database.
prewarm="CREATE FUNCTION pg_temp.prewarm(regclass, text, text, int8, int8) RETURNS int8 AS 'pg_prewarm', 'pg_prewarm' LANGUAGE c"

for PGUSER in "${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}" postgres; do
	export PGUSER
	answer=$(sql -c "$prewarm" -c 'SHOW data_checksums') && break
done
case $answer in
on | off) report checksums "$answer" ;;
*) report unverified "$answer" && exit ;;
esac

for oid in $(sql -c 'SELECT oid FROM pg_database WHERE datallowconn AND datconnlimit <> -2'); do # -2: its drop was interrupted
	name=$(sql -c "SELECT datname || '.' FROM pg_database WHERE oid = $oid") # the dot keeps a final line break
	name=${name%.}
	if ! answer=$(
		export PGDATABASE="$name"
		sql -c "$prewarm" -f - <<'SQL'
CREATE FUNCTION pg_temp.damage(relation oid) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
	PERFORM pg_temp.prewarm(relation, 'buffer', 'main', NULL, NULL);
	RETURN NULL;
EXCEPTION WHEN OTHERS THEN -- the application may have dropped the table meanwhile
	RETURN (SELECT format('%s: %s.', oid::regclass, SQLERRM) FROM pg_class WHERE oid = relation);
END $$;
SELECT found FROM pg_class, pg_temp.damage(oid) AS found
WHERE relkind IN ('r', 'i', 'm', 't', 'S') AND relpersistence = 'p' AND found IS NOT NULL LIMIT 10;
SQL
	); then
		case $answer in
		*pg_hba* | *authentication* | *password*) report unverified "database $name: $answer" && continue ;;
		esac
	fi
	[ -z "$answer" ] || report damaged "database $name: $answer"
done
