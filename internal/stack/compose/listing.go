package compose

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
)

// secretLabel matches the labels whose value is a secret, whatever its variable is called.
var secretLabel = regexp.MustCompile(`(?i)\.customrequestheaders\.|(auth\.users|key|token|secret|password)$`)

// readListing sets what Docker's socket tells about the service, but for its networks.
func (c *converter) readListing() {
	l := listing.Listing{Name: c.config.ContainerName, Hostname: c.config.Hostname, Image: c.config.Image, Labels: c.writtenLabels()}
	maps.Copy(l.Labels, c.config.Labels) // Docker's containers have these, and not those of deploy
	l.Exposed = slices.Clone(c.config.Expose)

	private := c.privateLabels()
	for name, value := range l.Labels {
		label, isPrivate := private[name+"="+value]
		isSecret := isPrivate && (secretLabel.MatchString(name) || slices.ContainsFunc(label.variables, c.mayBeSecret))
		if isSecret && !c.SharesSecretLabels {
			l.Secret = append(l.Secret, label.shown)
		}
	}
	if len(c.config.LabelFiles) > 0 {
		l.Secret = append(l.Secret, listing.LabelFile)
	}
	slices.Sort(l.Secret)

	c.listing = withoutSecrets(l)
}

// withoutSecrets leaves out all labels for a dashboard that would lack one. Any other secret label may be the login of a route, so it hides
// the whole service.
func withoutSecrets(l listing.Listing) listing.Listing {
	for _, secret := range l.Secret {
		at := slices.IndexFunc(listing.DashboardPrefixes, func(prefix string) bool { return strings.HasPrefix(secret, prefix) })
		if at < 0 {
			return listing.Listing{Secret: l.Secret, Hidden: true}
		}
		maps.DeleteFunc(l.Labels, func(name, _ string) bool { return strings.HasPrefix(name, listing.DashboardPrefixes[at]) })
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

// ListingWith adds the port of the image, which the tags of an earlier release's instance lack.
func (s Service) ListingWith(image Image) listing.Listing {
	l := s.Listing()
	if image.Port != 0 && !l.Hidden {
		l.Exposed = append(slices.Clone(l.Exposed), strconv.Itoa(image.Port))
	}
	return l
}
