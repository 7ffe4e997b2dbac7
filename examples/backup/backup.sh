#!/bin/sh
# Exports the volumes of Apps that belong together, all from one moment.
#
#   backup.sh FOLDER APP...                 stops the Apps in this order for a snapshot, and starts them in reverse order
#   backup.sh -r RESTORE_POINT FOLDER APP...   exports a restore point instead, and stops nothing
#
# FOLDER must not exist. It appears only when the backup is complete. The script uses the incus command's current remote and project.
set -eu

fail() {
	echo "backup.sh: $*" >&2
	exit 1
}

point=
if [ "${1:-}" = -r ] && [ $# -ge 2 ]; then
	point=$2
	shift 2
fi
[ $# -ge 2 ] || fail "usage: backup.sh [-r RESTORE_POINT] FOLDER APP..."
folder=${1%/}
shift
[ ! -e "$folder" ] || fail "$folder already exists"

tag=user.homelab-ops
snapshot=${point:-backup-$1}
instances= # in the order in which they stop
volumes=   # as POOL/NAME
versions=
for app; do
	found=$(incus list --format csv --columns "n,$tag.app" | awk -F, -v app="$app" '$2 == app { print $1 }')
	[ -n "$found" ] || fail "there is no App named $app"
	for instance in $found; do
		if [ "$(incus config get "$instance" $tag.phase)" != active ] ||
			[ -n "$(incus config get "$instance" $tag.held)$(incus config get "$instance" $tag.journal)" ]; then
			fail "an update of $app is running or was interrupted: finish it with terraform apply"
		fi
		instances="$instances $instance"
		versions="$versions$instance $(incus config get "$instance" $tag.version)
"
		for device in $(incus config device list "$instance"); do
			[ "$device" != homelab-ops.log ] || continue
			pool=$(incus config device get "$instance" "$device" pool)
			source=$(incus config device get "$instance" "$device" source)
			[ -n "$pool" ] && [ -n "$source" ] || continue
			case "$volumes " in *" $pool/${source%%/*} "*) ;; *) volumes="$volumes $pool/${source%%/*}" ;; esac
		done
	done
done
[ -n "$volumes" ] || fail "these Apps have no volumes"

# Incus can't export a snapshot, only a copy of it. In a project of its own, the copy keeps the name of the volume.
scratch=$(incus project get-current)-backup-$1
stopped=

start() {
	for instance in $stopped; do
		incus start "$instance" || echo "backup.sh: could not start $instance" >&2
		delay=$(incus config get "$instance" boot.autostart.delay) # the provider has measured how long an upstream needs
		sleep "${delay:-0}"
	done
	stopped=
}

# clean also deletes what a killed run has left.
clean() {
	for volume in $volumes; do
		incus storage volume delete --project "$scratch" "${volume%/*}" "${volume#*/}" >/dev/null 2>&1 || true
		[ -n "$point" ] || incus storage volume snapshot delete "${volume%/*}" "${volume#*/}" "$snapshot" >/dev/null 2>&1 || true
	done
	incus project delete "$scratch" >/dev/null 2>&1 || true
	rm -rf -- "$folder.partial"
}

clean
trap 'start; clean' EXIT
trap 'exit 1' HUP INT TERM
mkdir -p -- "$folder.partial"
incus project create --quiet "$scratch" </dev/null

if [ -z "$point" ]; then
	for instance in $instances; do
		[ "$(incus list --format csv --columns s "^$instance\$")" != STOPPED ] || continue
		stopped="$instance $stopped"
		incus stop --timeout 120 "$instance"
	done
	for volume in $volumes; do
		incus storage volume snapshot create --no-expiry "${volume%/*}" "${volume#*/}" "$snapshot" </dev/null
	done
	start
	printf %s "$versions" >"$folder.partial/versions.txt"
fi

# holder prints the name of the volume that has the snapshot. After a return on ZFS, that can be a spare volume.
holder() {
	spares=$(incus storage volume list --format csv --columns n "$1" type=custom "config.user.copy-of=$2" | grep -v / | sort -r)
	for name in "$2" $spares; do
		if incus storage volume snapshot show "$1" "$name" "$snapshot" >/dev/null 2>&1; then
			echo "$name"
			return
		fi
	done
}

exported=
missing=
for volume in $volumes; do
	from=$(holder "${volume%/*}" "${volume#*/}")
	if [ -z "$from" ]; then
		missing="$missing ${volume#*/}"
		continue
	fi
	exported="$exported $volume"
	if [ -n "$point" ]; then # the description of the snapshot has the images and versions
		incus storage volume snapshot show "${volume%/*}" "$from" "$point" >"$folder.partial/versions.txt"
	fi
	incus storage volume copy --quiet --target-project "$scratch" "${volume%/*}/$from/$snapshot" "$volume"
	incus storage volume export --quiet --project "$scratch" "${volume%/*}" "${volume#*/}" "$folder.partial/${volume#*/}.tar.gz"
	incus storage volume delete --quiet --project "$scratch" "${volume%/*}" "${volume#*/}"
done
for name in $missing; do # a restore point lists its volumes. It has no external ones, and none that were added later.
	if [ -z "$exported" ] || ! grep -qF '"volumes":' "$folder.partial/versions.txt" ||
		grep -qF "\"name\":\"$name\",\"pool\"" "$folder.partial/versions.txt"; then
		fail "volume $name has no snapshot $snapshot"
	fi
	echo "backup.sh: volume $name is not part of $snapshot" >&2
done
mv -- "$folder.partial" "$folder"
echo "Exported$exported to $folder"
