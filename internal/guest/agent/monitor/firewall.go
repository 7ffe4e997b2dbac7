package monitor

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// lookAtFirewall notices that a node has lost the rules of Incus. An apply removes and adds rules, so the owners that it changes don't count.
func (m *Monitor) lookAtFirewall(ctx context.Context, p project, s sight) {
	const scope = "(firewall)"
	lost, err := nftables.Find(ctx, m.Incus, p.Instances)
	s.unclear[scope] = err != nil

	lost = slices.DeleteFunc(lost, func(l nftables.Loss) bool {
		isChanging := l.Owner != "" && m.isLocked(ctx, l.Owner)
		s.unclear[scope] = s.unclear[scope] || isChanging
		return isChanging
	})
	if len(lost) > 0 {
		const text = "the server's firewall has lost the rules of Incus, so stacks are not isolated. `homelabops status` tells more"
		s.troubles["firewall"] = Alert{Kind: flushed, Text: text, Scopes: []string{scope, allNodes}, grace: lockGrace, full: lost.Describe()}
	}
}
