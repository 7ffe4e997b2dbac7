package container

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// This file installs an LXC start hook that runs a copy of the launcher on the server, outside the container. That process, the NAT cleaner, removes
// stale connection tracking entries for the container's ports. During an update, the provider can also ask it to drop the server's rejections of new
// connections for a while (launcher.Wait). Clients then wait and retry, instead of failing with "connection refused".

// runNATCleaner ends the script of the hook. It starts the cleaner in the background.
const runNATCleaner = `(said=$(run 2>&1); [ -z "$said" ] || ` +
	`printf "could not clean the NAT of the server, or make clients wait: %s\n" "$said" >>"$LXC_CONSOLE_LOGPATH") &`

// cleanerArguments are the PID of the container's first process and Incus's folder for the container. Provider releases up to 5d182c05 pass only the
// PID, so CanHoldClients uses this text to recognize the newer hook.
const cleanerArguments = `$LXC_PID "${root%/*}"`

// CanHoldClients reports whether the instance with this configuration has a NAT cleaner that can make clients wait.
func CanHoldClients(config map[string]string) bool {
	rawLXC := config[renderer.RawLXCKey]
	return strings.Contains(rawLXC, cleanerArguments)
}

// MayKeepRelays reports whether an instance may be stopped with its relays (proxy devices without NAT) still in place, so that their connections can
// finish. The answer is no only for a NAT cleaner of a provider release up to bb7b1b59, which can make clients wait only once the port's relay is
// removed. Newer ones have the setting HoldsRelays, and an instance that can't make clients wait gains nothing from removing the relays.
func MayKeepRelays(config map[string]string) bool {
	settings, _ := launcher.Parse(config[launcher.Key])
	return settings.HoldsRelays || !CanHoldClients(config)
}

// natLines returns the raw.lxc line that installs the hook, if clients reach the instance through the server's NAT or through a proxy.
func (s *Setup) natLines() []string {
	if !s.HasClients {
		return nil
	}
	cleaner := lxc.Program{Path: launcher.Path, Content: s.launcherBinary, Name: launcher.NATCleaner, Search: renderer.ServerPath}
	return []string{lxc.StartHook(cleaner.DefineRun(cleanerArguments+" "+nftables.LogFolder) + runNATCleaner)}
}
