package stack

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file holds the checks for homelabops_docker_socket, which emulates the Docker API so that proxies such as Traefik can discover services by
// their labels. Labels that contain secrets are withheld from the socket, which can hide a service from it altogether.

// checkSecretLabels returns an error if labels with secrets would newly hide a service from the Docker socket, and warns about the labels that the
// socket withholds. It does nothing unless the Incus project has a socket or the stack refers to one.
func (f facts) checkSecretLabels(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	services := f.builder.Project.Services
	if !slices.ContainsFunc(services, func(s compose.Service) bool { return len(s.Listing().SecretLabels) > 0 }) { // no label contains a secret
		return nil, nil
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	hasSocket := len(socketsIn(project)) > 0
	if err != nil || (f.builder.Input.DockerSocket == "" && !hasSocket) {
		return nil, err
	}

	isRestore := f.change.usesRestorePoint() || (f.builder.RestoresBackup && f.deployed.services.Empty())
	for _, s := range services {
		l := s.Listing() // the entry that the socket serves for the service
		wasHidden := hasSocket && f.deployed.services[s.App.Name].isHiddenFromSocket()
		if l.Hidden && !wasHidden && !isRestore && !temporary.IsInstance(s.App.Name) {
			return nil, refuse("%s", l.WhyHidden("service "+s.Name))
		}
		warnings.Add(l.Warnings("service " + s.Name)...)
	}
	return warnings, nil
}

// isHiddenFromSocket reports whether the service exists and the Docker socket lists none of its instances. s may be nil.
func (s *Service) isHiddenFromSocket() bool {
	return s != nil && !slices.ContainsFunc(s.Observed.Instances(), func(i *inventory.Instance) bool {
		l, isKnown := listing.Of(i.Config)
		return isKnown && !l.Hidden
	})
}

// MissingSockets warns about the services of a stack that mount a Docker socket which doesn't exist.
func MissingSockets(project inventory.Project, stack string) (warnings app.Warnings) {
	for _, raw := range project.OfOwner(stack) {
		if project.LacksSocket(raw) {
			warnings.Add(app.Warningf(listing.MissingTitle, "%s.", listing.MissingText(raw.Config)))
		}
	}
	return warnings
}
