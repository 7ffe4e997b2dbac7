#!/bin/bash
# Applies the configuration in this folder, and reports what has needed or needs your attention. It needs jq and curl.
# `homelabops nightly` has taken its place, and needs neither.
#
# A good night calls the URL in the file ping_url. Any other night posts its problems to that URL with /fail, and prints them.
# The folder logs has the output of the last 30 days.
set -uo pipefail
umask 077
cd "$(dirname "$0")" && mkdir -p logs && work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
find logs -name '*.log' -mtime +30 -delete
log=logs/$(date +%F).log problems=$work/problems
: >"$problems"

# events applies a filter of jq to the output of the last run.
events() { jq -R -r "fromjson? | $1" "$work/events"; }

# run runs Terraform, and keeps its output. Each error is a problem. So is each page that has changed or was not checked, and each resource that it destroys.
run() {
	echo "--- $(date '+%F %T'): terraform $*" >>"$log"
	"${TERRAFORM:-terraform}" "$@" -json -input=false -lock-timeout=10m >"$work/events" 2>"$work/stderr"
	local status=$?
	events '.["@message"], (.diagnostic.detail // empty)' | cat - "$work/stderr" >>"$log"
	note '.severity == "error" or (.summary // "" | test("^Page (has changed|not checked)"))'
	if [ $status != 0 ] && [ -z "$(events '.diagnostic | select(.severity == "error") | .summary')" ]; then
		{ echo "terraform $1 ended with status $status."; tail -n 20 "$work/stderr"; } | jq -R -s . >>"$problems"
	fi
	events 'select(.type == "apply_complete" and .hook.action == "delete") | .hook.resource.addr + ": Destroyed\nThis night has destroyed it." | tojson' >>"$problems"
	return $status
}

# note adds the diagnostics that match a condition to the problems.
note() { events ".diagnostic | select($1)"' | [.address // empty, .summary + "\n" + .detail] | join(": ") | tojson' >>"$problems"; }

failed() { events '.diagnostic | select(.severity == "error") | .address // empty'; }
pending() { events 'select(.type == "planned_change").change | select(.action != "read" and .action != "noop").resource.addr'; }
began() { [ -n "$(events 'select(.type == "apply_start" and .hook.action != "read") | .type')" ]; }

# The apply repairs what is down, so look first. What you have stopped with running = false is no problem.
survey() {
	run plan -refresh-only -out="$work/found" || return
	"${TERRAFORM:-terraform}" show -json "$work/found" | jq '
		.prior_state | .. | objects | select(.mode? == "managed" and (.type | startswith("homelabops_")) and .values.running != false)
		| .address as $address | .values as $all | {($all.name): $all} + (($all.instances | objects) // {}) + $all.services | to_entries[]
		| select($all.overrides[.key].running != false and (.value.status | IN(null, "running", "completed", "drifted", "outdated") | not))
		| "\($address): Found before the apply\n\(.key) had the status \(.value.status)."' >>"$problems" ||
		echo '"The state before the apply could not be read."' >>"$problems"
}

update() {
	run apply -auto-approve && return
	failed >"$work/failed"
	[ -s "$work/failed" ] || return
	if ! began; then
		# An error in the plan of one resource stops all. So apply the others one by one.
		"${TERRAFORM:-terraform}" state list | grep -E '(^|\.)homelabops_' | grep -vE '(^|\.)data\.' | grep -vxFf "$work/failed" >"$work/others"
		while read -r address <&3; do run apply -auto-approve -target="$address"; done 3<"$work/others"
	elif run plan && [ -n "$(pending)" ] && ! pending | grep -xFf "$work/failed" >/dev/null; then
		# Terraform has skipped what depends on a failed resource. That resource has nothing left to try, so go on.
		run apply -auto-approve
	fi
}

# After an update, a plan warns only of what is still wrong: a held update, a crashing or unhealthy service, a full pool, a failed backup.
review() {
	HOMELABOPS_CHECK_HEALTH=true run plan
	note '.severity == "warning" and .range' # those without a place in the configuration are about Terraform itself
	pending | jq -R '. + ": Not applied\nThe plan still has a change for this resource."' >>"$problems"
}

# ping calls the URL with a suffix to its path, and with further arguments for curl. The URL is a secret, so it is no argument.
ping() {
	[ -e ping_url ] || return 0
	local url path
	url=$(<ping_url)
	path=${url%%\?*}
	[ -z "$1" ] || url=${path%/}$1${url#"$path"}
	shift
	curl --config - --globoff --fail --silent --show-error --max-time 15 --retry 2 --retry-all-errors --output /dev/null "$@" <<<"url = \"$url\""
}

if type jq >/dev/null; then
	survey
	update
	review
	jq -r -s 'reduce .[] as $p ([]; if index([$p]) then . else . + [$p] end) | .[] | . + "\n"' "$problems" >"$work/report" ||
		echo "The report could not be written. See $log." >"$work/report"
else
	echo "jq is not installed, so nothing was applied." >"$work/report"
fi
if [ -s "$work/report" ]; then
	{ echo "--- Problems"; cat "$work/report"; } >>"$log"
	cat "$work/report"
	ping /fail --data-binary "@$work/report" --header 'Content-Type: text/plain; charset=utf-8'
	exit 1
fi
ping ''
