package stack

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// roleOf decides how a service gets its clients. During an update, only a plan.Server may reach the new version before clients do.
func (c Change) roleOf(s ServiceChange) plan.Role {
	network := s.Want.App.Container.Options.Network
	switch {
	case s.Removed(), network.Lends != "", network.JoinedInstance != "": // with a shared network namespace, the services have one filter
		return plan.Server
	case s.compose.IsJob(): // it is paused
		return plan.Server
	case compose.IsTunnelImage(s.Want.App.Image):
		return plan.Tunnel
	case len(s.Want.App.Ports) > 0, network.NeedsSetup(), s.compose.Database:
		return plan.Server
	case s.MayEnd() && (s.Want.Ended || !s.Want.App.Container.Options.RestartOnFailure): // it would not try again after being held back
		return plan.Server
	}

	worksWith := func(other ServiceChange) bool {
		isUser := slices.Contains(other.Want.App.Named(), s.Want.App.Name)
		return other.Name != s.Name && (isUser || (s.existing != nil && s.sharesVolumeWith(other)))
	}
	if slices.ContainsFunc(c.Services, worksWith) {
		return plan.Server
	}
	return plan.Unreached
}

// meetsNewImage reports whether a service gets another image, or may be used by a service that does.
func (c Change) meetsNewImage(s ServiceChange) bool {
	return !s.Removed() && slices.ContainsFunc(c.Services, func(other ServiceChange) bool {
		getsNewImage := other.existing != nil && other.Plan.Has(plan.Replace) && !other.keepsImage()
		return getsNewImage && (other.Name == s.Name || slices.Contains(other.Want.App.Named(), s.Want.App.Name))
	})
}
