package stack

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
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
