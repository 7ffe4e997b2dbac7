package container

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/hostpath"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// An unprivileged container can't mount a share. So a hook on the server mounts it into the container, as Docker does with mount(2). The
// server itself never has the share, and needs no programs for NFS or SMB.

// shareMark begins a comment in raw.lxc that describes one share. Its fields are separated by tabs, and no shell ever parses them.
const shareMark = "#share"

// mountShares runs beside the start, and tries until a share is there or the container is gone. It ends an attempt in time, because that
// keeps the root disk of a stopped container busy. After a refusal it waits five minutes, because a NAS may lock out those who keep trying.
const mountShares = `PATH=/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin; export LC_ALL=C;
	own=$(readlink /proc/$LXC_PID/ns/mnt);
	alive() { [ "$(readlink /proc/$LXC_PID/ns/mnt)" = "$own" ]; };
	shifted() {
		while read -r inner outer count; do
			[ $2 -lt $inner ] || [ $2 -ge $((inner + count)) ] || echo $(($2 - inner + outer));
		done </proc/$LXC_PID/$1_map;
	};
	attempt() {
		address=$(getent ahosts -- "$host" | head -n 1 | cut -d " " -f 1);
		mount -N $LXC_PID -n -c -i -w -t $kind -o "$options,addr=${address:-$host}" -- "$device" "$target" &
		left=100;
		while kill -0 $! 2>/dev/null; do
			alive && [ $((left -= 1)) -gt 0 ] || { kill -9 $!; echo "$host does not answer"; return 1; };
			sleep 0.2;
		done;
		wait $!;
	};
	grep "^` + shareMark + `" "$LXC_CONFIG_FILE" | while IFS=$(printf "\t") read -r _ kind host device target uid gid options; do
		[ $uid = - ] || options=$options,uid=$(shifted uid $uid),gid=$(shifted gid $gid);
		while alive && ! said=$(attempt 2>&1); do
			[ "$said" = "$before" ] || printf "share %s: %s\n" "$device" "$said" >>"$LXC_CONSOLE_LOGPATH";
			before=$said;
			case $said in *denied* | *write-protected*) pause=300 ;; *) pause=5 ;; esac;
			while alive && [ $((pause -= 1)) -ge 0 ]; do sleep 1; done;
		done;
	done`

// shareLines returns the lines of raw.lxc that mount some shares.
func shareLines(shares []launcher.Share) (lines []string) {
	if len(shares) == 0 {
		return nil
	}
	for _, share := range shares {
		lines = append(lines, shareComment(share))
	}
	return append(lines, backgroundHook(mountShares))
}

// backgroundHook returns the line of raw.lxc that runs a script on the server, beside the container.
func backgroundHook(script string) string {
	return startHook("(" + script + ") </dev/null >/dev/null 2>&1 &")
}

// startHook is backgroundHook for a script that ends before the container starts.
func startHook(script string) string {
	return "lxc.hook.start-host = /bin/sh -c '" + strings.Join(strings.Fields(script), " ") + "'"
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

// withoutOptions returns the shares as the launcher gets them.
func withoutOptions(shares []launcher.Share) []launcher.Share {
	shares = slices.Clone(shares)
	for n := range shares {
		shares[n].Options = nil
	}
	return shares
}

// shareProblems returns why a container can't have its shares, or doesn't see their owners.
func shareProblems(where site.Site, spec renderer.Spec) (all []inventory.Problem) {
	shares := spec.Container.Options.Shares
	if len(shares) > 0 && !AllowsLowLevel(where) {
		return []inventory.Problem{{Err: fmt.Errorf("%s, which a volume on NFS or SMB needs: %s", forbidsLowLevel(where), allowLowLevel)}}
	}

	breaksOut := func(c rune) bool { return c == ',' || c == '"' || unicode.IsControl(c) }
	hasOwners := app.IsTrue(configured(where, spec, "security.privileged")) || configured(where, spec, "raw.idmap") != ""
	for _, share := range shares {
		if strings.ContainsFunc(strings.Join(share.Options, ""), breaksOut) {
			all = append(all, inventory.Problem{Err: fmt.Errorf("a secret of the share %s has a comma, a double quote or a line break, "+
				"which mount can't pass on. Choose another one on the NAS", share)})
		}
		if share.IsNFS() && !hasOwners {
			all = append(all, inventory.Notice("Owners are not mapped", "on the share %s, the service has the rights of any other user, "+
				"and files seem to belong to user 65534. That is enough if the NAS maps all users to one. %s", share,
				hostpath.OwnersAdvice(spec.Config[app.KeyService])).As(app.Once))
		}
	}
	return all
}
