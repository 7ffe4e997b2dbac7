package listing

import (
	"maps"
	"slices"
	"strings"
)

// In Docker, a container and its labels change together. Here, a new instance takes over the address of the old one, and a proxy reads new
// labels only seconds later. It would send requests to the new version under the old labels, which may lack a login that the new version
// relies on. So an update that changes labels closes the routes until it is committed or rolled back. A closed service stays listed, because
// other routes may use its middlewares.

// CheckClosed is the command of Program that succeeds if the agent gives no address for some replicas. Its arguments are APP/REPLICA.
const CheckClosed = "is-closed"

// DashboardPrefixes begin the labels of dashboards and monitors, on which no route depends. Homepage's widget comes first, so that the first
// match is the smallest group of labels that belong together.
var DashboardPrefixes = []string{"homepage.widget", "homepage.", "glance.", "kuma.", "diun.", "wud."}

// descriptivePrefixes begin the labels that only describe a build.
var descriptivePrefixes = []string{"org.opencontainers.", "org.label-schema."}

// routingLabels returns the labels that a proxy may read. Those of an unknown program count, because it may be a proxy.
func (l Listing) routingLabels() map[string]string {
	others := slices.Concat(DashboardPrefixes, descriptivePrefixes)
	labels := maps.Clone(l.Labels)
	maps.DeleteFunc(labels, func(name, _ string) bool {
		return slices.ContainsFunc(others, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	})
	return labels
}

// WithClosed returns a value of Key with the field Closed set or cleared. It doesn't change a text that is no listing.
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
	Before       []Listing // of its instances
	After        Listing
	Replaces     bool // it gets a new instance in place of an old one
	KeepsAddress bool // that instance takes over the old one's address
}

func (u Update) changesRoutes() bool {
	return slices.ContainsFunc(u.Before, func(before Listing) bool {
		return before.Closed || !maps.Equal(before.routingLabels(), u.After.routingLabels())
	})
}

// Closes reports whether a service must be closed during an apply. others has the updates of the other services of its stack.
func (u Update) Closes(others []Update) bool {
	isNew := len(u.Before) == 0
	switch {
	case !u.Replaces && !isNew: // its labels change at the end, but it may forward requests to a new version
		return u.changesRoutes() && slices.ContainsFunc(others, func(other Update) bool { return other.Replaces })
	case u.KeepsAddress && u.changesRoutes():
		return true
	}
	return slices.ContainsFunc(others, Update.changesRoutes) // its routes may use a middleware that changes later than its own start
}
