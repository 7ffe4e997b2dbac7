package listing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file has the messages about labels with secrets, and about a missing socket.

// HiddenTitle is the title of the warning about a service that no answer has.
const HiddenTitle = "Docker's socket hides a service"

// ShareLine is the argument of a stack that lets the clients of a socket read its secret labels.
const ShareLine = "share_secret_labels = true"

const (
	manual      = app.Manual + "guides/docker-socket.md#labels-with-secrets"
	shareAdvice = "Add `" + ShareLine + "` to the stack. Each client of the socket can then read these labels, as in Docker. See " + manual
)

// WhyHidden says why a hidden service is missing from the socket, what that risks, and how to list it.
func (l Listing) WhyHidden(service string) string {
	const risk = "A proxy then lacks its routes and middlewares, and may serve a path that needs a login through a route without one."
	if slices.Contains(l.Secret, LabelFile) {
		return fmt.Sprintf("%s has label_file, which is not read, so Docker's socket can't list it. %s Move the file's lines to labels.", service, risk)
	}
	return fmt.Sprintf("%s has a secret in the label %s, so Docker's socket doesn't list it. %s %s", service, strings.Join(l.Secret, ", "), risk, shareAdvice)
}

// Warnings says what the clients of a socket miss of a service, and what to do about it.
func (l Listing) Warnings(service string) app.Warnings {
	switch {
	case l.Hidden:
		return app.Warnings{HiddenWarning(l.WhyHidden(service))}
	case len(l.Secret) > 0:
		return app.Warnings{app.Warningf("Docker's socket leaves out labels", "%s has a secret in the label %s, so its widget or monitor is missing. %s",
			service, strings.Join(l.Secret, ", "), shareAdvice)}
	}
	return nil
}

// HiddenWarning returns the warning for a result of WhyHidden.
func HiddenWarning(why string) app.Warning {
	return app.Warningf(HiddenTitle, "paths may be open: %s", why)
}

// MissingTitle is the title of the warning with MissingText.
const MissingTitle = "Docker's socket is missing"

// MissingText says what it means that the service with some configuration lacks its socket, without a period.
func MissingText(config map[string]string) string {
	return "the docker_socket of stack " + app.OwnerOf(config) + " doesn't exist, so service " + config[app.KeyService] +
		" finds no containers. A proxy loses its routes at its next restart. Apply a homelabops_docker_socket of that name, or correct the argument"
}
