package stack

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// duringOutage is the plan of a stack without its node. If the user has changed nothing, it only warns, so that other resources go on.
func duringOutage(name string, outage stack.Outage, unchanged bool) diag.Diagnostics {
	if unchanged {
		return outcome.Warnings(noun, name, app.Warnings{{Title: "Stack is without its node", Text: outage.String() + "."}})
	}
	text := fmt.Sprintf("Stack %q: %s. Until then, undo the change, so that other resources can be applied.\n\nNothing was changed.", name, outage)
	return diag.Diagnostics{diag.NewErrorDiagnostic("Node is offline", text)}
}

// checkDeletion refuses to begin a destroy that could not delete the stack's network.
func (r *Resource) checkDeletion(ctx context.Context, name string) diag.Diagnostics {
	if !r.Connection.Known() {
		return nil
	}
	nodes, err := fleet.Read(ctx, r.Connection.Reader.Incus)
	if err != nil {
		return nil // the destroy itself reports it
	}
	err = stack.NetworkIsFixed(nodes, "a destroy deletes its network")
	if err == nil {
		return nil
	}
	return diag.Diagnostics{r.refusal(ctx, name, err)}
}
