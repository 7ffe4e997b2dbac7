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

// deprecatedModel has the former names of provider arguments.
type deprecatedModel struct {
	CoordinationProject types.String `tfsdk:"coordination_project"`
	LeaseWait           types.String `tfsdk:"lease_wait"`
}

// renamedArgument is a provider argument that also has a former name.
type renamedArgument struct {
	former, name       string
	formerValue, value *types.String
}

func (m *model) renamed() []renamedArgument {
	return []renamedArgument{
		{"coordination_project", "lock_project", &m.CoordinationProject, &m.LockProject},
		{"lease_wait", "lock_timeout", &m.LeaseWait, &m.LockTimeout},
	}
}

func addDeprecated(attributes map[string]schema.Attribute) {
	for _, a := range new(model).renamed() {
		attributes[a.former] = schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: fmt.Sprintf("Use `%s` instead.", a.name),
			DeprecationMessage:  fmt.Sprintf("Rename %s to %s.", a.former, a.name),
			Validators:          []validator.String{stringvalidator.ConflictsWith(path.MatchRoot(a.name))},
		}
	}
}

// readDeprecated sets arguments from their former names. The configuration takes precedence over the environment, and within each the new name.
func (m *model) readDeprecated() diag.Diagnostics {
	var diags diag.Diagnostics
	for _, a := range m.renamed() {
		former, variable := environmentPrefix+strings.ToUpper(a.former), environmentPrefix+strings.ToUpper(a.name)
		switch {
		case !a.value.IsNull():
		case !a.formerValue.IsNull():
			*a.value = *a.formerValue
		case os.Getenv(former) != "" && os.Getenv(variable) == "":
			*a.value = types.StringValue(os.Getenv(former))
			diags.AddWarning(workload.Deprecated, fmt.Sprintf("%s is deprecated, but keeps working. Use %s instead.", former, variable))
		}
	}
	return diags
}
