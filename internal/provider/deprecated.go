package provider

import (
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
)

// This file keeps the previous names of renamed provider arguments working, both in the configuration and as environment variables.

// deprecatedModel holds the provider arguments that are set under their deprecated names.
type deprecatedModel struct {
	CoordinationProject types.String `tfsdk:"coordination_project"`
	LeaseWait           types.String `tfsdk:"lease_wait"`
}

// renamedArgument pairs the deprecated and the current name of a provider argument, and points to their values in the model.
type renamedArgument struct {
	former, name       string
	formerValue, value *types.String
}

func (m *model) renamedArguments() []renamedArgument {
	return []renamedArgument{
		{"coordination_project", "lock_project", &m.CoordinationProject, &m.LockProject},
		{"lease_wait", "lock_timeout", &m.LeaseWait, &m.LockTimeout},
	}
}

// addDeprecated adds the deprecated names to the attributes of the provider's schema.
func addDeprecated(attributes map[string]schema.Attribute) {
	for _, a := range new(model).renamedArguments() {
		attributes[a.former] = schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: fmt.Sprintf("Use `%s` instead.", a.name),
			DeprecationMessage:  fmt.Sprintf("Rename %s to %s.", a.former, a.name),
			Validators:          []validator.String{stringvalidator.ConflictsWith(path.MatchRoot(a.name))},
		}
	}
}

// readDeprecated fills in the arguments that are only set under their deprecated names. The configuration takes precedence over the environment, and
// within each of the two, the current name takes precedence over the deprecated name.
func (m *model) readDeprecated() diag.Diagnostics {
	var diags diag.Diagnostics
	for _, a := range m.renamedArguments() {
		formerVariable, variable := environmentPrefix+strings.ToUpper(a.former), environmentPrefix+strings.ToUpper(a.name)
		switch {
		case !a.value.IsNull(): // already set under the current name
		case !a.formerValue.IsNull():
			*a.value = *a.formerValue
		case os.Getenv(formerVariable) != "" && os.Getenv(variable) == "":
			*a.value = types.StringValue(os.Getenv(formerVariable))
			diags.AddWarning(workload.DeprecatedTitle, fmt.Sprintf("%s is deprecated, but keeps working. Use %s instead.", formerVariable, variable))
		}
	}
	return diags
}
