package stack

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Each apply writes the listing of a service. An outdated one is a change of its own only if the project has a socket that reads it.

// listingOf returns the value of listing.Key for a service.
func (b blueprint) listingOf(s compose.Service, image compose.Image) string {
	return s.ListingWith(image).Reveal(renderer.App{Variables: b.Secrets}.Reveal).Text()
}

// socketsIn returns the agents of the project's sockets.
func socketsIn(project inventory.Project) (agents []incus.Instance) {
	return project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyDockerSocket] != "" })
}

// listingsOf returns the value of Service.Listings.
func listingsOf(seen inventory.App) (digests []string) {
	if len(socketsIn(seen.Project)) == 0 {
		return nil
	}
	for _, replica := range seen.Replicas {
		if i := replica.Active; i != nil && !i.Unreachable() {
			digests = append(digests, listing.Digest(i.Config[listing.Key]))
		}
	}
	return sortedOnce(digests)
}

// hasOutdatedListing reports whether a socket tells something else about a service than its files do.
func (s ServiceChange) hasOutdatedListing() bool {
	if s.before == nil {
		return false
	}
	wanted := listing.Digest(s.service.ListingWith(s.before.Facts).Text())
	return slices.ContainsFunc(s.before.Listings, func(digest string) bool { return digest != wanted })
}

// closeRoutes sets ClosesRoutes in the requests of the services that stay, which are in the order of Change.staying. It returns the warning for that.
func (f facts) closeRoutes(wants []plan.Request) app.Warnings {
	services := f.change.staying()
	var updates []listing.Update
	for n, s := range services {
		u := listing.Update{Replaces: s.Plan.Has(plan.Replace)}
		u.After, _ = listing.Parse(wants[n].Listing)
		u.KeepsAddress = slices.ContainsFunc(s.Plan.Tasks, func(t plan.Task) bool { return t.Steps.Has(plan.SuspendOld) })
		if now := f.services[s.Name].now; now != nil && len(now.Listings) > 0 { // the project has a socket
			for _, i := range now.Seen.Instances() {
				if l, isKnown := listing.Of(i.Config); isKnown && !l.Hidden {
					u.Before = append(u.Before, l)
				}
			}
		}
		updates = append(updates, u)
	}

	var closed []string
	for n, u := range updates {
		wants[n].ClosesRoutes = !u.After.Hidden && u.Closes(slices.Delete(slices.Clone(updates), n, n+1))
		if wants[n].ClosesRoutes && len(u.Before) > 0 { // a new service has no clients yet
			closed = append(closed, services[n].Name)
		}
	}
	if len(closed) == 0 {
		return nil
	}
	return app.Warnings{app.Warningf("Routes are closed during the update", "labels change together with an instance. So that no version is "+
		"served under the labels of another, proxies that read Docker's socket answer 502 for %s until the update has ended. "+
		"To let clients wait instead, apply the labels separately: add a login before the version that needs it.", inventory.Joined(closed))}
}
