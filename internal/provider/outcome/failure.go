package outcome

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// titles has the title of the diagnostic for each kind of error. The first match wins.
var titles = []struct {
	kind  error
	title string
}{
	{app.ErrNewerFormat, "Provider is too old"},
	{rollout.ErrRehearsal, "Rehearsal failed"},
	{recovery.ErrDrill, "Drill failed"},
	{recovery.ErrRestore, "Restore failed"},
	{rollout.ErrRollbackFailed, "Rollback failed"},
	{rollout.ErrRolledBack, "Rolled back"},
	{rollout.ErrNotRolledBack, "New version fails, and stays"},
	{health.ErrExited, "Main process exited"},
	{rollout.ErrGate, "Health check timed out"},
	{rollout.ErrSettle, "Unhealthy after promotion"},
	{lease.ErrHeld, "App is locked"},
	{inventory.ErrExists, "Name in use"},
	{rollout.ErrStale, "Plan is stale"},
	{rollout.ErrImage, "Image not available"},
	{rollout.ErrUpstream, "Upstream not healthy"},
	{inventory.ErrRefused, "Change refused"},
	{inventory.ErrOffline, "Node is offline"},
	{inventory.ErrInvalidTag, "Invalid tag"},
	{rollout.ErrToken, "Token expires too soon"},
}

const keepAdvice = "Fix the cause and apply again. To keep the new instances for debugging, set on_failure = \"keep\"."

// advices holds the default advice for each error, used if rollout.Failure.Advice is empty.
var advices = map[error]string{
	rollout.ErrRolledBack:     "Fix the cause and apply again, or undo your change. The next plan shows the same change again.",
	rollout.ErrRollbackFailed: "Fix the cause and apply again. The next apply continues from the current state.",
	rollout.ErrGate:           keepAdvice,
	health.ErrExited:          keepAdvice,
	recovery.ErrRestore:       "Fix the cause and apply again. Nothing starts on a part of the data.",
	rollout.ErrImage:          "Check `image`. `incus image list` shows the images that the server already has.",
}

// Failure returns the diagnostic for a failed apply. It says what failed and why, what the current state is, and what to do next.
func Failure(ctx context.Context, c *connection.Connection, noun string, err error) diag.Diagnostic {
	title := "Apply failed"
	var kind error
	for _, one := range titles {
		if errors.Is(err, one.kind) {
			title, kind = one.title, one.kind
			break
		}
	}
	contact, advice, isContact := c.Explain(ctx, err)
	if isContact && kind == nil {
		title = contact
	}
	var f *rollout.Failure
	if !errors.As(err, &f) {
		return diag.NewErrorDiagnostic(title, err.Error())
	}
	paragraphs := []string{fmt.Sprintf("%s %q: %s.", noun, cmp.Or(f.Service, f.App), headline(f))}
	if f.Cause != nil {
		paragraphs[0] += "\nCause: " + Cause(f.Cause)
	}
	if f.Checks != "" && !repeatsCause(f) {
		paragraphs = append(paragraphs, fmt.Sprintf("Last health checks of %s:\n%s", f.Instance, f.Checks))
	}
	if f.Output != "" {
		paragraphs = append(paragraphs, fmt.Sprintf("Last output of %s:\n%s", f.Instance, f.Output))
	}
	if len(f.Now) > 0 {
		paragraphs = append(paragraphs, strings.Join(f.Now, "\n"))
	}
	switch {
	case f.Instruction() != "":
		paragraphs = append(paragraphs, f.Instruction())
	case isContact:
		paragraphs = append(paragraphs, advice)
	case advices[kind] != "":
		paragraphs = append(paragraphs, advices[kind])
	case connection.RetryAdvice(err) != "":
		paragraphs = append(paragraphs, connection.RetryAdvice(err))
	}
	if errors.Is(err, inventory.ErrExists) {
		paragraphs = append(paragraphs, "If the resource uses create_before_destroy, the old resource may still have this name. Change name, or remove create_before_destroy.")
	}
	return diag.NewErrorDiagnostic(title, strings.Join(paragraphs, "\n\n"))
}

// repeatsCause reports whether there has been only one check, whose result is the cause.
func repeatsCause(f *rollout.Failure) bool {
	return f.Cause != nil && !strings.Contains(f.Checks, "\n") && strings.HasSuffix(f.Checks, ": "+f.Cause.Error())
}

func headline(f *rollout.Failure) string {
	switch {
	case f.Checks != "" && errors.Is(f, rollout.ErrGate):
		return "the new instance " + f.Instance + " did not become healthy"
	case f.Checks != "" && errors.Is(f, rollout.ErrSettle):
		return "the new instance " + f.Instance + " became unhealthy after it began to serve"
	}
	return "could not " + f.Doing
}

var titlePrefixes = strings.NewReplacer(
	inventory.ErrRefused.Error()+": ", "", inventory.ErrExists.Error()+": ", "", inventory.ErrInvalidTag.Error()+": ", "", app.ErrNewerFormat.Error()+": ", "",
)

// Cause returns the text of an error for a diagnostic. It omits prefixes that only repeat the title, such as "change refused: ".
func Cause(err error) string { return sentence.End(titlePrefixes.Replace(err.Error())) }
