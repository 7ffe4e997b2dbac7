package listing

import (
	"maps"
	"slices"
	"strings"
)

// This file decides when an update must temporarily cut a service off from reverse proxies such as Traefik, which configure their routes from
// container labels.
//
// In Docker, a container and its labels change together. Here, a new instance takes over the address of the old one, and a proxy reads the new labels
// only seconds later. In between, the proxy would route requests to the new version according to the old labels, which may lack an authentication
// step that the new version relies on. An update that changes labels therefore "closes" the service until the update is committed or rolled back. A
// closed service has an unreachable address, but stays listed, because other routes may use its middlewares.

// CheckClosed is the subcommand of the agent that succeeds if the agent no longer serves the real address of any of the given replicas. Each argument
// has the form APP/REPLICA.
const CheckClosed = "is-closed"

// DashboardPrefixes are the prefixes of labels for dashboards and monitoring tools, which don't affect routing. "homepage.widget" precedes
// "homepage.", so that the first match is the smallest group of labels that belong together.
var DashboardPrefixes = []string{"homepage.widget", "homepage.", "glance.", "kuma.", "diun.", "wud."}

// descriptivePrefixes are the prefixes of labels that only describe an image build.
var descriptivePrefixes = []string{"org.opencontainers.", "org.label-schema."}

// routingLabels returns the labels that a proxy may read. Labels of unknown programs are included, because such a program may be a proxy.
func (l Listing) routingLabels() map[string]string {
	ignoredPrefixes := slices.Concat(DashboardPrefixes, descriptivePrefixes)
	labels := maps.Clone(l.Labels)
	maps.DeleteFunc(labels, func(name, _ string) bool {
		return slices.ContainsFunc(ignoredPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	})
	return labels
}

// WithClosed returns text, an encoded Listing, with its field Closed set to closed. If text is not a valid Listing, it is returned unchanged.
func WithClosed(text string, closed bool) string {
	l, isValid := Parse(text)
	if !isValid || l.Closed == closed {
		return text
	}
	l.Closed = closed
	return l.Text()
}

// Update describes what an apply does to one service.
type Update struct {
	Before       []Listing // the listings of the service's existing instances
	After        Listing   // the listing after the apply
	Replaces     bool      // a new instance replaces an old one
	KeepsAddress bool      // the new instance takes over the old instance's address
}

// changesRoutes reports whether the update changes any routing label, or whether the service is still closed from an earlier apply.
func (u Update) changesRoutes() bool {
	return slices.ContainsFunc(u.Before, func(before Listing) bool {
		return before.Closed || !maps.Equal(before.routingLabels(), u.After.routingLabels())
	})
}

// Closes reports whether the service must be closed during the apply. others holds the updates of the other services in the stack.
func (u Update) Closes(others []Update) bool {
	isNew := len(u.Before) == 0
	switch {
	// The service keeps its instance, so its labels change only at the end of the apply. Until then, it could forward requests to the new version of
	// another service.
	case !u.Replaces && !isNew:
		return u.changesRoutes() && slices.ContainsFunc(others, func(other Update) bool { return other.Replaces })
	case u.KeepsAddress && u.changesRoutes(): // the old labels would lead to the new version
		return true
	}
	// The new instance's routes may use a middleware of another service, whose labels change only after this instance has started.
	return slices.ContainsFunc(others, Update.changesRoutes)
}
