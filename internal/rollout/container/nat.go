package container

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// cleanNAT runs the launcher on the server, as launcher.NATCleaner. The container can change that file, so only a private copy with the right
// digest runs. The copy is in the folder of the pool, because others are often mounted with noexec. On ZFS and LVM, that folder is on the
// system's disk. If that has noexec too, the copy is beside the root folder of the container, whose disk it keeps busy a moment longer.
// The hook runs the empty file to find that out, because BusyBox's test -x overlooks noexec.
//
// The hook opens the file before the container runs, which could put a link in its place. It also works with the programs of BusyBox.
const cleanNAT = `PATH=` + renderer.ServerPath + `;
	root=${LXC_ROOTFS_PATH#dir:};
	file=$root` + launcher.Path + `;
	run() {
		for folder in "${root%/containers/*}" "${root%/*}"; do
			copy=$(mktemp "$folder/` + launcher.NATCleaner + `.XXXXXX") && chmod 700 "$copy" || return;
			"$copy" 2>/dev/null && break;
			rm "$copy";
		done;
		head -c SIZE <&3 >"$copy" && echo "DIGEST *$copy" | sha256sum -c >/dev/null && chmod 500 "$copy" && env -i PATH=$PATH "$copy" ` +
	cleanerArguments + " " + nftables.LogFolder + `;
		rm -f "$copy";
	};
	[ -f "$file" ] && [ ! -h "$file" ] || exit 0;
	exec 3<"$file" </dev/null >/dev/null 2>&1;
	(said=$(run 2>&1); [ -z "$said" ] || printf "could not clean the NAT of the server, or make clients wait: %s\n" "$said" >>"$LXC_CONSOLE_LOGPATH") &`

// cleanerArguments are the first process of the container, and the folder that Incus has for it. Releases up to 5d182c05 pass only the former.
const cleanerArguments = `$LXC_PID "${root%/*}"`

// ServesWaits reports whether an instance with some configuration carries out a launcher.Wait while it runs.
func ServesWaits(config map[string]string) bool {
	return strings.Contains(config[renderer.SignalKey], cleanerArguments)
}

// MayKeepRelays reports whether an instance may stop with its relays, so that their connections can finish. The launchers up to bb7b1b59 make
// clients wait only at a port without a relay.
func MayKeepRelays(config map[string]string) bool {
	settings, _ := launcher.Parse(config[launcher.Key])
	return settings.HoldsRelays || !ServesWaits(config)
}

// natLines returns the lines of raw.lxc for an instance that clients reach through the server's NAT, or through a proxy.
func (s *Setup) natLines() []string {
	if !s.HasClients {
		return nil
	}

	values := strings.NewReplacer("SIZE", strconv.Itoa(len(s.launcher)), "DIGEST", fmt.Sprintf("%x", sha256.Sum256([]byte(s.launcher))))
	return []string{lxc.StartHook(values.Replace(cleanNAT))}
}
