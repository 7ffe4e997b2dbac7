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

// This file handles listings. A listing is the entry, with labels and ports, that homelabops_docker_socket serves for a service to proxies such as
// Traefik. Every apply writes the listing, but an outdated listing only causes a change by itself if the Incus project has such a socket.

// listingOf returns the listing of a service, as the value for the configuration key listing.Key.
func (b appBuilder) listingOf(s compose.Service, image compose.Image) string {
	// Reveal replaces the placeholders in the labels with the values of the secrets.
	return s.ListingWith(image).Reveal(renderer.App{Variables: b.Secrets}.Reveal).Text()
}

// socketsIn returns the instances that serve a Docker socket in the project.
func socketsIn(project inventory.Project) (agents []incus.Instance) {
	return project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyDockerSocket] != "" })
}

// listingsOf returns the digests of the listings of an App's active instances, or nil if the project has no socket.
func listingsOf(seen inventory.App) (digests []string) {
	if len(socketsIn(seen.Project)) == 0 {
		return nil
	}
	for _, replica := range seen.Replicas {
		if i := replica.Active; i != nil && !i.Unreachable() {
			digests = append(digests, listing.Digest(i.Config[listing.Key]))
		}
	}
	return sortedUnique(digests)
}

// hasOutdatedListing reports whether the socket serves a listing for the service that differs from the Compose files.
func (s ServiceChange) hasOutdatedListing() bool {
	if s.existing == nil {
		return false
	}
	wanted := listing.Digest(s.compose.ListingWith(s.existing.ImageInfo).Text())
	return slices.ContainsFunc(s.existing.Listings, func(digest string) bool { return digest != wanted })
}

// closeRoutes sets ClosesRoutes in the request of each service that proxies must not route to during the update, so that no version is served under
// the labels of another version. It returns a warning about those services. wants must be in the order of Change.remainingServices.
func (f facts) closeRoutes(wants []plan.Request) app.Warnings {
	services := f.change.remainingServices()
	var updates []listing.Update
	for n, s := range services {
		u := listing.Update{Replaces: s.Plan.Has(plan.Replace)}
		u.After, _ = listing.Parse(wants[n].Listing)
		u.KeepsAddress = slices.ContainsFunc(s.Plan.Tasks, func(t plan.Task) bool { return t.Steps.Has(plan.SuspendOld) })
		if now := f.services[s.Name].current; now != nil && len(now.Listings) > 0 { // the project has a socket
			for _, i := range now.Observed.Instances() {
				if l, isKnown := listing.Of(i.Config); isKnown && !l.Hidden {
					u.Before = append(u.Before, l)
				}
			}
		}
		updates = append(updates, u)
	}

	var closed []string
	for n, u := range updates {
		otherUpdates := slices.Delete(slices.Clone(updates), n, n+1)
		wants[n].ClosesRoutes = !u.After.Hidden && u.Closes(otherUpdates)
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
