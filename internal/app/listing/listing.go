// Package listing has what the provider tells the agent of a homelabops_docker_socket about a service, and where that agent listens.
package listing

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Key is the tag with a Listing as JSON. It is in no hash, so a change restarts nothing.
const Key = app.TagPrefix + "listing"

// LabelFile stands for the labels in a label_file, which a stack doesn't read.
const LabelFile = "label_file"

// HiddenTitle is the title of the warning about a service that no answer has.
const HiddenTitle = "Docker's socket hides a service"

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
}

// Text returns the value of Key.
func (l Listing) Text() string {
	text, _ := json.Marshal(l) // can't fail for strings
	return string(text)
}

// Of reads the tag of an instance. It reports false for an App, and for a service that only an earlier release has applied.
func Of(config map[string]string) (l Listing, has bool) {
	err := json.Unmarshal([]byte(config[Key]), &l)
	return l, err == nil
}

// Warnings says what the clients of a socket miss of a service, and what to do about it.
func (l Listing) Warnings(service string) app.Warnings {
	const advice = "If the value is no secret, move its variable to the stack's `variables`. See " + app.Manual + "guides/docker-socket.md#labels-with-secrets"
	names := strings.Join(l.Secret, ", ")
	switch {
	case slices.Contains(l.Secret, LabelFile):
		return app.Warnings{app.Warningf(HiddenTitle, "%s has label_file, which is not read, so it has no route. Move its lines to labels.", service)}
	case l.Hidden:
		return app.Warnings{app.Warningf(HiddenTitle, "%s has a secret in the label %s, so its routes and middlewares are missing. "+
			"Give passwords to Traefik in a usersfile. %s", service, names, advice)}
	case len(l.Secret) > 0:
		return app.Warnings{app.Warningf("Docker's socket leaves out a widget", "%s has a secret in the label %s. "+
			"Write {{HOMEPAGE_VAR_NAME}} there, and give that variable to Homepage. %s", service, names, advice)}
	}
	return nil
}

// Paths in the agent's instance.
const (
	// Program is the path of the agent's program. Under this name, it serves Docker's API.
	Program = "/usr/local/bin/docker-api"
	// Address is where it listens. An abstract socket needs no folder, and leaves no file behind.
	Address = "@docker"
)

// ServerFile returns the file of each node through which services reach the socket with an ID. Only root can open it.
func ServerFile(id string) string {
	return fmt.Sprintf("/run/homelabops-docker-%.8x.sock", sha256.Sum256([]byte(id)))
}
