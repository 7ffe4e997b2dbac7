# Prints what is needed to log in to the App's PostgreSQL, one value on each line, or nothing if the server doesn't accept connections.
for process in /proc/[0-9]*; do
	read -r name 2>/dev/null <"$process/comm" || continue
	[ "$name" = postgres ] || [ "$name" = postmaster ] || continue
	data=$(readlink "$process/cwd") && [ "${data##*/}" = pgdata ] || continue # a system image may run another server

	{ read -r pid; read -r _; read -r _; read -r port; read -r socket; read -r _; read -r _; read -r state; } 2>/dev/null <"$data/postmaster.pid"
	[ "$state" = ready ] && program=$(readlink "/proc/$pid/exe") || exit 0
	user=${POSTGRES_USER:-postgres}
	[ ! -e /etc/patroni/patroni.yml ] || user=postgres
	link=false
	[ ! -L "$data/pg_wal" ] || link=true

	printf '%s\n' "$data" "${program%/*}" "$socket" "$port" "$user" "$(stat -c '%u %g' "$data") $(stat -f -c '%a %S' "$data") $link"
	exit
done
