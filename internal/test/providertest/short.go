package providertest

import (
	"math/big"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

// Short returns the short plan, the summary that `homelabops plan` prints, for a planned change of the resource. actions are Terraform's names for the
// change, such as "update".
func (r *TestResource) Short(planned tftypes.Value, diagnostics []*tfprotov6.Diagnostic, actions ...string) string {
	address := r.Kind + ".this"
	change := terraform.ResourceChange{Resource: terraform.Resource{Address: address, Mode: "managed", Type: r.Kind}}
	change.Change.Actions = actions
	change.Change.Before, _ = asJSON(r.State)
	change.Change.After, change.Change.Unknown = asJSON(planned)

	var warnings []terraform.Diagnostic
	for _, d := range diagnostics {
		warnings = append(warnings, terraform.Diagnostic{Severity: "warning", Address: address, Summary: d.Summary, Detail: d.Detail})
	}

	var lines []string
	for _, one := range brief.Condense(terraform.ShowOutput{Changes: []terraform.ResourceChange{change}}, warnings).Resources {
		lines = one.Paragraphs()
		for _, w := range one.Warnings {
			lines = append(lines, w.Title+": "+w.Text)
		}
	}
	return strings.Join(lines, "\n")
}

// ShortUpdate refreshes the resource, plans an update to config, and returns the short plan.
func (r *TestResource) ShortUpdate(config Values) string {
	r.T.Helper()
	refreshed := r.Refresh()
	c := r.Plan(config)
	r.MustNot("plan", c.Diagnostics)
	return r.Short(c.Planned, append(refreshed, c.Diagnostics...), "update")
}

// asJSON converts a value to the form that `terraform show -json` uses. The second result has the same structure, with true for each unknown part.
func asJSON(v tftypes.Value) (value, unknown any) {
	if !v.IsKnown() || v.IsNull() {
		return nil, !v.IsKnown()
	}

	var (
		text     string
		flag     bool
		number   big.Float
		elements []tftypes.Value
		fields   map[string]tftypes.Value
	)
	switch {
	case v.As(&text) == nil:
		return text, false
	case v.As(&flag) == nil:
		return flag, false
	case v.As(&number) == nil:
		value, _ = number.Float64()
		return value, false
	case v.As(&elements) == nil:
		values, marks := make([]any, len(elements)), make([]any, len(elements))
		for n, element := range elements {
			values[n], marks[n] = asJSON(element)
		}
		return values, marks
	}

	_ = v.As(&fields) // the value can only be a map or an object here
	values, marks := map[string]any{}, map[string]any{}
	for name, field := range fields {
		values[name], marks[name] = asJSON(field)
	}
	return values, marks
}
