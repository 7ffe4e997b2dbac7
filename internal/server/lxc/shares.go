package lxc

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// An unprivileged container can't mount a share. So a hook on the server mounts it into the container, as Docker does with mount(2). The
// server needs no programs for NFS or SMB.

// shareMark begins a comment in raw.lxc that describes one share. Its fields are separated by tabs, and no shell ever parses them.
const shareMark = "#share"

const hookPath = "PATH=/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin; export LC_ALL=C;"

// shareTools has functions for the hooks. describe writes a share as a line of fstab to a deleted file, because all users can read a command line.
const shareTools = hookPath + `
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

// mountDescribed follows describe. With its mode, "ro" wins over -w, which only keeps mount from falling back to read-only.
const mountDescribed = `-n -c -i -w -T /proc/self/fd/4 --options-mode append --target "$target"`

// eachShare begins a loop.
const eachShare = `
	grep "^` + shareMark + `" "$LXC_CONFIG_FILE" | while IFS=$(printf "\t") read -r _ kind host device target uid gid options; do
		[ $uid = - ] || options=$options,uid=$(shifted uid $uid),gid=$(shifted gid $gid);`

// mountShares runs beside the start, and tries until a share is there or the container is gone. It ends an attempt in time, because that
// keeps the root disk of a stopped container busy. After a refusal it waits five minutes, because a NAS may lock out those who keep trying.
const mountShares = shareTools + `
	attempt() {
		describe || return;
		mount -N $LXC_PID ` + mountDescribed + ` &
		left=100;
		while kill -0 $! 2>/dev/null; do
			alive && [ $((left -= 1)) -gt 0 ] || { kill -9 $!; echo "$host does not answer"; return 1; };
			sleep 0.2;
		done;
		wait $!;
	};` + eachShare + `
		while alive && ! said=$(attempt 2>&1); do
			[ "$said" = "$before" ] || printf "share %s: %s\n" "$device" "$said" >>"$LXC_CONSOLE_LOGPATH";
			before=$said;
			case $said in *denied* | *write-protected*) pause=300 ;; *) pause=5 ;; esac;
			while alive && [ $((pause -= 1)) -ge 0 ]; do sleep 1; done;
		done;
	done`

// ShareLines returns the lines of raw.lxc that mount some shares.
func ShareLines(shares []launcher.Share) (lines []string) {
	if len(shares) == 0 {
		return nil
	}
	for _, share := range shares {
		lines = append(lines, shareComment(share))
	}
	return append(lines, BackgroundHook(mountShares))
}

// BackgroundHook returns the line of raw.lxc that runs a script on the server, beside the container.
func BackgroundHook(script string) string {
	return StartHook("(" + strings.TrimSpace(script) + ") </dev/null >/dev/null 2>&1 &")
}

// StartHook is BackgroundHook for a script that ends before the container starts.
func StartHook(script string) string { return hook("start-host", script) }

func hook(event, script string) string {
	return "lxc.hook." + event + " = /bin/sh -c '" + strings.Join(strings.Fields(script), " ") + "'"
}

func shareComment(share launcher.Share) string {
	uid, gid := "-", "-"
	options := slices.Clone(share.Options)
	if !share.IsNFS() { // the hook converts them to IDs of the server
		uid, gid = cmp.Or(share.Option("uid"), "0"), cmp.Or(share.Option("gid"), "0")
		options = slices.DeleteFunc(options, func(option string) bool {
			return strings.HasPrefix(option, "uid=") || strings.HasPrefix(option, "gid=")
		})
		options = slices.Insert(options, 0, ownersAsWritten(share)...)
	}

	options = append(options, "nosuid", "nodev")
	if share.ReadOnly {
		options = append(options, "ro")
	}
	return strings.Join([]string{shareMark, share.Kind, share.Host, share.Device, share.Path, uid, gid, strings.Join(options, ",")}, "\t")
}

// ownersAsWritten returns the options that keep the hook's uid and gid from overriding the owners that an SMB server tells.
func ownersAsWritten(share launcher.Share) (options []string) {
	for _, id := range []string{"uid", "gid"} {
		if share.Option(id) == "" {
			options = append(options, "noforce"+id)
		}
	}
	return options
}

// LendLines returns the lines of raw.lxc with which the server itself has a share while the container runs. Share.Path is a new folder of the
// server, in one that only root can enter. If the mount fails, so does the start, and the console has the cause.
func LendLines(share launcher.Share) []string {
	const mount = shareTools + eachShare + `
			mkdir -p -m 700 "${target%/*}" "$target";
			describe && timeout -s KILL 30 mount ` + mountDescribed + ` || exit 1;
		done >>"$LXC_CONSOLE_LOGPATH" 2>&1`
	unmount := fmt.Sprintf("%s umount -n -c -i -l %s; rmdir %[2]s; true", hookPath, share.Path)
	return []string{shareComment(share), StartHook(mount), hook("post-stop", unmount)}
}

// SharesIn returns the shares that a value of raw.lxc mounts, with their logins. They are writable, and have no owner.
func SharesIn(lines string) (all []launcher.Share) {
	for line := range strings.SplitSeq(lines, "\n") {
		fields := strings.Split(line, "\t")
		if len(fields) != 8 || fields[0] != shareMark {
			continue
		}

		options := slices.DeleteFunc(strings.Split(fields[7], ","), func(option string) bool { return option == "ro" })
		all = append(all, launcher.Share{Kind: fields[1], Host: fields[2], Device: fields[3], Path: fields[4], Options: options})
	}
	return all
}

// HasPlainOptions reports whether each option of a share stays one option in one line. A secret may be any text.
func HasPlainOptions(share launcher.Share) bool {
	breaksOut := func(c rune) bool { return c == ',' || c == '"' || unicode.IsControl(c) }
	return !strings.ContainsFunc(strings.Join(share.Options, ""), breaksOut)
}
