package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// LostRules returns the firewall rules that an apply of an owner would restore, and the warning about them. The warning also covers the
// user's own bridges, if the owner's instances are on them.
func (e *Engine) LostRules(ctx context.Context, project inventory.Project, owner string) (nftables.Losses, app.Warnings) {
	all, err := nftables.Find(ctx, e.Incus, project.Instances)
	if err != nil { // the client may not be allowed to read logs
		e.log(ctx, "could not read the firewall rules of the server", map[string]any{"error": err.Error()})
	}

	own := all.Of(owner)
	shown := slices.Clone(own)
	for _, l := range all.Of("") {
		for _, raw := range project.OfApp(owner) {
			if inventory.ManagedNetwork(raw.ExpandedDevices) == l.Bridge.Name {
				shown = append(shown, l)
			}
		}
	}
	if len(shown) == 0 {
		return nil, nil
	}
	return own, app.Warnings{app.Warningf(nftables.Title, "%s", shown.Describe())}
}

// RestoreRules brings back the firewall rules of an owner. A failure is only a warning, because Incus changes no bridge while a node is
// offline, and the apply may be needed to recover from that.
func (e *Engine) RestoreRules(ctx context.Context, owner string) app.Warnings {
	return e.restore(ctx, e.readLosses(ctx, owner))
}

// RestoreIsolation is RestoreRules for the bridges alone. It ends an apply, after which the list of the chains may still lack the new ports.
func (e *Engine) RestoreIsolation(ctx context.Context, owner string) app.Warnings {
	return e.restore(ctx, e.readLosses(ctx, owner).OfBridges())
}

func (e *Engine) readLosses(ctx context.Context, owner string) nftables.Losses {
	project, _ := inventory.ReadProject(ctx, e.Incus, inventory.NoStates) // the caller's other steps report an error
	lost, _ := e.LostRules(ctx, project, owner)
	return lost
}

func (e *Engine) restore(ctx context.Context, lost nftables.Losses) app.Warnings {
	if len(lost) == 0 {
		return nil
	}

	e.log(ctx, "restore its firewall rules", nil)
	if err := lost.Repair(ctx, e.Incus, e.Instances()); err != nil {
		return app.Warnings{app.Warningf(nftables.Title, "%s. Apply again.", err)}
	}
	return nil
}
