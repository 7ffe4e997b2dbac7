// Package listing has what the provider tells the agent of a homelabops_docker_socket about a service, and where that agent listens.
package listing

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Key is the tag with a Listing as JSON. It is in no hash, so a change restarts nothing.
const Key = app.TagPrefix + "listing"

// LabelFile stands for the labels in a label_file, which a stack doesn't read.
const LabelFile = "label_file"

// Listing describes a service as Docker would. Each client of the socket can read it. Its JSON names are part of app.Format.
type Listing struct {
	Name     string              `json:"name,omitempty"` // container_name
	Hostname string              `json:"hostname,omitempty"`
	Image    string              `json:"image"` // as the file writes it
	Labels   map[string]string   `json:"labels,omitempty"`
	Exposed  []string            `json:"exposed,omitempty"`  // such as "80/tcp" or "7000-7010/udp"
	Networks map[string][]string `json:"networks,omitempty"` // its names on each
	Joins    string              `json:"joins,omitempty"`    // the App whose network it shares
	// Secret names the labels that have a secret. Labels lacks them.
	Secret []string `json:"secret,omitempty"`
	// Hidden keeps the service out of all answers, because a route could lose its login without one of those labels.
	Hidden bool `json:"hidden,omitempty"`
	// Closed lists the service with its labels, but at an address that no proxy can reach; see closed.go.
	Closed bool `json:"closed,omitempty"`
	// Unrevealed is the Digest that the listing had before Reveal. It is empty unless a label has a value from secrets_wo.
	Unrevealed string `json:"unrevealed,omitempty"`
}

// Reveal returns the listing with the values of secrets_wo in its labels, in place of their placeholders.
func (l Listing) Reveal(reveal func(texts ...string) []string) Listing {
	labels := map[string]string{}
	for name, value := range l.Labels {
		texts := reveal(name, value)
		labels[texts[0]] = texts[1]
	}
	if !maps.Equal(labels, l.Labels) {
		l.Unrevealed = Digest(l.Text())
		l.Labels = labels
	}
	return l
}

// Digest identifies a value of Key. It doesn't depend on the values of secrets_wo, so the state may have it.
func Digest(text string) string {
	switch l, _ := Parse(text); {
	case l.Closed:
		return "closed"
	case l.Unrevealed != "":
		return l.Unrevealed
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text)))
}

// Text returns the value of Key.
func (l Listing) Text() string {
	text, _ := json.Marshal(l) // can't fail for strings
	return string(text)
}

// Of reads the tag of an instance. It reports false for an App, and for a service that only an earlier release has applied.
func Of(config map[string]string) (l Listing, has bool) { return Parse(config[Key]) }

// Parse reads a value of Key.
func Parse(text string) (l Listing, isValid bool) {
	err := json.Unmarshal([]byte(text), &l)
	return l, err == nil
}

// Paths in the agent's instance.
const (
	// Program is the path of the agent's program. Under this name, it serves Docker's API.
	Program = "/usr/local/bin/docker-api"
	// Address is where it listens. An abstract socket needs no folder, and leaves no file behind.
	Address = "@docker"
)

// AgentDevice is the device with which the agent listens on ServerFile.
const AgentDevice = "socket"

// ServerFile returns the file of each node through which services reach the socket with an ID. Only root can open it.
func ServerFile(id string) string {
	return fmt.Sprintf("/run/homelabops-docker-%.8x.sock", sha256.Sum256([]byte(id)))
}
