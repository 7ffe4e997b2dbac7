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

// This file checks the services that depend on a homelabops_docker_socket, the Docker-compatible API from which a reverse proxy such as Traefik
// learns its routes.

// hiddenServices returns a message for each service that the project's Docker sockets leave out of their responses. A service is left out
// if some of its labels contain secrets and can't be shown, because its route could lose its authentication without them.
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

// checkDockerSockets raises an alert for a service that uses a Docker socket that doesn't exist, and for a service whose routes an interrupted update
// has left closed (listed with an unreachable address).
func (m *Monitor) checkDockerSockets(ctx context.Context, p project, result pollResult) {
	for _, raw := range p.Where(func(raw incus.Instance) bool { return raw.Running() && !temporary.IsInstance(raw.Name) }) {
		owner := app.StackOf(raw.Config)
		name, scopes := raw.Config[app.KeyApp], []string{ownerScope(owner), scopeNodes}
		if p.LacksSocket(raw) { // the grace period is longer than it takes to replace the socket
			result.alerts["socket of "+name] = Alert{Kind: kindDead, Text: listing.MissingText(raw.Config), Scopes: scopes, grace: incusDownGrace}
		}

		if l, _ := listing.Of(raw.Config); l.Closed && !m.isLocked(ctx, owner) {
			text := "an interrupted update has left the routes of " + name + " closed. Run `terraform apply`"
			result.alerts["routes of "+name] = Alert{Kind: kindInterrupted, Text: text, Scopes: scopes, grace: lockGrace}
		}
	}
}
