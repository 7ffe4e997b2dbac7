// Package listing contains the definitions that the provider shares with the agent of a homelabops_docker_socket. That agent is a helper instance
// that emulates the Docker API, so that reverse proxies and dashboards can discover services by their labels. The provider describes each service to
// the agent in an instance tag, the service's Listing.
package listing

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Key is the instance tag that holds a Listing, as JSON. It is not part of the hashes that trigger a rollout, so changing it restarts nothing.
const Key = app.TagPrefix + "listing"

// LabelFile is a placeholder in Listing.SecretLabels for the labels of Compose's label_file, which the provider doesn't read.
const LabelFile = "label_file"

// Listing describes a service as the Docker API would. Every client of the socket can read it. Its JSON names are part of app.Format.
type Listing struct {
	Name     string              `json:"name,omitempty"` // container_name
	Hostname string              `json:"hostname,omitempty"`
	Image    string              `json:"image"` // as written in the Compose file
	Labels   map[string]string   `json:"labels,omitempty"`
	Exposed  []string            `json:"exposed,omitempty"`  // such as "80/tcp" or "7000-7010/udp"
	Networks map[string][]string `json:"networks,omitempty"` // the service's host names, by network
	Joins    string              `json:"joins,omitempty"`    // the App whose network namespace the service shares
	// SecretLabels lists the names of the labels that are left out of Labels because they contain a secret. With share_secret_labels, none is.
	SecretLabels []string `json:"secret,omitempty"`
	// Hidden leaves the service out of all API responses, because one of the omitted SecretLabels may be the one that makes a proxy require a login.
	Hidden bool `json:"hidden,omitempty"`
	// Closed lists the service with its labels, but with an address that no proxy can reach. It is set during an update in which a proxy could
	// otherwise route requests to a new version according to outdated labels.
	Closed bool `json:"closed,omitempty"`
	// PublicDigest is set if a label has a value from the write-only argument secrets_wo. It is the digest of the listing with placeholders instead.
	PublicDigest string `json:"unrevealed,omitempty"`
}

// Reveal returns a copy of the listing in which the placeholders in the labels are replaced with the values from secrets_wo. The function reveal
// performs that replacement on each of its arguments.
func (l Listing) Reveal(reveal func(texts ...string) []string) Listing {
	labels := map[string]string{}
	for name, value := range l.Labels {
		texts := reveal(name, value)
		labels[texts[0]] = texts[1]
	}
	if !maps.Equal(labels, l.Labels) {
		l.PublicDigest = Digest(l.Text())
		l.Labels = labels
	}
	return l
}

// Digest returns a fingerprint of an encoded Listing. It doesn't depend on the values of secrets_wo, so it may be stored in Terraform's state.
func Digest(text string) string {
	switch l, _ := Parse(text); {
	case l.Closed:
		return "closed" // differs from the digest of every listing that isn't closed
	case l.PublicDigest != "":
		return l.PublicDigest
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text)))
}

// Text returns the value of Key.
func (l Listing) Text() string {
	text, _ := json.Marshal(l) // can't fail for strings
	return string(text)
}

// Of returns the Listing in an instance's configuration. It returns false for an App, and for a service that was last applied by a release without listings.
func Of(config map[string]string) (l Listing, ok bool) { return Parse(config[Key]) }

// Parse parses a value of Key.
func Parse(text string) (l Listing, isValid bool) {
	err := json.Unmarshal([]byte(text), &l)
	return l, err == nil
}
