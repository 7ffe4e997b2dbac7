package monitor

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// checkFirewall raises an alert if a node has lost the nftables rules that Incus has installed, which isolate the stacks from each other.
func (m *Monitor) checkFirewall(ctx context.Context, p project, result pollResult) {
	const scope = "(firewall)"
	lost, err := nftables.Find(ctx, m.Incus, p.Instances)
	result.unknownScopes[scope] = err != nil // an alert is not resolved while one of its scopes is unknown

	// An apply removes and adds rules, so ignore the missing rules of an owner that is locked.
	lost = slices.DeleteFunc(lost, func(l nftables.Loss) bool {
		isChanging := l.Owner != "" && m.isLocked(ctx, l.Owner)
		result.unknownScopes[scope] = result.unknownScopes[scope] || isChanging
		return isChanging
	})
	if len(lost) > 0 {
		const text = "the server's firewall has lost the rules of Incus, so stacks are not isolated. `homelabops status` tells more"
		result.alerts["firewall"] = Alert{Kind: kindFirewall, Text: text, Scopes: []string{scope, scopeNodes}, grace: lockGrace, details: lost.Describe()}
	}
}
