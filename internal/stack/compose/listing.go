package compose

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
)

// This file builds a service's "listing": the name, labels and ports that the provider's read-only Docker socket reports to clients such as Traefik.
// Unless the user allows it, a listing contains no label with a secret.

// secretLabel matches the names of labels whose value is a secret, regardless of the name of the variable that supplies the value.
var secretLabel = regexp.MustCompile(`(?i)\.customrequestheaders\.|(auth\.users|key|token|secret|password)$`)

// readListing builds the listing of the service. [Service.Listing] adds the networks, which are not known yet.
func (c *converter) readListing() {
	l := listing.Listing{Name: c.config.ContainerName, Hostname: c.config.Hostname, Image: c.config.Image, Labels: c.allLabels()}
	maps.Copy(l.Labels, c.config.Labels) // these take precedence, because Docker's containers have them and not the labels under deploy
	l.Exposed = slices.Clone(c.config.Expose)

	// A label is private if it uses a secret or a variable from an env file. l.SecretLabels collects the names of the labels to withhold.
	private := c.privateLabels()
	for name, value := range l.Labels {
		label, isPrivate := private[name+"="+value]
		isSecret := isPrivate && (secretLabel.MatchString(name) || slices.ContainsFunc(label.variables, c.mayBeSecret))
		if isSecret && !c.SharesSecretLabels {
			l.SecretLabels = append(l.SecretLabels, label.publicName)
		}
	}
	if len(c.config.LabelFiles) > 0 { // label_file is not read, so one withheld label represents its content
		l.SecretLabels = append(l.SecretLabels, listing.LabelFile)
	}
	slices.Sort(l.SecretLabels)

	c.listing = withoutSecrets(l)
}

// withoutSecrets removes the labels in l.SecretLabels. If such a label is for a dashboard, all labels with that dashboard's prefix are removed with it.
// Any other secret label may configure the authentication of a route, so the whole service is hidden rather than exposed without a login.
func withoutSecrets(l listing.Listing) listing.Listing {
	for _, secret := range l.SecretLabels {
		at := slices.IndexFunc(listing.DashboardPrefixes, func(prefix string) bool { return strings.HasPrefix(secret, prefix) })
		if at < 0 {
			return listing.Listing{SecretLabels: l.SecretLabels, Hidden: true}
		}
		maps.DeleteFunc(l.Labels, func(name, _ string) bool { return strings.HasPrefix(name, listing.DashboardPrefixes[at]) })
	}
	return l
}

// Listing returns the information that the Docker socket reports about the service.
func (s Service) Listing() listing.Listing {
	l := s.listing
	l.Joins = s.App.Container.Options.Network.JoinedInstance // the App whose network namespace the service shares, if any
	l.Networks = maps.Clone(s.Segment.Networks)
	return l
}

// ListingWith is like Listing, but adds the image's port, because instances created by earlier releases don't record that port in their tags.
func (s Service) ListingWith(image Image) listing.Listing {
	l := s.Listing()
	if image.Port != 0 && !l.Hidden {
		l.Exposed = append(slices.Clone(l.Exposed), strconv.Itoa(image.Port))
	}
	return l
}
