package listing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file contains the warnings about labels that the Docker socket withholds because they contain secrets, and about a missing socket.

// HiddenTitle is the title of the warning about a service that is left out of all API responses, because one of its labels contains a secret.
const HiddenTitle = "Docker's socket hides a service"

// ShareLine is the line to add to a stack so that the socket's clients can read the stack's secret labels.
const ShareLine = "share_secret_labels = true"

const (
	guideURL    = app.ManualURL + "guides/docker-socket.md#labels-with-secrets"
	shareAdvice = "Add `" + ShareLine + "` to the stack. Each client of the socket can then read these labels, as in Docker. See " + guideURL
)

// WhyHidden returns a message that explains why a hidden service is not listed, what the risk is, and how to fix it.
func (l Listing) WhyHidden(service string) string {
	const risk = "A proxy then lacks its routes and middlewares, and may serve a path that needs a login through a route without one."
	if slices.Contains(l.SecretLabels, LabelFile) { // SecretLabels lists the names of the withheld labels, or this placeholder
		return fmt.Sprintf("%s has label_file, which is not read, so Docker's socket can't list it. %s Move the file's lines to labels.", service, risk)
	}
	return fmt.Sprintf("%s has a secret in the label %s, so Docker's socket doesn't list it. %s %s", service, strings.Join(l.SecretLabels, ", "), risk,
		shareAdvice)
}

// Warnings returns a warning if the socket withholds the service or some of its labels from its clients.
func (l Listing) Warnings(service string) app.Warnings {
	switch {
	case l.Hidden:
		return app.Warnings{HiddenWarning(l.WhyHidden(service))}
	case len(l.SecretLabels) > 0:
		return app.Warnings{app.Warningf("Docker's socket leaves out labels", "%s has a secret in the label %s, so its widget or monitor is missing. %s",
			service, strings.Join(l.SecretLabels, ", "), shareAdvice)}
	}
	return nil
}

// HiddenWarning wraps a message from WhyHidden in a warning.
func HiddenWarning(why string) app.Warning {
	return app.Warningf(HiddenTitle, "paths may be open: %s", why)
}

// MissingTitle is the title of the warning whose text is MissingText.
const MissingTitle = "Docker's socket is missing"

// MissingText explains that the Docker socket that a service uses doesn't exist. config is the configuration of the service's instance. The text has
// no final period.
func MissingText(config map[string]string) string {
	return "the docker_socket of stack " + app.StackOf(config) + " doesn't exist, so service " + config[app.KeyService] +
		" finds no containers. A proxy loses its routes at its next restart. Apply a homelabops_docker_socket of that name, or correct the argument"
}
