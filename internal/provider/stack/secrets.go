package stack

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// hideSecrets lets the Mask of a call find out about the stack's instances. state is nil for a new stack, and d if the files are not read.
func (r *Resource) hideSecrets(ctx context.Context, state *model, d *stack.Draft) {
	var former map[string]string
	if state != nil {
		former = new(argument.Reader).Texts("variables", state.Variables)
	}

	r.LearnSecrets(ctx, func(ctx context.Context, raw *incus.Instance) bool {
		known := stack.LearnSecrets(ctx, r.Connection.Engine.Instances(), raw, d)
		mask.Of(ctx).Variables(former)
		return known
	})
}
