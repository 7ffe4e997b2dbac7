package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// A node loses the firewall rules of Incus when something flushes its nftables rule set. Stacks are then no longer isolated, and bridges have no
// NAT. This file finds and restores the lost rules of one App or stack, called the owner, using package nftables.

// LostRules returns the lost firewall rules that the owner's next apply would restore, and a warning about them. The warning also covers bridges
// that the user manages, if the owner has instances on them.
func (e *Engine) LostRules(ctx context.Context, project inventory.Project, owner string) (nftables.Losses, app.Warnings) {
	all, err := nftables.Find(ctx, e.Incus, project.Instances)
	if err != nil { // the client may not be allowed to read logs
		e.log(ctx, "could not read the firewall rules of the server", map[string]any{"error": err.Error()})
	}

	own := all.Of(owner)
	shown := slices.Clone(own)
	ofUserBridges := all.Of("") // a bridge that the provider doesn't manage has no owner
	for _, loss := range ofUserBridges {
		for _, raw := range project.OfApp(owner) {
			if inventory.ManagedNetwork(raw.ExpandedDevices) == loss.Bridge.Name {
				shown = append(shown, loss)
			}
		}
	}
	if len(shown) == 0 {
		return nil, nil
	}
	return own, app.Warnings{app.Warningf(nftables.Title, "%s", shown.Describe())}
}

// RestoreRules restores the owner's lost firewall rules. A failure is only a warning, because Incus can't change a bridge while a node is offline,
// and the apply may be needed to recover from that outage.
func (e *Engine) RestoreRules(ctx context.Context, owner string) app.Warnings {
	return e.repairRules(ctx, e.readLostRules(ctx, owner))
}

// RestoreIsolation is like RestoreRules, but restores only the rules of bridges. It is for the end of an apply, when the node's list of firewall
// chains may not include newly published ports yet, so that their rules would appear to be lost.
func (e *Engine) RestoreIsolation(ctx context.Context, owner string) app.Warnings {
	return e.repairRules(ctx, e.readLostRules(ctx, owner).OfBridges())
}

func (e *Engine) readLostRules(ctx context.Context, owner string) nftables.Losses {
	project, _ := inventory.ReadProject(ctx, e.Incus, inventory.NoStates) // the caller's other steps report an error
	lost, _ := e.LostRules(ctx, project, owner)
	return lost
}

func (e *Engine) repairRules(ctx context.Context, lost nftables.Losses) app.Warnings {
	if len(lost) == 0 {
		return nil
	}

	e.log(ctx, "restore its firewall rules", nil)
	if err := lost.Repair(ctx, e.Incus, e.Instances()); err != nil {
		return app.Warnings{app.Warningf(nftables.Title, "%s. Apply again.", err)}
	}
	return nil
}
