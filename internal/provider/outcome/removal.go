package outcome

import (
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
)

// RefusalTitle is the title of a Refusal.
const RefusalTitle = "Change refused"

// Refusal returns the error for a change that the provider refuses, for example because it would delete data.
func Refusal(format string, args ...any) diag.Diagnostic {
	return refusal{diag.NewErrorDiagnostic(RefusalTitle, fmt.Sprintf(format, args...))}
}

// RefusalAt is a Refusal that points to an argument.
func RefusalAt(argument, format string, args ...any) diag.Diagnostic {
	return refusalAt{Refusal(format, args...), argument}
}

type refusal struct{ diag.Diagnostic }

func (r refusal) Equal(other diag.Diagnostic) bool { return other == r }

type refusalAt struct {
	diag.Diagnostic
	argument string
}

func (r refusalAt) Equal(other diag.Diagnostic) bool { return other == r }

func (r refusalAt) Path() path.Path { return path.Root(r.argument) }

// removal explains how to destroy a resource whose plan is refused. `terraform destroy` first makes a normal plan to refresh the state, and stops
// if that plan fails.
const removal = "To delete this resource instead, remove it from the configuration and apply. To destroy all resources, run `terraform destroy -refresh=false`: without this option, the command fails with the same error."

// WithRemoval adds those instructions to other errors.
func WithRemoval(diags diag.Diagnostics) (all diag.Diagnostics) {
	for _, d := range diags {
		if at, hasPath := d.(diag.DiagnosticWithPath); hasPath && d.Severity() == diag.SeverityError {
			d = diag.NewAttributeErrorDiagnostic(at.Path(), d.Summary(), d.Detail()+"\n\n"+removal)
		}
		all = append(all, d)
	}
	return all
}

// ExplainRemoval extends each Refusal with instructions for destroying the resource.
func ExplainRemoval(diags diag.Diagnostics) diag.Diagnostics {
	var all diag.Diagnostics
	for _, d := range diags {
		switch r := d.(type) {
		case refusal:
			d = Refusal("%s\n\n%s", r.Detail(), removal)
		case refusalAt:
			d = RefusalAt(r.argument, "%s\n\n%s", r.Detail(), removal)
		}
		all = append(all, d)
	}
	return all
}
