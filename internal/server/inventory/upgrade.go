package inventory

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// WithRole returns the instances that have any of the given major-upgrade roles, in the order of the arguments.
func (a App) WithRole(roles ...app.UpgradeRole) []*Instance {
	var all []*Instance
	for _, role := range roles {
		all = append(all, slices.DeleteFunc(a.Instances(), func(i *Instance) bool { return i.Tags.Upgrade != role })...)
	}
	return all
}

// Upgrading reports whether a major upgrade is unfinished.
func (a App) Upgrading() bool {
	return slices.ContainsFunc(a.Instances(), func(i *Instance) bool { return i.Tags.Upgrade != "" })
}

// Upgraded returns the new primary of an unfinished major upgrade, or nil if none is promoted yet. Once it is promoted, clients may have
// written to it, so the upgrade can't be rolled back.
func (a App) Upgraded() *Instance {
	for _, i := range a.WithRole(app.NewWriter) {
		if i.Tags.Phase == app.Active {
			return i
		}
	}
	return nil
}
