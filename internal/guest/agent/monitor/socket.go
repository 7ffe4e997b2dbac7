package monitor

import (
	"context"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// hiddenServices returns a problem for each service that the project's Docker sockets hide.
func (p project) hiddenServices() (problems []string) {
	if !slices.ContainsFunc(p.Instances, func(raw incus.Instance) bool { return raw.Config[app.KeyDockerSocket] != "" }) {
		return nil
	}

	lasting := p.Where(func(raw incus.Instance) bool { return !temporary.IsInstance(raw.Name) })
	for _, why := range inventory.HiddenServices(lasting) {
		problems = append(problems, strings.TrimSuffix(listing.HiddenWarning(why).Text, "."))
	}
	return problems
}

// lookAtSockets notices a service whose Docker socket doesn't exist, and one whose routes an update has left closed.
func (m *Monitor) lookAtSockets(ctx context.Context, p project, s sight) {
	for _, raw := range p.Where(func(raw incus.Instance) bool { return raw.Running() && !temporary.IsInstance(raw.Name) }) {
		owner := app.OwnerOf(raw.Config)
		name, scopes := raw.Config[app.KeyApp], []string{ofOwner(owner), allNodes}
		if p.LacksSocket(raw) { // the grace outlasts the replacement of the socket
			s.troubles["socket of "+name] = Alert{Kind: dead, Text: listing.MissingText(raw.Config), Scopes: scopes, grace: silentGrace}
		}

		if l, _ := listing.Of(raw.Config); l.Closed && !m.isLocked(ctx, owner) {
			text := "an interrupted update has left the routes of " + name + " closed. Run `terraform apply`"
			s.troubles["routes of "+name] = Alert{Kind: interrupted, Text: text, Scopes: scopes, grace: lockGrace}
		}
	}
}
