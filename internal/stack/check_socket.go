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

// checkSecretLabels refuses to hide another service from Docker's socket, and warns of the labels that the socket leaves out. It does nothing
// unless the project has a socket, or the stack names one.
func (f facts) checkSecretLabels(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	services := f.resolved.Project.Services
	if !slices.ContainsFunc(services, func(s compose.Service) bool { return len(s.Listing().Secret) > 0 }) {
		return nil, nil
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	hasSocket := len(socketsIn(project)) > 0
	if err != nil || (f.resolved.Input.DockerSocket == "" && !hasSocket) {
		return nil, err
	}

	isRestore := f.change.restores() || (f.resolved.RestoresBackup && f.deployed.now.Empty())
	for _, s := range services {
		l := s.Listing()
		wasHidden := hasSocket && f.deployed.now[s.App.Name].isHidden()
		if l.Hidden && !wasHidden && !isRestore && !temporary.IsInstance(s.App.Name) {
			return nil, refuse("%s", l.WhyHidden("service "+s.Name))
		}
		warnings.Add(l.Warnings("service " + s.Name)...)
	}
	return warnings, nil
}

// isHidden reports whether a service exists, and Docker's socket lists none of its instances.
func (s *Service) isHidden() bool {
	return s != nil && !slices.ContainsFunc(s.Seen.Instances(), func(i *inventory.Instance) bool {
		l, isKnown := listing.Of(i.Config)
		return isKnown && !l.Hidden
	})
}

// MissingSockets warns of the services of a stack whose Docker socket doesn't exist.
func MissingSockets(project inventory.Project, stack string) (warnings app.Warnings) {
	for _, raw := range project.OfOwner(stack) {
		if project.LacksSocket(raw) {
			warnings.Add(app.Warningf(listing.MissingTitle, "%s.", listing.MissingText(raw.Config)))
		}
	}
	return warnings
}
