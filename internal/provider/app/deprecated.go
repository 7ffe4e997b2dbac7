package app

import (
	"github.com/hashicorp/terraform-plugin-framework-validators/dynamicvalidator"
	data "github.com/hashicorp/terraform-plugin-framework/datasource/schema"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
)

// This file keeps the old names of renamed attributes working: per_member (now overrides), members (now instances) and lease (now lock).

// deprecatedModel holds the deprecated attributes of the resource.
type deprecatedModel struct {
	PerMember types.Dynamic `tfsdk:"per_member"`
	Members   types.Map     `tfsdk:"members"`
}

// overrides returns the per-replica overrides and the name of the argument that they were read from.
func (m *model) overrides() (types.Dynamic, string) {
	if m.Overrides.IsNull() && !m.PerMember.IsNull() {
		return m.PerMember, "per_member"
	}
	return m.Overrides, "overrides"
}

// addDeprecated adds the deprecated attributes to the schema of the resource.
func addDeprecated(attributes map[string]schema.Attribute) {
	attributes["per_member"] = schema.DynamicAttribute{
		Optional: true, MarkdownDescription: "Use `overrides` instead.", DeprecationMessage: "Rename per_member to overrides. This replaces no instance.",
		Validators: []validator.Dynamic{dynamicvalidator.ConflictsWith(path.MatchRoot("overrides"))},
	}
	attributes["members"] = schema.MapNestedAttribute{
		Computed: true, MarkdownDescription: "Use `instances` instead.", DeprecationMessage: "Use instances instead.",
		NestedObject: schema.NestedAttributeObject{Attributes: replica.Attributes()},
	}
}

// deprecatedDataModel holds the deprecated attributes of the data source.
type deprecatedDataModel struct {
	Members types.Map  `tfsdk:"members"`
	Lease   *lockModel `tfsdk:"lease"`
}

// addDeprecatedData adds the deprecated attributes to the schema of the data source, as copies of the attributes that replace them.
func addDeprecatedData(attributes map[string]data.Attribute) {
	members, lease := attributes["instances"].(data.MapNestedAttribute), attributes["lock"].(data.SingleNestedAttribute)
	members.MarkdownDescription, members.DeprecationMessage = "Use `instances` instead.", "Use instances instead."
	lease.MarkdownDescription, lease.DeprecationMessage = "Use `lock` instead.", "Use lock instead."
	attributes["members"], attributes["lease"] = members, lease
}
