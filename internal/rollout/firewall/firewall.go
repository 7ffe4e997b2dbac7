// Package firewall finds and restores the lost firewall rules of one App or stack, called the owner. A node loses the rules of Incus when something
// flushes its nftables rule set. Stacks are then no longer isolated, and bridges have no NAT.
package firewall

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// Rules are the firewall rules of the project of an engine.
type Rules struct{ engine *rollout.Engine }

// On returns the Rules of an engine.
func On(e *rollout.Engine) Rules { return Rules{e} }

// LostRules returns the lost firewall rules that the owner's next apply would restore, and a warning about them. The warning also covers bridges
// that the user manages, if the owner has instances on them.
func (f Rules) LostRules(ctx context.Context, project inventory.Project, owner string) (nftables.Losses, app.Warnings) {
	all, err := nftables.Find(ctx, f.engine.Incus, project.Instances)
	if err != nil { // the client may not be allowed to read logs
		f.engine.Instances().Log(ctx, "could not read the firewall rules of the server", map[string]any{"error": err.Error()})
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
func (f Rules) RestoreRules(ctx context.Context, owner string) app.Warnings {
	return f.repairRules(ctx, f.readLostRules(ctx, owner))
}

// RestoreIsolation is like RestoreRules, but restores only the rules of bridges. It is for the end of an apply, when the node's list of firewall
// chains may not include newly published ports yet, so that their rules would appear to be lost.
func (f Rules) RestoreIsolation(ctx context.Context, owner string) app.Warnings {
	return f.repairRules(ctx, f.readLostRules(ctx, owner).OfBridges())
}

func (f Rules) readLostRules(ctx context.Context, owner string) nftables.Losses {
	project, _ := inventory.ReadProject(ctx, f.engine.Incus, inventory.NoStates) // the caller's other steps report an error
	lost, _ := f.LostRules(ctx, project, owner)
	return lost
}

func (f Rules) repairRules(ctx context.Context, lost nftables.Losses) app.Warnings {
	if len(lost) == 0 {
		return nil
	}

	f.engine.Instances().Log(ctx, "restore its firewall rules", nil)
	if err := lost.Repair(ctx, f.engine.Incus, f.engine.Instances()); err != nil {
		return app.Warnings{app.Warningf(nftables.Title, "%s. Apply again.", err)}
	}
	return nil
}
