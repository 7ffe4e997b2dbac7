package logs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file contains the LXC hooks that redirect a container's output into its log volume. LXC writes the console to Incus's console.log. Two hooks,
// which run on the server, turn that file into a symbolic link into the log volume for the duration of each run. No process in the container is
// involved, so even the last lines before a crash are logged.
//
// LXC empties the file when it reaches a size limit. To keep that from happening, the watcher (a process of the provider inside the container) keeps
// the file short, so the file belongs to the container's root user during the run. LXC's own rotation is no alternative: it creates files that the
// container cannot read, and it stops logging if LXC is built with Landlock.
//
// In the scripts, hookLines replaces VOLUME with the folder of the log volume, and SUFFIX with the end of the names of this instance's log files.

// marker is the start of the first line that hookLines generates.
const marker = "lxc.console.size = "

// The sizes at which LXC empties the log of a container without and with a watcher.
const (
	unwatchedSize = "4MB"
	watchedSize   = "256MB" // only reached if the watcher has died; holes in the file count too
)

// prelude replaces PATH, because hooks inherit the container's value. The last folder is for NixOS.
const prelude = "PATH=/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin; umask 022; "

// enterVolume changes into the folder of the log volume, which is in the same pool as the root disk. The path is derived from the root disk's path,
// because the Incus API does not report it.
const enterVolume = `
	root=${LXC_ROOTFS_PATH#dir:};
	cd "${root%/containers/*}/custom/VOLUME" || exit;`

// beforeStart creates the log file for the new run and deletes old files. A file's name starts with a Unix time, which is always later than that of
// all existing files.
//
// The script keeps 20 runs of less than five minutes and 10 longer runs, so that a crash loop does not displace the logs from before it. It also
// keeps the last run of another generation (another instance of the same replica), which may still be running.
const beforeStart = `rm -f "$LXC_CONSOLE_LOGPATH";` + enterVolume + `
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

// afterStop replaces the run's file with a copy of its last MiB. LXC still has the original open, and is about to overwrite it with the unread part of its
// buffer. The script also replaces the link with a regular file that has the end of the output, for `incus console --show-log`.
//
// It does nothing if console.log is a regular file, which means that beforeStart has not redirected it. A missing link is fine, because Incus deletes it
// after two days. The empty loop leaves the newest file of this instance in $run.
const afterStop = `[ -h "$LXC_CONSOLE_LOGPATH" ] || [ ! -e "$LXC_CONSOLE_LOGPATH" ] || exit;` + enterVolume + `
	for run in [1-9]*SUFFIX; do true; done;
	tail -c 1048576 "$run" >"$run.cut" && touch -r "$run" "$run.cut" && mv "$run.cut" "$run";
	rm -f "$run.cut" "$LXC_CONSOLE_LOGPATH";
	tail -c 131072 "$run" >"$LXC_CONSOLE_LOGPATH"`

// hookLines returns the lines of raw.lxc that set the log's size limit and install both hooks. folder is the name of the volume's folder on the
// server. The hooks ignore their own failures, so that they never prevent a start.
func hookLines(size, folder string, generation int, version string) string {
	values := strings.NewReplacer("VOLUME", folder, "SUFFIX", launcher.RunSuffix(generation, version))
	hook := func(name, script string) string {
		return fmt.Sprintf("lxc.hook.%s = /bin/sh -c '(%s) || true'", name, values.Replace(strings.Join(strings.Fields(prelude+script), " ")))
	}
	return strings.Join([]string{marker + size, hook("pre-start", beforeStart), hook("stop", afterStop)}, "\n")
}

// Without returns a value of raw.lxc without the three lines that hookLines generates.
func Without(raw string) string {
	all := strings.Split(raw, "\n")
	at := slices.IndexFunc(all, func(line string) bool { return strings.HasPrefix(line, marker) })
	if at >= 0 && at+3 <= len(all) && strings.Contains(all[at+1], "LXC_CONSOLE_LOGPATH") {
		all = slices.Delete(all, at, at+3)
	}
	return strings.Join(all, "\n")
}
