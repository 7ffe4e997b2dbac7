package lxc

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file mounts NFS and SMB shares. An unprivileged container cannot mount a share itself, so an LXC hook on the server mounts it into the
// container. As with Docker, the kernel does the mounting (mount(2)), so the server needs no NFS or SMB client programs.
//
// Each share is described by a comment line in raw.lxc, which the hook's shell script reads from LXC's configuration file.

// shareMark starts the comment line that describes a share. The fields are separated by tabs, and are never interpreted as shell code.
const shareMark = "#share"

// hookEnv sets the environment of the hooks. The last folder in PATH is for NixOS.
const hookEnv = "PATH=/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin; export LC_ALL=C;"

// shellFunctions defines the functions that the hook scripts use. alive tests whether the container still runs, resolved looks up the share's host,
// and shifted converts a user or group ID of the container to the server's ID. describe writes the share as an fstab line to a deleted file on
// descriptor 4. mount(8) reads the line from there, which keeps credentials off its command line, where all users could read them.
const shellFunctions = hookEnv + `
	own=$(readlink /proc/$LXC_PID/ns/mnt);
	alive() { [ "$(readlink /proc/$LXC_PID/ns/mnt)" = "$own" ]; };
	resolved() { { getent ahostsv4 -- "$host" || getent ahosts -- "$host"; } | head -n 1 | cut -d " " -f 1; };
	shifted() {
		while read -r inner outer count; do
			[ $2 -lt $inner ] || [ $2 -ge $((inner + count)) ] || echo $(($2 - inner + outer));
		done </proc/$LXC_PID/$1_map;
	};
	describe() {
		address=$(resolved);
		table=$(mktemp -p /run) && exec 4>"$table" && rm "$table" || return;
		printf "%s\t%s\t%s\t%s\n" "$device" "$target" "$kind" "$options,addr=${address:-$host}" | sed "s/[\\]/&134/g; s/ /\\\\040/g" >&4;
	};`

// mountArguments makes mount(8) mount the share that the shell function describe has written. The option -w only keeps mount from falling back to read-only:
// with --options-mode append, the share's "ro" option still wins.
const mountArguments = `-n -c -i -w -T /proc/self/fd/4 --options-mode append --target "$target"`

// forEachShare opens a shell loop over the shares. The script that uses it must close the loop with "done".
const forEachShare = `
	grep "^` + shareMark + `" "$LXC_CONFIG_FILE" | while IFS=$(printf "\t") read -r _ kind host device target uid gid options; do
		[ $uid = - ] || options=$options,uid=$(shifted uid $uid),gid=$(shifted gid $gid);`

// mountShares runs in the background while the container starts, and retries each share until it is mounted or the container is gone. Each attempt
// has a timeout, because a hanging mount keeps the root disk of a stopped container busy. If access is denied, the script waits five minutes, because
// a NAS may lock out clients that keep trying.
const mountShares = shellFunctions + `
	attempt() {
		describe || return;
		mount -N $LXC_PID ` + mountArguments + ` &
		left=100;
		while kill -0 $! 2>/dev/null; do
			alive && [ $((left -= 1)) -gt 0 ] || { kill -9 $!; echo "$host does not answer"; return 1; };
			sleep 0.2;
		done;
		wait $!;
	};` + forEachShare + `
		while alive && ! said=$(attempt 2>&1); do
			[ "$said" = "$before" ] || printf "share %s: %s\n" "$device" "$said" >>"$LXC_CONSOLE_LOGPATH";
			before=$said;
			case $said in *denied* | *write-protected*) pause=300 ;; *) pause=5 ;; esac;
			while alive && [ $((pause -= 1)) -ge 0 ]; do sleep 1; done;
		done;
	done`

// ShareLines returns the lines of raw.lxc that mount the given shares in the container.
func ShareLines(shares []launcher.Share) (lines []string) {
	if len(shares) == 0 {
		return nil
	}
	for _, share := range shares {
		lines = append(lines, shareComment(share))
	}
	return append(lines, BackgroundHook(mountShares))
}

// BackgroundHook returns the line of raw.lxc that starts a script in the background on the server when the container starts.
func BackgroundHook(script string) string {
	return StartHook("(" + strings.TrimSpace(script) + ") </dev/null >/dev/null 2>&1 &")
}

// StartHook returns the line of raw.lxc that runs a script on the server. The container only starts after the script has finished.
func StartHook(script string) string { return hook("start-host", script) }

// hook returns the line of raw.lxc that runs a script at an event. The script is joined into one line, and must not contain single quotes.
func hook(event, script string) string {
	return "lxc.hook." + event + " = /bin/sh -c '" + strings.Join(strings.Fields(script), " ") + "'"
}

// shareComment returns the comment line that describes a share to the hook.
func shareComment(share launcher.Share) string {
	uid, gid := "-", "-" // tells the hook that there are no IDs to convert
	options := slices.Clone(share.Options)
	if !share.IsNFS() { // uid and gid get their own fields, so that the hook can convert them to IDs of the server
		uid, gid = cmp.Or(share.Option("uid"), "0"), cmp.Or(share.Option("gid"), "0")
		options = slices.DeleteFunc(options, func(option string) bool {
			return strings.HasPrefix(option, "uid=") || strings.HasPrefix(option, "gid=")
		})
		options = slices.Insert(options, 0, noForceOptions(share)...)
	}

	options = append(options, "nosuid", "nodev")
	if share.ReadOnly {
		options = append(options, "ro")
	}
	return strings.Join([]string{shareMark, share.Kind, share.Host, share.Device, share.Path, uid, gid, strings.Join(options, ",")}, "\t")
}

// noForceOptions returns the options that keep the hook's uid and gid from overriding the file owners that an SMB server reports. They are only added
// for IDs that the user has not set.
func noForceOptions(share launcher.Share) (options []string) {
	for _, id := range []string{"uid", "gid"} {
		if share.Option(id) == "" {
			options = append(options, "noforce"+id)
		}
	}
	return options
}

// HostMountLines returns the lines of raw.lxc that mount a share on the server itself, rather than in the container, for as long as the container runs.
// share.Path must be a new folder on the server. Its parent is created so that only root can enter it. If the mount fails, the container fails to
// start, and its console shows the cause.
func HostMountLines(share launcher.Share) []string {
	const mount = shellFunctions + forEachShare + `
			mkdir -p -m 700 "${target%/*}" "$target";
			describe && timeout -s KILL 30 mount ` + mountArguments + ` || exit 1;
		done >>"$LXC_CONSOLE_LOGPATH" 2>&1`
	unmount := fmt.Sprintf("%s umount -n -c -i -l %s; rmdir %[2]s; true", hookEnv, share.Path)
	return []string{shareComment(share), StartHook(mount), hook("post-stop", unmount)}
}

// SharesIn returns the shares that a value of raw.lxc mounts, including their credentials. The options "ro", "uid" and "gid" are not included.
func SharesIn(lines string) (all []launcher.Share) {
	for line := range strings.SplitSeq(lines, "\n") {
		// The fields are those of shareComment: mark, kind, host, device, path, uid, gid and options.
		fields := strings.Split(line, "\t")
		if len(fields) != 8 || fields[0] != shareMark {
			continue
		}

		options := slices.DeleteFunc(strings.Split(fields[7], ","), func(option string) bool { return option == "ro" })
		all = append(all, launcher.Share{Kind: fields[1], Host: fields[2], Device: fields[3], Path: fields[4], Options: options})
	}
	return all
}

// HasPlainOptions reports whether the options of a share are free of commas, double quotes and control characters, which would break the option list
// or the comment line. An option can contain a secret, which may be any text.
func HasPlainOptions(share launcher.Share) bool {
	breaksOut := func(c rune) bool { return c == ',' || c == '"' || unicode.IsControl(c) }
	return !strings.ContainsFunc(strings.Join(share.Options, ""), breaksOut)
}
