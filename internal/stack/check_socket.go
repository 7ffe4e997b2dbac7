package stack

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// socketNotices says which labels Docker's socket leaves out, if the project has one or the stack names one.
func socketNotices(ctx context.Context, e *rollout.Engine, b blueprint) (warnings app.Warnings, err error) {
	hasSecret := func(s compose.Service) bool { return len(s.Listing().Secret) > 0 }
	if !slices.ContainsFunc(b.Project.Services, hasSecret) {
		return nil, nil
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil || (b.Input.DockerSocket == "" && len(socketsIn(project)) == 0) {
		return nil, err
	}

	for _, s := range b.Project.Services {
		warnings.Add(s.Listing().Warnings("service " + s.Name)...)
	}
	return warnings, nil
}
