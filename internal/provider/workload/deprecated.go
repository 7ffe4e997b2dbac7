package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file keeps the provider compatible with early releases. It warns about deprecated names in a configuration, and converts state that was written in
// format 0, the first version of the stored data (see app.Format).

// DeprecatedTitle is the title of the warnings about deprecated names.
const DeprecatedTitle = "Deprecated name"

// deprecatedTexts lists the deprecated variables and paths that exist inside instances, each with the advice to give if a configuration mentions it.
var deprecatedTexts = []struct{ text, advice string }{
	{app.DeprecatedReplicaVariable, "Use HOMELABOPS_REPLICA instead."},
	{
		strings.TrimSuffix(renderer.DeprecatedSecretsPath, "/"),
		"Use " + strings.TrimSuffix(renderer.SecretsPath, "/") + " instead, and increase secrets_wo_version in the same apply.",
	},
}

// warnOfDeprecated warns about deprecated entries of "params" and "config", and about deprecatedTexts in any string. Deprecated arguments are not handled
// here, because the schema marks them. config is the raw configuration, and d is the same configuration after parsing.
func warnOfDeprecated(config tfsdk.Config, d *Draft) diag.Diagnostics {
	var diags diag.Diagnostics
	warn := func(argument, name, advice string) {
		diags.AddAttributeWarning(path.Root(argument), DeprecatedTitle, fmt.Sprintf("%s is deprecated, but keeps working. %s", name, advice))
	}

	if d.Renderer != nil { // the App type is known, and with it the parameters that exist
		for _, p := range d.Renderer.Type().Params {
			if p.Deprecated != "" && d.Want.App.Params.Has(p.Name) {
				warn("params", "params."+p.Name, p.Deprecated)
			}
		}
	}
	for key := range d.Want.App.Config {
		if renderer.IsContainerKey(key) { // an oci.* key that has an argument of its own
			warn("config", key+" in config", "Use command, user or working_dir instead.")
		}
	}

	// Walk only returns the errors of its callback, which has none.
	_ = tftypes.Walk(config.Raw, func(at *tftypes.AttributePath, value tftypes.Value) (bool, error) {
		argument, _ := at.NextStep().(tftypes.AttributeName)
		var text string
		if value.IsKnown() && value.Type().Is(tftypes.String) && value.As(&text) == nil {
			for _, old := range deprecatedTexts {
				if strings.Contains(text, old.text) {
					warn(string(argument), old.text, old.advice)
				}
			}
		}
		return argument != "secrets_wo", nil // don't search the secrets
	})
	return diags
}

// rawObject holds the undecoded attributes of a state, or of an object in a state.
type rawObject map[string]json.RawMessage

func (f rawObject) text(name string) (text string) {
	_ = json.Unmarshal(f[name], &text) // empty if null
	return text
}

func (f rawObject) set(name string, value any) {
	f[name], _ = json.Marshal(value) // can't fail: callers pass only strings and valid JSON
}

// upgradeUnversioned converts a state from schema version 0. Releases with format 0 and with format 1 have both used that schema version, so the format
// has to be recognized from the attributes.
func upgradeUnversioned(state rawObject) error {
	var rollout rawObject
	if text := state["rollout_plan"]; text != nil {
		if err := json.Unmarshal(text, &rollout); err != nil {
			return err
		}
	}
	if _, isFormat0 := rollout["steps"]; isFormat0 { // in schema version 0, only format 0 has stored the steps
		// The keys are format 0's names for the strategies. "in-place" exists in both formats, with different meanings.
		renamed := map[string]string{"hot": "in-place", "in-place": "recreate"}
		if strategy, ok := renamed[rollout.text("strategy")]; ok {
			rollout.set("strategy", strategy)
		}
		if rollout.text("change") == "create" {
			rollout.set("strategy", "create")
		}
	} else if rollout != nil { // format 1 lacked the attribute, but the current schema has it again
		rollout.set("steps", []string{})
	}
	state.set("rollout_plan", rollout)

	if class := state.text("class"); class != "" {
		state.set("class", strings.TrimLeft(class, "123456 ")) // format 0 numbered the classes, as in "6 exclusive"
	}

	// "members" is the deprecated name of "instances". The current schema has both.
	if members, format0 := state["members"]; format0 {
		state["instances"] = members
	} else if instances, there := state["instances"]; there {
		state["members"] = instances
	}
	return nil
}

// loadFormat0Takeover reads a Takeover, the record of an imported instance, from the private state key that format 0 used.
func loadFormat0Takeover(ctx context.Context, from outcome.Private) (Takeover, diag.Diagnostics) {
	var found struct {
		Takeover
		Unclaimed bool `json:"unclaimed"`
	}
	_, diags := outcome.Load(ctx, from, "found", &found)
	found.Pending = found.Unclaimed // format 0 called this field "unclaimed": the instance doesn't have the provider's tags yet
	return found.Takeover, diags
}
