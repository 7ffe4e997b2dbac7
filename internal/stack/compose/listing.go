package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
)

// widgetPrefix begins the labels with which Homepage shows figures of a service. They often have a key, and no route depends on them.
const widgetPrefix = "homepage.widget"

// readListing sets what Docker's socket tells about the service, but for its networks.
func (c *converter) readListing() {
	l := listing.Listing{Name: c.config.ContainerName, Hostname: c.config.Hostname, Image: c.config.Image, Labels: c.writtenLabels()}
	l.Exposed = slices.Clone(c.config.Expose)

	private := c.privateLabels()
	for name, value := range l.Labels {
		if label := private[name+"="+value]; slices.ContainsFunc(label.variables, c.mayBeSecret) {
			l.Secret = append(l.Secret, label.shown)
		}
	}
	if len(c.config.LabelFiles) > 0 {
		l.Secret = append(l.Secret, listing.LabelFile)
	}
	slices.Sort(l.Secret)

	c.listing = withoutSecrets(l)
}

// withoutSecrets never leaves out a label alone, because it may be the login of a route.
func withoutSecrets(l listing.Listing) listing.Listing {
	isWidget := func(name string) bool { return strings.HasPrefix(name, widgetPrefix) }
	if slices.ContainsFunc(l.Secret, func(name string) bool { return !isWidget(name) }) {
		return listing.Listing{Secret: l.Secret, Hidden: true}
	}
	if len(l.Secret) > 0 {
		maps.DeleteFunc(l.Labels, func(name, _ string) bool { return isWidget(name) })
	}
	return l
}

// Listing returns what Docker's socket tells about the service.
func (s Service) Listing() listing.Listing {
	l := s.listing
	l.Joins = s.App.Container.Options.Network.Joins
	l.Networks = maps.Clone(s.Segment.Networks)
	return l
}
