package stack

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// hideSecrets keeps secrets out of the instance output that diagnostics quote. It registers a callback with the mask.Mask in ctx, which redacts such
// output. The callback teaches the mask the secrets of an instance, and the variables from the prior state.
//
// state is nil for a new stack. d is nil if the Compose files have not been loaded.
func (r *Resource) hideSecrets(ctx context.Context, state *model, d *stack.Draft) {
	var priorVariables map[string]string
	if state != nil {
		priorVariables = new(argument.Reader).Texts("variables", state.Variables)
	}

	r.LearnSecrets(ctx, func(ctx context.Context, raw *incus.Instance) bool {
		foundAllSecrets := stack.LearnSecrets(ctx, r.Connection.Engine.Instances(), raw, d)
		mask.Of(ctx).Variables(priorVariables)
		return foundAllSecrets
	})
}

// HideSecrets is hideSecrets for a task. That has neither a state nor a Compose file, so the secrets are read from the instances.
func HideSecrets(ctx context.Context, c *connection.Connection) {
	r := NewResource().(*Resource)
	r.Connection = c
	r.hideSecrets(ctx, nil, nil)
}
