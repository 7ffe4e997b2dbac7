package logs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// LXC writes the console of a container to Incus's console.log. Two hooks, which run on the server, make that a link into the log volume for
// the time of one run. No process in the container is involved, so the last lines of a crash arrive.
//
// LXC would empty a full file. Its rotation is of no use: it makes files that a container can't read, and ends the log if LXC is built with
// Landlock. So the file belongs to the container's root while the run lasts, and the launcher's watcher keeps it short.

// marker begins the first of the lines.
const marker = "lxc.console.size = "

// The sizes at which LXC empties a log.
const (
	unwatchedSize = "4MB"
	watchedSize   = "256MB" // if its watcher has died. The holes count too.
)

// prelude replaces the container's PATH, which hooks get. The last folder is for NixOS.
const prelude = "PATH=/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin; umask 022; "

// enter finds the volume, which is in the pool of the root disk. No request tells the server's folder.
const enter = `
	root=${LXC_ROOTFS_PATH#dir:};
	cd "${root%/containers/*}/custom/VOLUME" || exit;`

// beforeStart creates the file of the run, with a later time than all others. It keeps 20 runs of less than five minutes and 10 longer ones,
// so a crash loop doesn't displace what came before it. It also keeps the last run of another generation, which may not have ended.
const beforeStart = `rm -f "$LXC_CONSOLE_LOGPATH";` + enter + `
	chmod 755 .;
	runs= other= short=0 long=0;
	for run in [1-9]*.log; do [ -f "$run" ] && runs="$run $runs"; done;
	[ -z "$runs" ] || chown -h 0 $runs;
	last=${runs%%_*};
	next=$(date +%s);
	[ "$next" -gt "${last:=1000000000}" ] || next=$((last + 1));
	touch "${next}SUFFIX" && ln -s "$PWD/${next}SUFFIX" "$LXC_CONSOLE_LOGPATH";
	owner=$(grep -m 1 "^lxc.idmap = u 0 " "$LXC_CONFIG_FILE" | cut -d " " -f 5);
	[ -z "$owner" ] || chown "$owner" "${next}SUFFIX";
	for run in $runs; do
		length=$((next - ${run%%_*}));
		next=${run%%_*};
		if [ -z "$other" ] && [ "$run" != "${next}SUFFIX" ]; then other=$run;
		elif [ $length -lt 300 ]; then [ $((short += 1)) -le 20 ] || rm "$run";
		else [ $((long += 1)) -le 10 ] || rm "$run"; fi;
	done`

// afterStop replaces the file of the run with its last MiB, because LXC is about to overwrite the open file with the unread part of its buffer.
// It also gives Incus the end of the run, for `incus console --show-log`. Incus deletes the link after two days.
const afterStop = `[ -h "$LXC_CONSOLE_LOGPATH" ] || [ ! -e "$LXC_CONSOLE_LOGPATH" ] || exit;` + enter + `
	for run in [1-9]*SUFFIX; do true; done;
	tail -c 1048576 "$run" >"$run.cut" && touch -r "$run" "$run.cut" && mv "$run.cut" "$run";
	rm -f "$run.cut" "$LXC_CONSOLE_LOGPATH";
	tail -c 131072 "$run" >"$LXC_CONSOLE_LOGPATH"`

// lines returns the lines of raw.lxc for an instance. folder is the name of the volume on the server. A failed hook never stops a start.
func lines(size, folder string, generation int, version string) string {
	values := strings.NewReplacer("VOLUME", folder, "SUFFIX", launcher.RunSuffix(generation, version))
	hook := func(name, script string) string {
		return fmt.Sprintf("lxc.hook.%s = /bin/sh -c '(%s) || true'", name, values.Replace(strings.Join(strings.Fields(prelude+script), " ")))
	}
	return strings.Join([]string{marker + size, hook("pre-start", beforeStart), hook("stop", afterStop)}, "\n")
}

// Without returns a value of raw.lxc without the lines for the log.
func Without(raw string) string {
	all := strings.Split(raw, "\n")
	at := slices.IndexFunc(all, func(line string) bool { return strings.HasPrefix(line, marker) })
	if at >= 0 && at+3 <= len(all) && strings.Contains(all[at+1], "LXC_CONSOLE_LOGPATH") {
		all = slices.Delete(all, at, at+3)
	}
	return strings.Join(all, "\n")
}
