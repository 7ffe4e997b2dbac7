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

// outageDiagnostics reports that a stack cannot be changed because a cluster node that it needs is offline or evacuated. If the user has changed
// nothing, the result is only a warning, so that other resources can still be applied.
func outageDiagnostics(name string, outage stack.Outage, unchanged bool) diag.Diagnostics {
	if unchanged {
		return outcome.Warnings(noun, name, app.Warnings{{Title: "Stack is without its node", Text: outage.String() + "."}})
	}
	text := fmt.Sprintf("Stack %q: %s. Until then, undo the change, so that other resources can be applied.\n\nNothing was changed.", name, outage)
	return diag.Diagnostics{diag.NewErrorDiagnostic("Node is offline", text)}
}

// checkDeletion rejects a destroy while a node is offline, because Incus could not delete the stack's network then.
func (r *Resource) checkDeletion(ctx context.Context, name string) diag.Diagnostics {
	if !r.Connection.Known() {
		return nil
	}

	nodes, err := fleet.Read(ctx, r.Connection.Reader.Incus)
	if err != nil {
		return nil // the destroy itself will report this error
	}
	err = stack.NetworkIsFixed(nodes, "a destroy deletes its network") // fails if any node is offline
	if err == nil {
		return nil
	}
	return diag.Diagnostics{r.diagnoseCheckError(ctx, name, err)}
}
